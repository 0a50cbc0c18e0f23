package record

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
)

func TestValueIdentifiesTheWriteThatDidNotFail(t *testing.T) {
	r := New(checktest.Script(t, "cp", "a 1-2 put! x 1\na 3-4 put x 1\na 5-6 put y 1\na 7-8 put y 1"))
	x, y := Ref{"ks", "x"}, Ref{"ks", "y"}
	if w := r.Writers[x]["1"]; w.ID != 2 {
		t.Errorf("the writer of x is operation %d", w.ID)
	}
	if got := SortedKeys(r.Ambiguous); !slices.Equal(got, []Ref{y}) {
		t.Errorf("the ambiguous keys are %v", got)
	}
}

func TestRepeatedRequestIsOneAct(t *testing.T) {
	h := checktest.Script(t, "cp", "a 1-? put x 1 call{\"request_id\":\"r\"}\nb 3-4 put x 1 call{\"request_id\":\"r\"}")
	acts := New(h).ActsOf(Ref{"ks", "x"})
	if len(acts) != 1 || !acts[0].Sure || acts[0].Call != 1 || acts[0].Return != 4 {
		t.Errorf("got %+v", acts)
	}
	if h.Ops[0].OK() {
		t.Error("the history has changed")
	}
}
