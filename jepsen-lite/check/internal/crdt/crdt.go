// Package crdt checks the counters, sets and maps of ap keyspaces. For each observed state, it decides
// of every increment, add and put whether it may, must or must not be included.
package crdt

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// typedOps has the operations on one counter, set or map, or on one member or field of it.
type typedOps record.TypedOps

// observation is the source of an observed state: the answer of op or, if op is nil, a dump after
// the heal, which has all acknowledged writes.
type observation struct {
	op  *history.Op
	end int64
}

func afterHeal(rep history.Replica) observation { return observation{end: rep.Seq} }

// includes reports whether w had certainly been applied at the observed replica.
func (m observation) includes(w *history.Op) bool {
	if !w.OK() {
		return false
	}
	if m.op == nil || w == m.op {
		return true
	}
	if w.End > m.op.Begin {
		return false
	}
	if m.op.Kind == history.Get && record.Level(m.op) == "quorum" && w.W == "majority" {
		return true
	}
	return appliedBefore(w, m.op)
}

// appliedBefore reports whether w, which had ended before op began, was certainly applied where op
// was served: all replicas held it, the same node accepted it, or both belong to the same session.
func appliedBefore(w, op *history.Op) bool {
	if w.W == "all" || w.ServedBy != "" && w.ServedBy == op.ServedBy {
		return true
	}
	return w.Session != "" && w.Session == op.Session && (op.Write() || record.OwnWrites(op))
}

// presence has the possible states of an effect at a replica: it may be there, or absent, or
// either.
type presence struct{ there, absent bool }

// presenceOf returns the possible states of one effect. A removal removes what its replica had
// applied. These may be all effects that were called before the removal ended, and are certainly
// those that had reached it. Concurrent effects stay.
func (t *typedOps) presenceOf(w *history.Op, m observation, of func(removal *history.Op) bool) presence {
	if w.Begin > m.end {
		return presence{absent: true}
	}
	f := presence{there: true, absent: !m.includes(w)}
	for _, d := range t.Removals {
		if d.Begin > m.end || w.Begin > record.EffectEnd(d) || !of(d) || m.op != nil && w == m.op {
			continue
		}
		f.absent = true
		if w.OK() && w.End < d.Begin && appliedBefore(w, d) && m.includes(d) {
			return presence{absent: true}
		}
	}
	return f
}

// typedChecker checks the states of one counter, set or map: the answers of operations, and what
// replicas hold after the heal. The dump is nil if the replica has no entry for the key.
type typedChecker struct {
	answer func(*history.Op) *verdict.Violation
	dump   func(history.Replica, *history.Dump) *verdict.Violation
}

// checkTyped checks all keys of a conflict policy until a state is wrong. claim is the sentence for
// a pass.
func checkTyped(r *record.Record, policy, claim string, checkerOf func(record.Ref, *typedOps) typedChecker) verdict.Result {
	var c verdict.Compared
	keys, states := r.KeysOfPolicy(policy), 0
	for _, k := range keys {
		t := (*typedOps)(r.Typed[k])
		check := checkerOf(k, t)
		for _, op := range t.Reads {
			states++
			if v := check.answer(op); v != nil {
				return v.Result("answers").With(c)
			}
		}
		replicas, v := checkDumps(r, k, checkerOf)
		if v != nil {
			return v.Result("dumps").With(c)
		}
		states += replicas
		compareTyped(r, &c, t)
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "answers and dumps", Sentence: fmt.Sprintf("%s (%s of %s)", claim, show.Count(states, "state"), show.Count(len(keys), policy))}
}

// checkDumps checks the key on each replica that must hold it, by the operations up to the dumps.
// It returns the number of these replicas.
func checkDumps(r *record.Record, k record.Ref, checkerOf func(record.Ref, *typedOps) typedChecker) (int, *verdict.Violation) {
	groups, unfit := r.Groups()
	if unfit != nil {
		return 0, unfit
	}
	t := (*typedOps)(r.AtDumps().Typed[k])
	if t == nil {
		t = new(typedOps)
	}
	check, replicas := checkerOf(k, t), record.ReplicasOf(groups, k)
	for _, rep := range replicas {
		if v := check.dump(rep.Replica, rep.Entries[k.Key]); v != nil {
			return 0, v
		}
	}
	return len(replicas), nil
}

// compareTyped adds the operations on a key to the statistics of the checker.
func compareTyped(r *record.Record, c *verdict.Compared, t *typedOps) {
	c.Ops += len(t.Effects) + len(t.Removals) + len(t.Reads)
	for _, op := range slices.Concat(t.Effects, t.Reads) {
		r.CountInFault(c, op.Begin)
	}
}

// lastOps returns the last few operations on the key before the observed state, in call order.
func (t *typedOps) lastOps(m observation) []*history.Op {
	const most = 6
	ops := slices.Concat(t.Removals, t.Effects)
	slices.SortFunc(ops, func(a, b *history.Op) int { return cmp.Compare(b.Begin, a.Begin) })
	ops = slices.DeleteFunc(ops, func(op *history.Op) bool { return op.Begin > m.end || op == m.op })
	ops = ops[:min(most, len(ops))]
	if m.op != nil {
		ops = append(ops, m.op)
	}
	slices.SortFunc(ops, func(a, b *history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	return ops
}

// Counters checks ap counters: the values that operations returned, and those that replicas hold
// after the heal. Each must lie between the smallest and the largest sum that the increments allow.
// Acknowledged increments count once, and those without outcome at most once. An increment that a
// delete may have seen may be missing. An increment that a delete has certainly seen must be
// missing.
func Counters(r *record.Record) verdict.Result {
	return checkTyped(r, "counter", "every value matched the counter's increments and deletes", func(k record.Ref, t *typedOps) typedChecker {
		return typedChecker{
			answer: func(op *history.Op) *verdict.Violation {
				return t.checkSum(k, observation{op, op.End}, sumSeen(op), "returned "+showSum(sumSeen(op)))
			},
			dump: func(rep history.Replica, d *history.Dump) *verdict.Violation {
				sum := new(big.Int)
				if d != nil && d.Value != nil {
					if _, ok := sum.SetString(*d.Value, 10); !ok {
						return verdict.Violationf(nil, "after the heal %s holds %s for the counter %s, which is not a number", show.Text(rep.Node), show.Text(*d.Value), k)
					}
				}
				return t.checkSum(k, afterHeal(rep), sum, fmt.Sprintf("after the heal %s holds %s", show.Text(rep.Node), sum))
			},
		}
	})
}

// sumSeen returns the sum that an operation returned, or nil if it was not a number.
func sumSeen(op *history.Op) *big.Int {
	text := op.Answer.Value
	if op.Kind == history.Get {
		values, _ := op.Seen()
		if len(values) == 0 {
			return new(big.Int) // an absent counter is 0
		}
		text = values[0]
	}
	sum, ok := new(big.Int).SetString(text, 10)
	if !ok {
		return nil
	}
	return sum
}

func showSum(sum *big.Int) string {
	if sum == nil {
		return "a value that is not a number"
	}
	return sum.String()
}

// checkSum checks one observed value of a counter.
func (t *typedOps) checkSum(k record.Ref, m observation, sum *big.Int, saw string) *verdict.Violation {
	least, most := new(big.Int), new(big.Int)
	for _, w := range t.Effects {
		f, delta := t.presenceOf(w, m, func(*history.Op) bool { return true }), big.NewInt(w.Delta)
		if f.there && (!f.absent || w.Delta < 0) {
			least.Add(least, delta)
		}
		if f.there && (!f.absent || w.Delta > 0) {
			most.Add(most, delta)
		}
	}
	if sum != nil && least.Cmp(sum) <= 0 && sum.Cmp(most) <= 0 {
		return nil
	}
	who := saw
	if m.op != nil {
		who = fmt.Sprintf("%s of %s at %s %s", m.op.Kind, k, show.Time(m.op.Start), saw)
	}
	return verdict.Violationf(t.lastOps(m), "%s for the counter %s; its increments and deletes allow only %s to %s", who, k, least, most)
}
