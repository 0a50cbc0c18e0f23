package isolation

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// exhaustive decides a level by trying all orders of commits. It follows the state-based definitions of
// Crooks et al., "Seeing is Believing" (PODC 2017), table 1, and shares no code with the checker.
type exhaustive struct {
	txns  []Transaction
	level Level
	sets  map[string]bool
}

type contents map[string][]string

func hasLevel(txns []Transaction, level Level) bool {
	e := exhaustive{txns, level, map[string]bool{}}
	for _, t := range txns {
		for _, op := range t.Ops {
			e.sets[op.Key] = e.sets[op.Key] || op.Kind == Add
		}
	}
	return e.extend(nil, []contents{{}})
}

// extend reports whether an order can be completed. states[i] is the state after i commits.
func (e exhaustive) extend(order []int, states []contents) bool {
	complete := true
	for i, t := range e.txns {
		if slices.Contains(order, i) || t.Outcome == store.Failed {
			continue
		}
		complete = complete && t.Outcome != store.OK
		if e.mayCommit(t, order, states) && e.extend(append(order, i), append(states, apply(states[len(order)], t.Ops))) {
			return true
		}
	}
	return complete
}

func apply(c contents, ops []Operation) contents {
	c = maps.Clone(c)
	for _, op := range ops {
		if op.Kind == Write {
			c[op.Key] = nil
		}
		if op.Kind != Read {
			c[op.Key] = append(slices.Clip(c[op.Key]), op.Value)
		}
	}
	return c
}

func (e exhaustive) mayCommit(t Transaction, order []int, states []contents) bool {
	oldest := 0 // state that t may read
	for i, other := range e.txns {
		at := slices.Index(order, i)
		inSession := e.level > StrictSerializable && t.Session != "" && t.Session == other.Session
		precedes := other.Outcome == store.OK && other.End < t.Begin && (inSession || e.level == StrictSerializable)
		if precedes && at < 0 {
			return false
		}
		snapshots := e.level == SnapshotIsolation || e.level == StrongSessionSnapshotIsolation
		if precedes || e.level != ReadCommitted && (!snapshots || conflict(t, other)) {
			oldest = max(oldest, at+1)
		}
	}
	if t.Outcome != store.OK {
		return true
	}
	common := slices.Clone(states[oldest:])
	for n, op := range t.Ops {
		if op.Kind != Read {
			continue
		}
		if e.level == ReadCommitted {
			common = slices.Clone(states)
			if slices.ContainsFunc(t.Ops[:n], func(o Operation) bool { return o.Kind == Append && o.Key == op.Key }) {
				common = common[len(order):] // the read shows the version that t commits
			}
		}
		common = slices.DeleteFunc(common, func(c contents) bool {
			got := apply(c, t.Ops[:n])[op.Key]
			if e.sets[op.Key] {
				return !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(op.Seen)))
			}
			return !slices.Equal(got, op.Seen)
		})
		if len(common) == 0 {
			return false
		}
	}
	return true
}

func conflict(a, b Transaction) bool {
	return slices.ContainsFunc(a.Ops, func(x Operation) bool {
		return slices.ContainsFunc(b.Ops, func(y Operation) bool { return x.Kind != Read && y.Kind != Read && x.Key == y.Key })
	})
}

// smallHistory returns up to six transactions of a random database, often with some damage.
func smallHistory(rng *rand.Rand, kinds []Kind) []Transaction {
	w := workload{
		level: ReadCommitted + Level(rng.IntN(3)), kinds: kinds, clients: 1 + rng.IntN(4), keys: max(len(kinds), 1+rng.IntN(3)),
		maxOps: 2 + rng.IntN(4), stale: rng.IntN(3), unknown: 0.1,
	}
	txns := w.simulate(rng, 3+rng.IntN(4))
	for range rng.IntN(4) {
		damage(rng, txns)
	}
	if rng.IntN(4) == 0 {
		txns = withoutRealTime(txns)
	}
	rng.Shuffle(len(txns), func(i, j int) { txns[i], txns[j] = txns[j], txns[i] })
	return txns
}

// damage changes the outcome, the session, the time or a result of one transaction.
func damage(rng *rand.Rand, txns []Transaction) {
	t := &txns[rng.IntN(len(txns))]
	op := &t.Ops[rng.IntN(len(t.Ops))]
	values := []string{"unwritten"}
	for _, other := range txns {
		for _, o := range other.Ops {
			if o.Kind != Read && o.Key == op.Key {
				values = append(values, o.Value)
			}
		}
	}
	value, seen := values[rng.IntN(len(values))], slices.Clone(op.Seen)
	switch how := rng.IntN(9); {
	case how == 0:
		t.Outcome = []store.Outcome{store.OK, store.Failed, store.Unclear}[rng.IntN(3)]
	case how == 1:
		t.Session = []string{"", "0"}[rng.IntN(2)]
	case how == 2:
		t.Begin = txns[rng.IntN(len(txns))].End
		t.End = t.Begin + rng.Int64N(3)
	case op.Kind != Read:
	case how == 3:
		op.Seen = slices.Insert(seen, rng.IntN(len(seen)+1), value)
	case how == 4:
		rng.Shuffle(len(seen), func(i, j int) { seen[i], seen[j] = seen[j], seen[i] })
		op.Seen = seen
	case how == 5:
		op.Seen = seen[:rng.IntN(len(seen)+1)]
	case how == 6:
		op.Seen = seen[rng.IntN(len(seen)+1):]
	default:
		op.Seen = []string{value}
	}
}

// tangledHistory returns n transactions on registers that each read some keys of others and write the rest.
// Few of their anomalies can be found without a search.
func tangledHistory(rng *rand.Rand, n int) []Transaction {
	txns, writers := make([]Transaction, n), map[string][]string{}
	for i := range txns {
		t := Transaction{ID: int64(i), Begin: int64(i), End: int64(i + rng.IntN(n)), Outcome: store.OK, Session: fmt.Sprint(rng.IntN(n))}
		for _, k := range []string{"w", "x", "y", "z"} {
			if before := writers[k]; len(before) > 0 && rng.IntN(5) < 2 {
				t.Ops = append(t.Ops, Operation{Key: k, Seen: []string{before[rng.IntN(len(before))]}})
			} else if rng.IntN(2) == 0 {
				t.Ops, writers[k] = append(t.Ops, Operation{Kind: Write, Key: k, Value: fmt.Sprint(i)}), append(before, fmt.Sprint(i))
			}
		}
		txns[i] = t
	}
	rng.Shuffle(n, func(i, j int) { txns[i], txns[j] = txns[j], txns[i] })
	return txns
}

func TestVerdictsAgreeWithAllOrders(t *testing.T) {
	linktest.Large(t)
	histories := 200 // for each level and kind of history
	if linktest.IsLong() {
		histories = 4000
	}
	for name, generate := range map[string]func(*rand.Rand) []Transaction{
		"lists":     func(rng *rand.Rand) []Transaction { return smallHistory(rng, []Kind{Append}) },
		"registers": func(rng *rand.Rand) []Transaction { return smallHistory(rng, []Kind{Write}) },
		"sets":      func(rng *rand.Rand) []Transaction { return smallHistory(rng, []Kind{Add}) },
		"mixed":     func(rng *rand.Rand) []Transaction { return smallHistory(rng, []Kind{Append, Write, Add}) },
		"tangled":   func(rng *rand.Rand) []Transaction { return tangledHistory(rng, 6) },
	} {
		t.Run(name, func(t *testing.T) {
			for level := ReadCommitted; level <= StrongSessionSerializable; level++ {
				passed, searched := 0, 0
				for seed := range uint64(histories) {
					switch a := compareWithAllOrders(t, generate(rand.New(rand.NewPCG(seed, 0))), level); {
					case a == nil:
						passed++
					case a.Name == "no order of writes":
						searched++
					}
				}
				t.Logf("%v: %d pass, %d fail, %d of them by search", level, passed, histories-passed, searched)
				if min(passed, histories-passed) < histories/10 && (name != "tangled" || level != ReadCommitted) {
					t.Errorf("%v: %d of %d histories pass, so one verdict is too rare", level, passed, histories)
				}
			}
		})
	}
}

// compareWithAllOrders returns the anomaly of a history, and ends the test unless the verdict is right.
func compareWithAllOrders(t *testing.T, txns []Transaction, level Level) *Anomaly {
	t.Helper()
	res, err := Check(txns, level)
	if holds := hasLevel(txns, level); err != nil || holds != (res.Anomaly == nil) {
		t.Fatalf("%v holds: %t, but the result is %+v, %v for\n%s", level, holds, res.Anomaly, err, format(txns))
	}
	if a := res.Anomaly; a != nil && (len(a.Transactions) == 0 || a.Level != level && hasLevel(txns, a.Level)) {
		t.Fatalf("%v: %+v is not an anomaly of\n%s", level, a, format(txns))
	}
	return res.Anomaly
}

func format(txns []Transaction) string {
	var b strings.Builder
	for _, t := range txns {
		fmt.Fprintf(&b, "%+v\n", t)
	}
	return b.String()
}
