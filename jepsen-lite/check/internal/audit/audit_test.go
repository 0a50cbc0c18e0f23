package audit

import (
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
)

func TestVerdicts(t *testing.T) {
	for _, c := range []struct {
		name       string
		check      func(*record.Record) verdict.Result
		mode, text string
		want       verdict.Verdict
	}{
		{"a written value is read", Outcomes, "cp", "a 1-2 put x 1\nb 3-4 get x 1", verdict.Pass},
		{"a failed write is read", Outcomes, "cp", "a 1-2 put! x 1 code=Unavailable\nb 3-4 get x 1", verdict.Fail},
		{"a stronger level is served", Levels, "cp", "a 1-2 get x nil level=causal level_served=strong", verdict.Pass},
		{"a weaker level is served", Levels, "cp", "a 1-2 get x nil level=strong level_served=causal", verdict.Fail},
		{"two leaders of two terms", Raft, "cp", "a 1-2 put x 1 role=leader term=1 served_by=n1\na 3-4 put x 2 role=leader term=2 served_by=n2", verdict.Pass},
		{"two leaders of one term", Raft, "cp", "a 1-2 put x 1 role=leader term=1 served_by=n1\na 3-4 put x 2 role=leader term=1 served_by=n2", verdict.Fail},
		{"two holders have one fence", Lock, "cp", "a 1-2 lock l fence=1\nb 3-4 lock l fence=1", verdict.Fail},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := record.New(checktest.Script(t, c.mode, c.text))
			if res := c.check(r); res.Verdict != c.want {
				t.Errorf("want %s, got %+v", c.want, res)
			}
		})
	}
}
