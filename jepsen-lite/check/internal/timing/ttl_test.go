package timing

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
)

func TestKeyLivesUntilItsTTLEnds(t *testing.T) {
	withoutAP := func(*verdict.Compared) (int, *verdict.Violation, error) { return 0, nil, nil }
	for read, want := range map[string]verdict.Verdict{
		"b 50-51 get x nil":     verdict.Fail,
		"b 150-151 get x nil":   verdict.Pass,
		"b 50-51 get x 1":       verdict.Invalid, // no read found the key gone
		"b 20000-20001 get x 1": verdict.Fail,
	} {
		r := record.New(checktest.Script(t, "cp", "a 1-2 put x 1 ttl_ms=100\n"+read))
		if res := TTL(r, withoutAP); res.Verdict != want {
			t.Errorf("%s: want %s, got %+v", read, want, res)
		}
	}
}
