package anomaly

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// randomHistory returns a few operations of three clients on two keys. They overlap, repeat values, and may
// fail or have no outcome. With cas, some writes are conditional.
func randomHistory(rng *rand.Rand, cas bool) []history.Op {
	var ops []history.Op
	running := map[string]int{}
	for seq, n := int64(1), 3+rng.IntN(6); len(ops) < n || len(running) > 0; seq++ {
		client := string(rune('A' + rng.IntN(3)))
		if i, busy := running[client]; busy {
			ops[i].End = seq
			delete(running, client)
		} else if len(ops) < n {
			op := randomOp(rng, ops, cas)
			op.ID, op.Session, op.Begin = int64(len(ops)+1), client, seq
			if running[client] = len(ops); rng.IntN(2) == 0 {
				seq++
				op.End = seq
				delete(running, client)
			}
			ops = append(ops, op)
		}
	}
	return ops
}

func randomOp(rng *rand.Rand, earlier []history.Op, cas bool) history.Op {
	op := history.Op{Call: history.Call{Mode: "cp", Keyspace: "s", Key: []string{"x", "x", "y"}[rng.IntN(3)]}}
	op.Outcome = []store.Outcome{store.Failed, store.Unclear, store.OK}[min(rng.IntN(10), 2)]
	written := []string{""} // a read returns a value that may have been written, or none
	for _, w := range earlier {
		if w.Key == op.Key && w.Kind != history.Get && !w.Failed() {
			written = append(written, w.Call.Value)
		}
	}
	old := written[len(written)-1-rng.IntN(1+rng.IntN(len(written)))]
	switch kind := rng.IntN(10); {
	case kind < 5:
		if op.Kind, op.Found = history.Get, new(old != ""); old != "" {
			op.Values = []string{old}
		}
	case kind == 5:
		op.Kind = history.Delete
	case kind == 6 && cas && old != "":
		op.Kind, op.Expect, op.Call.Value = history.CAS, old, fmt.Sprint(rng.IntN(3))
	default:
		op.Kind, op.Call.Value = history.Put, fmt.Sprint(rng.IntN(3))
	}
	return op
}

// The oracles follow the definitions, and try all possibilities. "" is the value of an absent key.

func precedes(a, b history.Op) bool { return a.OK() && a.End < b.Begin }

// hasOrder reports whether the operations have an order that explains all answers and respects before. An
// operation without outcome may be left out.
func hasOrder(ops []history.Op, state map[string]string, before func(a, b history.Op) bool) bool {
	if !slices.ContainsFunc(ops, func(op history.Op) bool { return op.OK() }) {
		return true
	}
	for i, op := range ops {
		was := state[op.Key]
		if slices.ContainsFunc(ops, func(other history.Op) bool { return before(other, op) }) ||
			op.Kind == history.Get && strings.Join(op.Values, "") != was || op.Kind == history.CAS && op.Expect != was {
			continue
		}
		if op.Kind != history.Get {
			state[op.Key] = op.Call.Value
		}
		found := hasOrder(slices.Delete(slices.Clone(ops), i, i+1), state, before)
		if state[op.Key] = was; found {
			return true
		}
	}
	return false
}

// hasSources reports whether the reads from index i on have sources with which no read misses a write.
// source has the index of the write that each read returned, or -1 for a key that was never written.
func hasSources(model Model, ops []history.Op, source []int, i int) bool {
	if i == len(ops) {
		return !missesWrite(model, ops, source)
	}
	if ops[i].Kind != history.Get {
		return hasSources(model, ops, source, i+1)
	}
	value := strings.Join(ops[i].Values, "")
	for w := -1; w < len(ops); w++ {
		if w < 0 && value == "" || w >= 0 && ops[w].Kind != history.Get && ops[w].Key == ops[i].Key && ops[w].Call.Value == value && ops[w].Begin < ops[i].End {
			if source[i] = w; hasSources(model, ops, source, i+1) {
				return true
			}
		}
	}
	return false
}

// missesWrite reports whether some session has no order of the writes in which each of its reads returned the newest
// write that it must see, or a later one.
func missesWrite(model Model, ops []history.Op, source []int) bool {
	inSession := func(a, b int) bool { return ops[a].Session == ops[b].Session && precedes(ops[a], ops[b]) }
	var causes func(a, b int) bool
	causes = func(a, b int) bool {
		for c := range ops {
			if (inSession(c, b) || ops[b].Kind == history.Get && source[b] == c) && (c == a || causes(a, c)) {
				return true
			}
		}
		return false
	}
	older := map[string][][2]int{} // by session, the pairs of writes that its reads order
	for r := range ops {
		for w := range ops {
			if ops[r].Kind != history.Get || ops[w].Kind == history.Get || ops[w].Key != ops[r].Key {
				continue
			}
			must := model == Causal && causes(w, r) || model == ReadYourWrites && inSession(w, r)
			for earlier := range ops {
				must = must || model == MonotonicReads && ops[earlier].Kind == history.Get && source[earlier] == w && inSession(earlier, r)
			}
			if got := source[r]; must && got < 0 {
				return true
			} else if must && got != w {
				older[ops[r].Session] = append(older[ops[r].Session], [2]int{w, got})
			}
		}
	}
	writes := slices.DeleteFunc(slices.Clone(ops), isRead)
	for i := range writes {
		writes[i].Outcome = store.OK // so that hasOrder leaves none out
	}
	index := func(op history.Op) int {
		return slices.IndexFunc(ops, func(other history.Op) bool { return other.ID == op.ID })
	}
	for _, pairs := range older {
		if !hasOrder(writes, map[string]string{}, func(x, y history.Op) bool {
			a, b := index(x), index(y)
			return x.Key == y.Key && (causes(a, b) || precedes(ops[a], ops[b]) || slices.Contains(pairs, [2]int{a, b}))
		}) {
			return true
		}
	}
	return false
}

func oracle(model Model, ops []history.Op) (violated bool) {
	ops = slices.DeleteFunc(slices.Clone(ops), func(op history.Op) bool { return op.Failed() || op.Kind == history.Get && !op.OK() })
	switch model {
	case Linearizable:
		return !hasOrder(ops, map[string]string{}, precedes)
	case Sequential:
		return !hasOrder(ops, map[string]string{}, func(a, b history.Op) bool { return a.Session == b.Session && precedes(a, b) })
	}
	return !hasSources(model, ops, make([]int, len(ops)), 0)
}

func describe(ops []history.Op) string {
	var b strings.Builder
	for _, op := range ops {
		fmt.Fprintf(&b, "\n%d: [%d, %d] %s %s %s %s%s%v %s", op.ID, op.Begin, op.End, op.Session, op.Kind, op.Key, op.Expect, op.Call.Value, op.Values, op.Outcome)
	}
	return b.String()
}

// withReads returns the writes, and those of the reads that have one of the IDs.
func withReads(ops []history.Op, ids []int64) []history.Op {
	return slices.DeleteFunc(slices.Clone(ops), func(op history.Op) bool { return op.Kind == history.Get && !slices.Contains(ids, op.ID) })
}

func TestAgreesWithBruteForce(t *testing.T) {
	linktest.Large(t)
	const histories = 2000
	for _, model := range []Model{Linearizable, Sequential, Causal, ReadYourWrites, MonotonicReads} {
		rng, violations := rand.New(rand.NewPCG(1, 2)), 0
		for range histories {
			ops := randomHistory(rng, model == Linearizable || model == Sequential)
			f, err := Check(&history.History{Ops: ops}, nil, model)
			if want := oracle(model, ops); err != nil || f.Violated != want {
				t.Fatalf("%s: got %+v, %v; want violated %t%s", model, f, err, want, describe(ops))
			}
			if !f.Violated {
				continue
			}
			violations++
			if !oracle(model, withReads(ops, f.Ops)) {
				t.Fatalf("%s: %+v does not prove the violation%s", model, f, describe(ops))
			}
			for i, id := range f.Ops {
				if ops[id-1].Kind == history.Get && oracle(model, withReads(ops, slices.Delete(slices.Clone(f.Ops), i, i+1))) {
					t.Fatalf("%s: %+v does not need %d%s", model, f, id, describe(ops))
				}
			}
		}
		if t.Logf("%s: %d violations", model, violations); violations < histories/200 || violations > histories/2 {
			t.Errorf("%s: %d of %d histories violate it, which tests too little", model, violations, histories)
		}
	}
}
