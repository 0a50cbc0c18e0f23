package budget

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

func TestResponseCountsOnlyWhileItIsInTheNetwork(t *testing.T) {
	for name, c := range map[string]struct {
		step           uint64
		inFlight, want bool
		took           time.Duration
	}{
		"fast link":   {1000, false, true, 0},
		"narrow link": {1, true, true, 999 * sampleInterval},
		"slow reader": {1, false, false, 0},
		"dead peer":   {0, true, false, longestPause},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			flow, written, began := stall.Outflow{Queued: 1000, InFlight: c.inFlight}, make(chan struct{}), time.Now()
			close(written)
			got := delivered(func() stall.Outflow {
				flow.Acked, flow.Queued = flow.Acked+c.step, flow.Queued-c.step
				return flow
			}, written, func() {})
			if took := time.Since(began); got != c.want || took != c.took {
				t.Errorf("%s: got %v after %v, want %v after %v", name, got, took, c.want, c.took)
			}
		})
	}
}
