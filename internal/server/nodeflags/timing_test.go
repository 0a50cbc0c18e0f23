package nodeflags

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

func TestElectionTimeoutThatIsGivenIsFixed(t *testing.T) {
	for given, want := range map[string]time.Duration{"": 0, "500ms": 500 * time.Millisecond, "1ms": -1, "1h": -1, "-1s": -1} {
		args := []string{"--id", "n1", "--data", "d"}
		if given != "" {
			args = append(args, "--election-timeout="+given)
		}
		cfg, err := newFlags(io.Discard).parse(args, func(string) string { return "" })
		if want < 0 {
			if !errors.Is(err, store.Invalid) {
				t.Errorf("%s: %v, want Invalid", given, err)
			}
			continue
		}
		if got := cfg.Timing.Raft; err != nil || got.Heartbeat != want || got.Fixed != (want > 0) {
			t.Errorf("%q: %+v, %v", given, got, err)
		}
	}
}
