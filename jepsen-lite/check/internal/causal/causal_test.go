package causal

import (
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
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
		{"an unrelated write may be missing", (*Checker).Causal, "lww", "a 1-2 put x 1\nb 3-4 get x nil", verdict.Pass},
		{"a cause is missing", (*Checker).Causal, "lww", "a 1-2 put x 1\na 3-4 put y 2\nb 5-6 get y 2\nb 7-8 get x nil", verdict.Fail},
		{"an own write is missing", (*Checker).ReadYourWrites, "lww", "a 1-2 put x 1\na 3-4 get x nil", verdict.Fail},
		{"a value that was read is missing", (*Checker).MonotonicReads, "lww", "a 1-2 put x 1\nb 3-4 get x 1\nb 5-6 get x nil", verdict.Fail},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := record.New(checktest.Script(t, c.mode, c.text))
			if res := c.check(New(r)); res.Verdict != c.want {
				t.Errorf("want %s, got %+v", c.want, res)
			}
		})
	}
}

// An entry for closed actors may include a write or not. No checker may report a violation because
// of it.
func TestVectorWithANumberIsSureOfTheOthersOnly(t *testing.T) {
	v, err := parseVector("closed:3,a:5")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		d           dot
		has, unsure bool
	}{{dot{"a", 5}, true, false}, {dot{"a", 6}, false, false}, {dot{"b", 1}, false, true}, {dot{}, false, false}} {
		if v.has(c.d) != c.has || v.unsure(c.d) != c.unsure {
			t.Errorf("%v: has %v, unsure %v", c.d, v.has(c.d), v.unsure(c.d))
		}
	}
	if d := v.beyond(vector{"a": 6}); d != (dot{"a", 6}) {
		t.Errorf("beyond is %v", d)
	}
	if d := v.beyond(vector{"a": 5, "b": 1, closedUpTo: 4}); d.n > 0 {
		t.Errorf("beyond is %v", d)
	}
	if d := (vector{"a": 5}).beyond(vector{"b": 1}); d != (dot{"b", 1}) {
		t.Errorf("without a number, beyond is %v", d)
	}
}

func BenchmarkCausal100k(b *testing.B) {
	s := checktest.Register{Rand: rand.New(rand.NewPCG(3, 4)), Clients: 20, Keys: 400}
	ck := New(record.New(checktest.Script(b, "cp", s.Run(100_000))))
	for b.Loop() {
		if res := ck.Causal(); res.Verdict != verdict.Pass {
			b.Fatal(res)
		}
	}
}
