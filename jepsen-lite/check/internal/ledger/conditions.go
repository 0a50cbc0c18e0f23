package ledger

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// conditions returns the conditions under which the operation writes.
func conditions(op *history.Op) []history.Compare {
	if op.Kind == history.CAS {
		return []history.Compare{{Key: op.Key, Target: "value", Relation: "=", Value: op.Expect}}
	}
	return op.If
}

// checkCAS checks the condition of a cas.
func (l *Ledger) checkCAS(op *history.Op) *verdict.Violation {
	if seen, refused := op.Seen(); refused && len(seen) > 0 && seen[0] == op.Expect {
		return verdict.Violationf([]*history.Op{op}, "the cas at %s of %s from %s was rejected, although the key had that value", show.Time(op.Start), record.KeyOf(op), show.Text(op.Expect))
	}
	if !op.OK() || l.writerAt(op, record.Revision(op)) != op {
		return nil
	}
	return l.checkConditions(op, record.Revision(op)-1)
}

// checkTxn checks the branch that a transaction chose, and what its gets returned.
func (l *Ledger) checkTxn(op *history.Op) *verdict.Violation {
	branch, seen, ok := op.Branch()
	if !ok {
		return nil
	}
	rev := record.Revision(op)
	if l.writerAt(op, rev) == op {
		rev--
	}
	if *op.Held {
		if v := l.checkConditions(op, rev); v != nil {
			return v
		}
	} else if !slices.ContainsFunc(op.If, func(c history.Compare) bool { holds, known := l.compare(op, c, rev); return !holds || !known }) {
		return verdict.Violationf([]*history.Op{op}, "the txn at %s (revision %d) ran its else branch, although all its comparisons were true", show.Time(op.Start), record.Revision(op))
	}
	wrote := map[string]bool{}
	for i, s := range branch {
		if s.Kind != history.Get {
			wrote[s.Key] = true
			continue
		}
		if v := l.checkGet(op, s, seen[i], rev, wrote[s.Key]); v != nil {
			return v
		}
	}
	return nil
}

func (l *Ledger) checkGet(op *history.Op, s history.Step, saw history.StepSeen, rev uint64, own bool) *verdict.Violation {
	v, there := l.at(s.Key, rev)
	there = there && !v.gone
	switch {
	case own:
		return nil // reads of the transaction's own writes are not checked
	case saw.Found && saw.Revision != v.rev, !saw.Found && there:
		return verdict.Violationf(v.before(op), "the txn at %s (revision %d) found %s for %s (revision %d), but revision %d (%s) was there",
			show.Time(op.Start), record.Revision(op), show.Text(saw.Value), show.Text(s.Key), saw.Revision, v.rev, v.describe())
	}
	return nil
}

// checkOpenWrites checks the conditions of writes without outcome whose effect was seen. Their
// conditions must have held.
func (l *Ledger) checkOpenWrites() *verdict.Violation {
	for _, key := range l.order {
		for _, v := range l.keys[key] {
			if op := l.soleWriter(key, v); op != nil {
				if wrong := l.checkConditions(op, v.rev-1); wrong != nil {
					return wrong
				}
			}
		}
	}
	return nil
}

// soleWriter returns the only write without outcome that can have left a version, or nil if there
// is none or more than one. It also returns nil if the version may come from the Else branch,
// because then it does not prove that the conditions held.
func (l *Ledger) soleWriter(key string, v version) *history.Op {
	if v.gone || v.by != nil {
		return nil
	}
	var by *history.Op
	for _, op := range l.open[key] {
		if !explains(op, key, v) {
			continue
		}
		if by != nil {
			return nil
		}
		by = op
	}
	if by == nil || slices.ContainsFunc(by.Else, func(s history.Step) bool { return s.Key == key && s.Kind != history.Get }) {
		return nil
	}
	return by
}

// checkConditions checks that the conditions of a successful operation held after the revision
// before.
func (l *Ledger) checkConditions(op *history.Op, before uint64) *verdict.Violation {
	for _, c := range conditions(op) {
		if holds, known := l.compare(op, c, before); known && !holds {
			v, _ := l.versionFound(op, c.Key, before)
			return verdict.Violationf(v.before(op), "the %s at %s succeeded at revision %d, but its condition, %s, did not hold: the key had revision %d (%s)",
				op.Kind, show.Time(op.Start), before+1, condition(c), v.rev, v.describe())
		}
	}
	return nil
}

func condition(c history.Compare) string {
	if c.Target == "value" {
		return fmt.Sprintf("value of %s %s %s", show.Text(c.Key), c.Relation, show.Text(c.Value))
	}
	return fmt.Sprintf("%s of %s %s %d", c.Target, show.Text(c.Key), c.Relation, c.Number)
}

// versionFound returns the version of a key that an operation found, after the revision before of
// the group. The revision that the operation itself reports as replaced is certain. Without one,
// known is false if an unseen write may have come in between.
func (l *Ledger) versionFound(op *history.Op, key string, before uint64) (v version, known bool) {
	v, _ = l.at(key, before)
	own, _ := l.at(key, before+1)
	if own.rev == before+1 && own.replaced != nil {
		switch says := *own.replaced; {
		case says == 0:
			return version{gone: true, rev: v.rev, by: v.by, seen: v.seen}, true
		case says > v.rev:
			return version{rev: says, unread: true}, true
		}
		return v, true
	}
	return v, !l.leased[key] && !l.mayHide(key, l.r.Until(op))
}

// compare reports whether a comparison holds after a revision. known is false if the history does
// not decide it.
func (l *Ledger) compare(op *history.Op, c history.Compare, before uint64) (holds, known bool) {
	v, known := l.versionFound(op, c.Key, before)
	there := v.rev != 0 && !v.gone
	var have int
	switch {
	case l.r.Opaque(record.Ref{Keyspace: l.keyspace, Key: c.Key}):
		return false, false
	case c.Target == "value" && there:
		have, known = cmp.Compare(v.value, c.Value), known && !v.unread
	case c.Target == "value":
		return false, known || c.Relation == "=" && l.neverHolds(op, c, v)
	case !there:
		have = cmp.Compare(0, c.Number)
	case c.Target == "changed":
		have = cmp.Compare(v.rev, c.Number)
	case c.Number == 0 && c.Target != "lease":
		have = 1
	default:
		return false, false
	}
	holds = map[string]bool{"=": have == 0, "!=": have != 0, "<": have < 0, ">": have > 0}[c.Relation]
	return holds, known || c.Relation == "=" && !holds && l.neverHolds(op, c, v)
}

// neverHolds reports whether a key cannot match an equality comparison, whatever unseen writes came
// after the version v.
func (l *Ledger) neverHolds(op *history.Op, c history.Compare, v version) bool {
	switch {
	case c.Target == "value":
		return !slices.ContainsFunc(l.open[c.Key], func(w *history.Op) bool {
			return w.Begin < l.r.Until(op) && explains(w, c.Key, version{value: c.Value})
		})
	case c.Number == 0:
		return !l.mayRemove(c.Key, l.r.Until(op))
	}
	return c.Target == "changed" && c.Number < v.rev
}
