package audit

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Lock checks locks by their fencing tokens and not by time. Two clients may both believe that they
// hold a lock, but only one of them must be able to write. Each holder has its own fence, and later
// holders have larger ones. After a write with some fence, no write with a smaller one may succeed
// (Kleppmann, "How to do distributed locking", 2016).
func Lock(r *record.Record) verdict.Result {
	var c verdict.Compared
	holders, guarded := map[record.Ref][]*history.Op{}, map[record.Ref][]*history.Op{}
	for _, op := range r.Ops {
		switch {
		case !op.OK() || IsTimedLock(op):
		case op.Kind == history.Lock:
			holders[record.KeyOf(op)] = append(holders[record.KeyOf(op)], op)
		case op.Lock != "":
			k := record.Ref{Keyspace: op.Keyspace, Key: op.Lock}
			guarded[k] = append(guarded[k], op)
		}
	}
	writes := 0
	for _, k := range record.SortedKeys(holders) {
		c.Ops += len(holders[k])
		if v := checkFences(k, holders[k]); v != nil {
			return v.Result("fences").With(c)
		}
	}
	for _, k := range record.SortedKeys(guarded) {
		c.Ops += len(guarded[k])
		writes += len(guarded[k])
		if v := checkGuardedWrites(k, guarded[k]); v != nil {
			return v.Result("fences").With(c)
		}
	}
	if writes == 0 {
		return verdict.Result{Verdict: verdict.Invalid, Compared: c, Sentence: "no write used a fencing token, so fencing was not tested"}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "fences", Sentence: fmt.Sprintf("fencing tokens increased, and no write with a stale one succeeded (%s, %s)", show.Count(c.Ops-writes, "holder"), show.Count(writes, "write"))}
}

// checkFences checks that the fences of a lock are unique and grow from holder to holder.
func checkFences(k record.Ref, holders []*history.Op) *verdict.Violation {
	by := map[uint64]*history.Op{}
	for _, op := range holders {
		if other := by[op.Fence]; other != nil {
			return verdict.Violationf([]*history.Op{other, op}, "lock %s was given to two holders with fencing token %d", k, op.Fence)
		}
		by[op.Fence] = op
	}
	return inOrder(holders, func(op *history.Op) uint64 { return op.Fence }, func(old, op *history.Op) *verdict.Violation {
		return verdict.Violationf([]*history.Op{old, op}, "lock %s was acquired at %s with fencing token %d, but earlier, at %s, with token %d", k, show.Time(op.Start), op.Fence, show.Time(old.Stop), old.Fence)
	})
}

// checkGuardedWrites checks the writes guarded by one lock, in real-time order and in the order of
// revisions.
func checkGuardedWrites(k record.Ref, writes []*history.Op) *verdict.Violation {
	v := inOrder(writes, func(op *history.Op) uint64 { return op.Guard }, func(old, op *history.Op) *verdict.Violation {
		return verdict.Violationf([]*history.Op{old, op}, "a write with fencing token %d of %s succeeded at %s, after one with token %d at %s", op.Guard, k, show.Time(op.Start), old.Guard, show.Time(old.Stop))
	})
	if v != nil || slices.ContainsFunc(writes, func(op *history.Op) bool { return record.Revision(op) == 0 }) {
		return v
	}
	byRevision := slices.SortedFunc(slices.Values(writes), func(a, b *history.Op) int { return cmp.Compare(record.Revision(a), record.Revision(b)) })
	for i := 1; i < len(byRevision); i++ {
		if old, op := byRevision[i-1], byRevision[i]; old.Guard > op.Guard {
			return verdict.Violationf([]*history.Op{old, op}, "revision %d was written with fencing token %d of %s, and the later revision %d with token %d", record.Revision(old), old.Guard, k, record.Revision(op), op.Guard)
		}
	}
	return nil
}

// inOrder looks for an operation that began after one with a larger number had ended.
func inOrder(ops []*history.Op, number func(*history.Op) uint64, wrong func(old, op *history.Op) *verdict.Violation) *verdict.Violation {
	ended := slices.SortedFunc(slices.Values(ops), func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
	begun := slices.SortedFunc(slices.Values(ops), func(a, b *history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	var largest *history.Op
	i := 0
	for _, op := range begun {
		for ; i < len(ended) && ended[i].End < op.Begin; i++ {
			if largest == nil || number(ended[i]) > number(largest) {
				largest = ended[i]
			}
		}
		if largest != nil && number(largest) > number(op) {
			return wrong(largest, op)
		}
	}
	return nil
}
