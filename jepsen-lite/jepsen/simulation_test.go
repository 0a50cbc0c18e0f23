package jepsen

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
)

// randomOp is an operation of a random history. The brute-force checkers see only this type.
type randomOp struct {
	process   int
	f, key    string
	args      []string
	result    []string
	outcome   string // ok, fail or info
	call, ret int
	final     bool
}

func (op *randomOp) reads() bool { return op.f == "read" || op.f == "get" }

// objectSpec describes a model for the property tests, independently of the code under test.
type objectSpec struct {
	// request fills in the function, key and arguments of the nth operation.
	request func(r *rand.Rand, n int, op *randomOp)
	// apply executes an operation on the state and returns its result. ok is false if it is refused.
	apply func(state map[string]string, op *randomOp) (result []string, ok bool)
	// format returns the value of a request or, if answered is set, of its answer.
	format func(op *randomOp, answered bool) string
	// corrupt changes the result of an operation.
	corrupt func(r *rand.Rand, op *randomOp)
}

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// simulate runs three clients against a correct object, and returns the operations in the order of their
// calls. Some fail, and some lose their answer, with or without an effect. Then it damages half of the
// histories, which may or may not make them wrong.
func (s objectSpec) simulate(r *rand.Rand, size int) (ops []*randomOp) {
	state, running, processes := map[string]string{}, make([]*randomOp, 3), []int{0, 1, 2}
	client := 0
	for now := 0; len(ops) < size || slices.ContainsFunc(running, func(op *randomOp) bool { return op != nil }); now++ {
		if r.IntN(2) == 0 {
			client = r.IntN(len(running))
		}
		switch op := running[client]; {
		case op == nil && len(ops) < size:
			op = &randomOp{process: processes[client], call: now}
			s.request(r, len(ops), op)
			ops, running[client] = append(ops, op), op
		case op == nil:
		case op.outcome == "":
			s.execute(r, state, op)
		default:
			op.ret, running[client] = now, nil
			if op.outcome == "info" {
				processes[client] += len(processes)
			}
		}
	}
	for range pick(r, 0, 0, 0, 1, 2, 3) {
		s.damage(r, ops)
	}
	return ops
}

func (s objectSpec) execute(r *rand.Rand, state map[string]string, op *randomOp) {
	op.outcome = pick(r, "ok", "ok", "ok", "ok", "ok", "ok", "ok", "fail", "info", "info")
	if op.outcome == "fail" || op.outcome == "info" && r.IntN(2) == 0 {
		return
	}
	var ok bool
	if op.result, ok = s.apply(state, op); !ok && op.outcome == "ok" {
		op.outcome = "fail"
	}
}

// damage changes a result, reports the wrong outcome, or gives a read the result of another one.
func (s objectSpec) damage(r *rand.Rand, ops []*randomOp) {
	op, other := pick(r, ops...), pick(r, ops...)
	switch {
	case op.outcome == "fail":
		op.outcome = "ok"
		s.corrupt(r, op)
	case op.outcome != "ok":
	case op.reads() && other.reads() && other.outcome == "ok" && op != other && len(op.args) == 0:
		op.result = other.result
	case len(op.result) == 0 && r.IntN(2) == 0:
		op.outcome = "fail"
	default:
		s.corrupt(r, op)
	}
}

// text returns the history in EDN.
func (s objectSpec) text(ops []*randomOp) string {
	var lines []string
	put := func(at int, op *randomOp, kind string) {
		extra := ""
		if op.key != "" {
			extra += ", :key " + op.key
		}
		if op.final {
			extra += ", :final? true"
		}
		lines = append(lines, make([]string, max(0, at+1-len(lines)))...)
		lines[at] = fmt.Sprintf("{:process %d, :type :%s, :f :%s, :value %s%s}\n", op.process, kind, op.f, s.format(op, kind == "ok"), extra)
	}
	for _, op := range ops {
		put(op.call, op, "invoke")
		put(op.ret, op, op.outcome)
	}
	return strings.Join(lines, "")
}

func precedesInRealTime(a, b *randomOp) bool { return a.outcome == "ok" && a.ret < b.call }

func precedesInProcess(a, b *randomOp) bool {
	return a.process == b.process && precedesInRealTime(a, b)
}

// hasOrder tries all orders that respect precedes, of all acknowledged operations and any of those without
// an outcome. successors returns the states that can follow an operation.
func hasOrder[S any](ops []*randomOp, precedes func(a, b *randomOp) bool, state S, successors func(S, *randomOp) []S) bool {
	if !slices.ContainsFunc(ops, func(op *randomOp) bool { return op.outcome == "ok" }) {
		return true
	}
	for i, op := range ops {
		if op.outcome == "fail" || slices.ContainsFunc(ops, func(other *randomOp) bool { return precedes(other, op) }) {
			continue
		}
		for _, next := range successors(state, op) {
			if hasOrder(slices.Delete(slices.Clone(ops), i, i+1), precedes, next, successors) {
				return true
			}
		}
	}
	return false
}

// explains reports whether apply returns the recorded results in some order that respects precedes.
func (s objectSpec) explains(ops []*randomOp, precedes func(a, b *randomOp) bool) bool {
	return hasOrder(ops, precedes, map[string]string{}, func(state map[string]string, op *randomOp) []map[string]string {
		next := maps.Clone(state)
		if result, ok := s.apply(next, op); !ok || op.outcome == "ok" && !slices.Equal(result, op.result) {
			return nil
		}
		return []map[string]string{next}
	})
}

func (s objectSpec) linearizable(ops []*randomOp) bool { return s.explains(ops, precedesInRealTime) }

// property compares the verdicts on random histories with those of a brute-force checker.
type property struct {
	spec    objectSpec
	options Options
	size    int                                 // the greatest number of operations; 7 if it is 0
	prepare func(r *rand.Rand, ops []*randomOp) // optional
	correct func(ops []*randomOp) bool
	// undecided reports whether the checker may give neither pass nor fail. If it is nil, it must decide.
	undecided func(ops []*randomOp) bool
}

func (p property) run(t *testing.T) {
	t.Helper()
	rounds := 200
	if linktest.IsLong() {
		rounds = 3000
	}
	r, verdicts := rand.New(rand.NewPCG(37, 1)), map[check.Verdict]int{}
	for range rounds {
		ops := p.spec.simulate(r, max(p.size, 7)-r.IntN(4))
		if p.prepare != nil {
			p.prepare(r, ops)
		}
		text, correct := p.spec.text(ops), p.correct(ops)
		res := checked(t, text, p.options)
		verdicts[res.Verdict]++
		if res.Verdict != check.Pass && res.Verdict != check.Fail && p.undecided != nil && p.undecided(ops) {
			continue
		}
		// A correct history is invalid if it has nothing to compare.
		if res.Verdict == check.Unknown || (res.Verdict == check.Fail) == correct {
			t.Fatalf("brute force says correct = %v, got %s: %s\n%s", correct, res.Verdict, res.Sentence, text)
		}
	}
	if verdicts[check.Pass] < rounds/10 || verdicts[check.Fail] < rounds/20 {
		t.Errorf("a verdict is too rare: %v", verdicts)
	}
}
