package crdt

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
		{"an incr counts once", Counters, "counter", "a 1-2 incr x 2\na 3-4 get x 2", verdict.Pass},
		{"an incr counts twice", Counters, "counter", "a 1-2 incr x 2\na 3-4 get x 4", verdict.Fail},
		{"a session sees its add", Sets, "set", "a 1-2 add x m\na 3-4 get x m", verdict.Pass},
		{"a removed member is back", Sets, "set", "a 1-2 add x m\na 3-4 remove x m\na 5-6 get x m", verdict.Fail},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := record.New(checktest.Script(t, c.mode, c.text))
			if res := c.check(r); res.Verdict != c.want {
				t.Errorf("want %s, got %+v", c.want, res)
			}
		})
	}
}
