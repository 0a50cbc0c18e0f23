package replicas

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/causal"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/ledger"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
)

func TestVerdicts(t *testing.T) {
	for _, c := range []struct {
		name       string
		check      func(*Checker) verdict.Result
		mode, text string
		want       verdict.Verdict
	}{
		{"the replicas agree", (*Checker).Convergence, "lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end\nn2 dump x 1\nn2 end", verdict.Pass},
		{"the replicas differ", (*Checker).Convergence, "lww", "a 1-2 put x 1\nn1 dump x 1\nn1 end\nn2 end", verdict.Fail},
		{"the last write is kept", (*Checker).Durability, "cp", "a 1-2 put x 1\na 3-4 put x 2\nn1 dump x 2\nn1 end", verdict.Pass},
		{"the last write is lost", (*Checker).Durability, "cp", "a 1-2 put x 1\na 3-4 put x 2\nn1 dump x 1\nn1 end", verdict.Fail},
		{"a deleted value is back", (*Checker).Resurrection, "cp", "a 1-2 put x 1\na 3-4 delete x d\nn1 dump x 1\nn1 end", verdict.Fail},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := record.New(checktest.Script(t, c.mode, c.text))
			if res := c.check(New(r, ledger.NewIndex(r), causal.New(r), false)); res.Verdict != c.want {
				t.Errorf("want %s, got %+v", c.want, res)
			}
		})
	}
}
