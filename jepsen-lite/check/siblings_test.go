package check

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/checktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// visibleSets checks causal siblings by their definition: for each read there must be a set of
// writes that its replica had received. The set must include the causal past of its writes, and the
// sets of earlier reads of the session. The read must return the values that no write of the set
// covers.
type visibleSets struct {
	ops    []*history.Op
	before [][]bool // the causal order
}

func newVisibleSets(h *history.History) visibleSets {
	n := visibleSets{before: make([][]bool, len(h.Ops))}
	for i := range h.Ops {
		n.ops = append(n.ops, &h.Ops[i])
		n.before[i] = make([]bool, len(h.Ops))
	}
	for b, op := range n.ops {
		for a, other := range n.ops {
			names := append(slices.Clone(op.Covers), seenBy(op)...)
			from := other.Write() && other.Key == op.Key && slices.Contains(names, other.Call.Value)
			n.before[a][b] = from || other.Session == op.Session && other.End < op.Begin
		}
	}
	close(n.before)
	return n
}

func seenBy(op *history.Op) []string {
	values, _ := op.Seen()
	return values
}

// explained reports whether such sets exist.
func (n visibleSets) explained() bool {
	for i := range n.ops {
		if n.before[i][i] {
			return false
		}
	}
	sets := make([]uint, len(n.ops))
	var try func(i int) bool
	try = func(i int) bool {
		if i == len(n.ops) {
			return true
		}
		op := n.ops[i]
		if op.Write() {
			return try(i + 1)
		}
		for set := range uint(1) << len(n.ops) {
			if n.closed(i, set, sets) && n.returns(op, set) {
				sets[i] = set
				if try(i + 1) {
					return true
				}
			}
		}
		return false
	}
	return try(0)
}

func (n visibleSets) closed(i int, set uint, sets []uint) bool {
	for w, op := range n.ops {
		in := set&(1<<w) != 0
		if in && (!op.Write() || op.Begin > n.ops[i].End) || !in && op.Write() && n.before[w][i] {
			return false
		}
		for past := range n.ops {
			if in && n.ops[past].Write() && n.before[past][w] && set&(1<<past) == 0 {
				return false
			}
		}
		if w < i && !op.Write() && op.Session == n.ops[i].Session && op.End < n.ops[i].Begin && sets[w]&^set != 0 {
			return false
		}
	}
	return true
}

func (n visibleSets) returns(read *history.Op, set uint) bool {
	var left []string
	for w, op := range n.ops {
		if set&(1<<w) == 0 || op.Key != read.Key || op.Kind == history.Delete {
			continue
		}
		covered := false
		for c, by := range n.ops {
			covered = covered || set&(1<<c) != 0 && by.Key == read.Key && slices.Contains(by.Covers, op.Call.Value)
		}
		if !covered {
			left = append(left, op.Call.Value)
		}
	}
	saw := slices.Clone(seenBy(read))
	slices.Sort(saw)
	slices.Sort(left)
	return slices.Equal(saw, left)
}

// randomSiblings returns a random history of puts, deletes and reads. Many of these histories are
// almost correct.
func randomSiblings(r *rand.Rand, ops int) string {
	var rows []string
	writes := map[string][]string{}
	some := func(k string) string {
		var vs []string
		for _, v := range writes[k] {
			if r.IntN(2) == 0 {
				vs = append(vs, v)
			}
		}
		return strings.Join(vs, ",")
	}
	keys := []string{"x", "y"}[:1+r.IntN(2)]
	for i := range ops {
		s, k := r.IntN(3), keys[r.IntN(len(keys))]
		end := fmt.Sprint(2*i + 2)
		v := fmt.Sprint("v", i)
		switch n := r.IntN(10); {
		case n < 4:
			if r.IntN(8) == 0 {
				end = "?"
			}
			rows = append(rows, fmt.Sprintf("s%d %d-%s put %s %s covers=%s", s, 2*i+1, end, k, v, some(k)))
			writes[k] = append(writes[k], v)
		case n < 5 && len(writes[k]) > 0:
			rows = append(rows, fmt.Sprintf("s%d %d-%s delete %s %s covers=%s", s, 2*i+1, end, k, v, some(k)))
		default:
			saw := some(k)
			if saw == "" {
				saw = "nil"
			}
			rows = append(rows, fmt.Sprintf("s%d %d-%s get %s %s", s, 2*i+1, end, k, saw))
		}
	}
	return strings.Join(rows, "\n")
}

// If the checker reports a violation, there must be no explanation. The checker considers the
// causal past of a read, but not that of the deletes that may explain its result. So it misses
// about one violation in a thousand.
func TestSiblingsAgreeWithTheDefinition(t *testing.T) {
	linktest.Large(t)
	r := rand.New(rand.NewPCG(9, 10))
	fine, wrong, missed := 0, 0, 0
	for range 8000 {
		text := randomSiblings(r, 4+r.IntN(4))
		h := checktest.Script(t, "siblings", text)
		got := runClaim(t, h, "causal")
		switch explained := newVisibleSets(h).explained(); {
		case explained && got.Verdict != Pass:
			t.Fatalf("%s: %s\n%s", got.Verdict, got.Sentence, text)
		case explained:
			fine++
		case got.Verdict == Fail:
			wrong++
		default:
			missed++
		}
	}
	if fine < 1000 || wrong < 1000 || missed > 3 {
		t.Errorf("of %d histories with an explanation none was accused, and of %d without one %d passed", fine, wrong+missed, missed)
	}
}

// left returns the values of a key after all acknowledged writes and a selection of the writes
// without outcome.
func left(h *history.History, key string, some uint) []string {
	happened := func(i int) bool { return h.Ops[i].Key == key && (h.Ops[i].OK() || some&(1<<i) != 0) }
	var values []string
	for i, op := range h.Ops {
		covered := false
		for j, by := range h.Ops {
			covered = covered || happened(j) && slices.Contains(by.Covers, op.Call.Value)
		}
		if op.Kind == history.Put && happened(i) && !covered {
			values = append(values, op.Call.Value)
		}
	}
	return values
}

// randomDumps appends the dumps of x and y from two replicas to some writes. Occasionally one or
// both replicas lack a value, or have a replaced one.
func randomDumps(r *rand.Rand, h *history.History, text string, some uint) (string, map[string][]string) {
	dumps, wrong, alike := map[string][]string{}, r.IntN(2) == 0, r.IntN(2) == 0
	for _, k := range []string{"x", "y"} {
		for _, n := range []string{"n1", "n2"} {
			values := left(h, k, some)
			switch before := dumps["n1 "+k]; {
			case n == "n2" && alike:
				values = before
			case wrong && r.IntN(3) == 0 && len(values) > 0:
				values = values[1:]
			case wrong && r.IntN(3) == 0:
				if op := h.Ops[r.IntN(len(h.Ops))]; op.Kind == history.Put && op.Key == k && !slices.Contains(values, op.Call.Value) {
					values = append(values, op.Call.Value)
				}
			}
			slices.Sort(values)
			dumps[n+" "+k] = values
		}
	}
	for _, n := range []string{"n1", "n2"} {
		for _, k := range []string{"x", "y"} {
			if values := dumps[n+" "+k]; len(values) > 0 {
				text += fmt.Sprintf("\n%s dump %s %s", n, k, strings.Join(values, ","))
			}
		}
		text += fmt.Sprintf("\n%s end", n)
	}
	return text, dumps
}

// The dumps are correct if they are the result of all acknowledged writes and some of the writes
// without outcome.
func TestWhatIsLeftOfSiblingsAgreesWithTheDefinition(t *testing.T) {
	linktest.Large(t)
	r := rand.New(rand.NewPCG(19, 10))
	counts := map[bool]int{}
	for range linktest.Repeats(3000) {
		text := randomSiblings(r, 4+r.IntN(5))
		h := checktest.Script(t, "siblings", text)
		if runClaim(t, h, "causal").Verdict != Pass {
			continue
		}
		var open uint
		for i := range h.Ops {
			if h.Ops[i].Write() && h.Ops[i].Unclear() {
				open |= 1 << i
			}
		}
		text, dumps := randomDumps(r, h, text, open&uint(r.Uint64()))
		right := false
		for some := range open + 1 {
			all := some&^open == 0
			for name, values := range dumps {
				all = all && slices.Equal(left(h, name[len("n1 "):], some), values)
			}
			right = right || all
		}
		o := zero()
		o.Claims = []string{"convergence", "durability", "resurrection", "siblings"}
		rep := Run(checktest.Script(t, "siblings", text), o)
		if counts[right]++; right != (rep.Verdict == Pass) {
			t.Fatalf("right: %t; %s: %+v\n%s", right, rep.Verdict, rep.Checkers, text)
		}
	}
	if counts[true] < linktest.Repeats(200) || counts[false] < linktest.Repeats(200) {
		t.Errorf("the histories prove little: %v", counts)
	}
}
