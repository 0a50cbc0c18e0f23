package linearize

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// load describes a random history of a correct register.
type load struct {
	ops, clients int
	values       int     // 0 for unique values
	deletes      bool    // some writes restore the initial value
	refusals     bool    // a compare-and-set that fails is recorded as NotEqual, and not as a read
	open         float64 // share of the writes without outcome
	delay        int     // such a write takes effect within this many steps, or never
}

func (l load) access(r *rand.Rand, n, current int) Access[int] {
	a := Access[int]{Writes: true, Value: n + 1}
	if l.values > 0 {
		a.Value = r.IntN(l.values)
	}
	switch kind := r.IntN(10); {
	case kind < 4:
		return Access[int]{Test: Equal}
	case kind < 7:
		a.Test, a.Operand = Equal, current
	case kind == 7 && l.deletes:
		a.Value = 0
	}
	return a
}

func (l load) generate(r *rand.Rand) *History[int] {
	h := &History[int]{Register: []Access[int]{}}
	value := 0
	apply := func(i int) {
		switch a := &h.Register[i]; {
		case a.Writes && (a.Test == Any || a.Operand == value):
			value = a.Value
		case h.Ops[i].Open:
		case a.Writes && l.refusals:
			*a = Access[int]{Test: NotEqual, Operand: a.Operand}
		default:
			*a = Access[int]{Test: Equal, Operand: value}
		}
	}
	running, phase, delayed := make([]int, l.clients), make([]int, l.clients), map[int64][]int{}
	for now := int64(0); len(h.Ops) < l.ops || slices.Max(phase) > 0; now++ {
		for _, i := range delayed[now] {
			apply(i)
		}
		switch c := r.IntN(l.clients); {
		case phase[c] == 1:
			apply(running[c])
			phase[c] = 2
		case phase[c] == 2:
			h.Ops[running[c]].Return, phase[c] = now, 0
		case len(h.Ops) < l.ops:
			i, a := len(h.Ops), l.access(r, len(h.Ops), value)
			open := a.Writes && r.Float64() < l.open
			h.Ops, h.Register = append(h.Ops, Op{Call: now, Open: open}), append(h.Register, a)
			if !open {
				running[c], phase[c] = i, 1
			} else if at := now + 1 + int64(r.IntN(l.delay)); r.IntN(2) == 0 {
				delayed[at] = append(delayed[at], i)
			}
		}
	}
	h.Step = func(value, op int) (int, bool) {
		a := h.Register[op]
		ok := a.Test == Any || (a.Test == Equal) == (value == a.Operand)
		if ok && a.Writes {
			value = a.Value
		}
		return value, ok || h.Ops[op].Open
	}
	return h
}

// damage changes a few operands, and makes times coarser so that some of them are equal.
func damage(r *rand.Rand, h *History[int]) {
	for range r.IntN(4) {
		i := r.IntN(len(h.Ops))
		h.Register[i].Operand = h.Register[max(0, min(len(h.Ops)-1, i+2-r.IntN(8)))].Value
	}
	unit := 1 + r.Int64N(3)
	for i := range h.Ops {
		h.Ops[i].Call /= unit
		h.Ops[i].Return /= unit
	}
}

// withoutRegister returns the history for the general search, with or without the optional hints.
func withoutRegister(h *History[int], hints bool) *History[int] {
	plain := &History[int]{Ops: slices.Clone(h.Ops), Step: h.Step}
	for i, a := range h.Register {
		if hints {
			plain.Ops[i].ReadOnly, plain.Ops[i].Class = !a.Writes, int32(1+slices.Index(h.Register, a))
		}
	}
	return plain
}

// bruteForce tries all orders of the operations.
func bruteForce(h *History[int], left []int, value int) bool {
	if !slices.ContainsFunc(left, func(i int) bool { return !h.Ops[i].Open }) {
		return true
	}
	for at, i := range left {
		early := slices.ContainsFunc(left, func(j int) bool { return !h.Ops[j].Open && h.Ops[j].Return < h.Ops[i].Call })
		if next, ok := h.Step(value, i); ok && !early && bruteForce(h, slices.Delete(slices.Clone(left), at, at+1), next) {
			return true
		}
	}
	return false
}

func byBruteForce(h *History[int]) bool {
	all := make([]int, len(h.Ops))
	for i := range all {
		all[i] = i
	}
	return bruteForce(h, all, 0)
}

func byPorcupine(h *History[int]) bool {
	var ops []porcupine.Operation
	for i, op := range h.Ops {
		if op.Open {
			op.Return = math.MaxInt64
		}
		ops = append(ops, porcupine.Operation{Input: i, Call: op.Call, Return: op.Return})
	}
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return 0 },
		Step: func(state, input, _ any) (bool, any) {
			next, ok := h.Step(state.(int), input.(int))
			return ok, next
		},
	}, ops)
}

func later() time.Time { return time.Now().Add(time.Hour) }

// compare checks random histories in every way, and compares the verdicts with those of the oracle.
func compare(t *testing.T, rounds, maxOps int, open float64, oracle func(*History[int]) bool) {
	if linktest.IsLong() {
		rounds *= 15
	}
	r := rand.New(rand.NewPCG(37, uint64(maxOps)))
	counts := map[string]int{}
	for round := range rounds {
		l := load{ops: 1 + r.IntN(maxOps), clients: 1 + r.IntN(5), values: r.IntN(2) * (2 + r.IntN(3)), deletes: r.IntN(3) == 0, refusals: r.IntN(3) == 0, open: open * r.Float64(), delay: maxOps}
		h := l.generate(r)
		damage(r, h)
		want := NotLinearizable
		if oracle(h) {
			want = Linearizable
		}
		for way, h := range []*History[int]{h, withoutRegister(h, true), withoutRegister(h, false)} {
			if got := h.Check(later()); got.Verdict != want {
				t.Fatalf("round %d, way %d: got %+v, want %d\n%+v\n%+v", round, way, got, want, h.Ops, h.Register)
			}
		}
		// Check falls back on a search to explain a conflict, which would hide a false one.
		reg := newRegister(h)
		if _, conflict := reg.zones(); conflict != nil && want == Linearizable {
			t.Fatalf("round %d: false conflict %v\n%+v\n%+v", round, conflict, h.Ops, h.Register)
		}
		if got := reg.search(reg.readers(), later()); got.Verdict != want {
			t.Fatalf("round %d: counting readers gives %+v, want %d\n%+v\n%+v", round, got, want, h.Ops, h.Register)
		}
		for _, lenient := range []*History[cell]{reg.model(reg.readers()), reg.since(h.Ops[r.IntN(len(h.Ops))].Call + r.Int64N(3))} {
			s := newSearch(lenient)
			s.reuse = true
			if got := s.run(later()); got.Verdict != want && want == Linearizable {
				t.Fatalf("round %d: a lenient search gives %+v\n%+v\n%+v", round, got, h.Ops, h.Register)
			}
		}
		counts[fmt.Sprint(want, reg.unambiguous())]++
	}
	for _, n := range counts {
		if len(counts) != 4 || n < rounds/25 {
			t.Fatalf("the histories are too uniform; by verdict and ambiguity: %v", counts)
		}
	}
}

func TestAgreesWithBruteForce(t *testing.T) {
	linktest.Large(t)
	compare(t, 20_000, 8, 0.7, byBruteForce)
}
func TestAgreesWithPorcupine(t *testing.T) { compare(t, 1000, 60, 0.2, byPorcupine) }

// The zero deadline allows only linear work.
func TestLongHistoriesNeedNoTime(t *testing.T) {
	for name, l := range map[string]load{
		"unique values":                {clients: 50, open: 0.05, delay: 1000},
		"unique values and deletes":    {clients: 10, deletes: true, open: 0.05, delay: 100},
		"unique values and refusals":   {clients: 10, refusals: true, open: 0.01, delay: 100},
		"repeated values":              {clients: 5, values: 5},
		"repeated values, ten clients": {clients: 10, values: 5},
		"repeated values, few open":    {clients: 5, values: 5, open: 0.002, delay: 30},
		"repeated values, late effect": {clients: 5, values: 5, open: 0.002, delay: 10_000},
		"repeated values, many open":   {clients: 5, values: 5, refusals: true, open: 0.05, delay: 30},
	} {
		t.Run(name, func(t *testing.T) {
			l.ops = 10_000
			h := l.generate(rand.New(rand.NewPCG(1, 2)))
			if got := h.Check(time.Time{}); got.Verdict != Linearizable {
				t.Fatalf("got verdict %d", got.Verdict)
			}
			// A value is written twice, replaced, and then read.
			for i, a := range []Access[int]{{Writes: true, Value: -1}, {Writes: true, Value: -1}, {Writes: true, Value: -2}, {Test: Equal, Operand: -1}} {
				at := int64(1<<40 + 2*i)
				h.Ops, h.Register = append(h.Ops, Op{Call: at, Return: at + 1}), append(h.Register, a)
			}
			if l.values == 0 {
				h.Register[l.ops].Value = -3
			}
			if got := h.Check(time.Time{}); got.Verdict != NotLinearizable || got.Stuck != l.ops+3 && !slices.Contains(got.Conflict, l.ops+3) {
				t.Errorf("got verdict %d, stuck at %d, conflict %v", got.Verdict, got.Stuck, got.Conflict)
			}
		})
	}
}

// The exact search gets lost among the open operations of these histories.
func TestGreedySearchFindsOrders(t *testing.T) {
	for seed := range uint64(3) {
		h := load{ops: 5000, clients: 10, values: 100, open: 0.02, delay: 300}.generate(rand.New(rand.NewPCG(5, seed)))
		if got := h.Check(later()); got.Verdict != Linearizable {
			t.Errorf("seed %d: got verdict %d", seed, got.Verdict)
		}
	}
}

func TestOpenWritesAreNotCombined(t *testing.T) {
	h := &History[int]{Step: func(value, op int) (int, bool) { return op, op < 100 }}
	for i := range int64(101) {
		h.Ops = append(h.Ops, Op{Call: i, Return: i, Open: i < 100})
	}
	if got := h.Check(later()); got.Verdict != NotLinearizable || got.Stuck != 100 {
		t.Errorf("got %+v", got)
	}
}

func TestHardHistoryIsUndecidedAtTheDeadline(t *testing.T) {
	h := &History[int]{Ops: make([]Op, 41), Step: func(sum, op int) (int, bool) { return sum + op, op < 40 }}
	if got := h.Check(time.Time{}); got.Verdict != Undecided {
		t.Errorf("got %+v", got)
	}
}

// Each choice of a candidate passes over all concurrent operations, which must count as work.
func TestWideHistoryStopsAtTheDeadline(t *testing.T) {
	for _, deadline := range []time.Time{{}, time.Unix(1, 0)} {
		steps := 0
		h := &History[int]{Ops: make([]Op, 10_000), Step: func(int, int) (int, bool) { steps++; return 0, false }}
		if got := h.Check(deadline); got.Verdict != Undecided || steps > 100 {
			t.Errorf("deadline %v: got verdict %d after %d steps", deadline, got.Verdict, steps)
		}
	}
}

func TestReplayRejectsWrongOrders(t *testing.T) {
	h := &History[int]{
		Ops:  []Op{{Call: 1, Return: 2}, {Call: 3, Return: 6}, {Call: 4, Return: 5}, {Call: 7, Open: true}},
		Step: func(last, op int) (int, bool) { return op, last != 2 || op != 1 },
	}
	for _, order := range [][]int{{0, 1, 2}, {0, 1, 2, 3}} {
		if err := h.replay(order); err != nil {
			t.Errorf("%v: %v", order, err)
		}
	}
	for _, order := range [][]int{{0, 1}, {0, 1, 1, 2}, {1, 0, 2}, {0, 2, 1}, {0, 1, 3, 2}} {
		if h.replay(order) == nil {
			t.Errorf("%v is accepted", order)
		}
	}
}

func TestOrderIsReplayedOnTheCallersModel(t *testing.T) {
	h := &History[int]{Ops: []Op{{}}, Register: []Access[int]{{Test: Equal}}, Step: func(int, int) (int, bool) { return 0, false }}
	if got := h.Check(later()); got.Verdict != Rejected || got.Err == nil {
		t.Errorf("got %+v", got)
	}
}

func TestCacheForgetsOldDeadEnds(t *testing.T) {
	var c cache[int]
	for state := range 100 {
		c.add(position[int]{state: state}, nil, generationBytes/4)
	}
	if len(c.young)+len(c.old) > 8 || c.get(position[int]{state: 99}) == nil {
		t.Errorf("the cache has %d young and %d old entries", len(c.young), len(c.old))
	}
}

func TestHardHistoryDoesNotHideAFailure(t *testing.T) {
	found := false
	Schedule(2, time.Hour, func(i int, deadline time.Time) Verdict {
		if i == 0 && time.Until(deadline) > 30*time.Minute {
			t.Error("the hard history gets most of the timeout")
		}
		if found = i == 1 && time.Until(deadline) > time.Minute; found {
			return NotLinearizable
		}
		return Undecided
	})
	if !found {
		t.Error("the failure was not found")
	}
}
