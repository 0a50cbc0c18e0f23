package check

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// registerOps reads operations such as "1-4 put 3", "5-6 get 3", "7-8 cas 3 4" and "7-8 failed 3 4",
// which is a cas that found another value and does not tell which. The numbers are the places of the
// request and of the answer.
func registerOps(t *testing.T, ops ...string) *history.History {
	t.Helper()
	var lines strings.Builder
	for id, op := range ops {
		var begin, end int
		var kind, a, b string
		if n, err := fmt.Sscanf(op+" -", "%d-%d %s %s %s", &begin, &end, &kind, &a, &b); n < 4 {
			t.Fatal(op, err)
		}
		call, answer := fmt.Sprintf(`"op":%q`, kind), `"outcome":"ok"`
		switch kind {
		case "put":
			call += fmt.Sprintf(`,"value":%q`, a)
		case "get":
			answer += fmt.Sprintf(`,"value":%q`, a)
		case "cas":
			call += fmt.Sprintf(`,"expect":%q,"value":%q`, a, b)
		case "failed":
			call, answer = fmt.Sprintf(`"op":"cas","expect":%q,"value":%q`, a, b), `"outcome":"fail","code":"Conflict"`
		}
		fmt.Fprintf(&lines, `{"seq":%d,"type":"invoke","op_id":%d,"process":%d,"key":"k",%s}`+"\n", begin, id+1, id, call)
		fmt.Fprintf(&lines, `{"seq":%d,"type":"complete","op_id":%d,%s}`+"\n", end, id+1, answer)
	}
	h, err := history.ReadWith(strings.NewReader(lines.String()), history.Defaults{Mode: "cp"})
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// The read of 3 is right, because 3 was written again after 4. Only the read of 4 is not.
func TestEvidenceHasAllWritersOfAValue(t *testing.T) {
	zero := 0
	h := registerOps(t, "1-2 put 3", "3-4 put 4", "5-6 put 3", "7-8 get 3", "9-10 get 4")
	rep := Run(h, Options{Claims: []string{"linearizable"}, Floor: &zero})
	res := rep.Checkers[len(rep.Checkers)-1]
	if res.Verdict != Fail || !strings.Contains(res.Sentence, "returned 4; 3 was acknowledged") || !slices.Equal(res.Witness, []int64{2, 3, 5}) {
		t.Errorf("got %+v", res)
	}
}

func TestFailedCASCountsWithoutTheValueItSaw(t *testing.T) {
	zero := 0
	for _, c := range []struct {
		want Verdict
		ops  []string
	}{
		{Fail, []string{"1-2 put 3", "3-4 failed 3 4", "5-6 get 3"}},
		{Pass, []string{"1-2 put 3", "3-4 failed 5 4", "5-6 get 3"}},
		{Pass, []string{"1-2 put 3", "3-6 put 4", "4-5 failed 3 5", "7-8 get 4"}},
	} {
		rep := Run(registerOps(t, c.ops...), Options{Claims: []string{"linearizable"}, Floor: &zero})
		if res := rep.Checkers[len(rep.Checkers)-1]; res.Verdict != c.want {
			t.Errorf("%v: %+v", c.ops, res)
		}
	}
}

func TestNothingComparedIsNoPass(t *testing.T) {
	h := checktest.Script(t, "cp", "a 1-2 put x 1 rev=1")
	zero := 0
	for _, res := range Run(h, Options{Claims: []string{"lock"}, Floor: &zero}).Checkers {
		if want := map[string]Verdict{"lock": Invalid, "outcomes": Pass, "versions": Pass}[res.Name]; res.Verdict != want {
			t.Errorf("got %+v, want %s", res, want)
		}
	}
	for _, res := range Run(h, Options{Floor: &zero}).Checkers {
		if res.Name == "lock" {
			t.Errorf("a history without locks has the result %+v", res)
		}
	}
}
