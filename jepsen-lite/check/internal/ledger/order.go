package ledger

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// ProveOrder constructs the order of a group from its revisions. Each write is placed at its
// revision, and each view at the revision that it names. A read of one key is placed between the
// write that it returned and the next write of the key, as early as the operations that had ended
// before it allow. Then no operation may come before one that had ended when it was called. An
// order that passes these checks is a proof, even though the revisions come from the server. O(n
// log n).
func (l *Ledger) proveOrder() verdict.Proof {
	if v := l.CheckVersions(); v != nil {
		return verdict.Proof{Wrong: v}
	}
	places, enough := l.placements(record.Strong)
	if v := cmp.Or(l.checkReads(places), l.checkOpenWrites(), l.checkGenerations(places)); v != nil {
		return verdict.Proof{Wrong: v}
	}
	if over, late := l.firstLate(places, func(p *placement) any { return p.group }); late != nil {
		return verdict.Proof{Wrong: verdict.Violationf([]*history.Op{over.op, late.op}, "%s at %s is at revision %d, but %s at %s, which had completed earlier, is at revision %d",
			late.op.Kind, atKey(late.op), late.lo, over.op.Kind, atKey(over.op), over.at)}
	}
	return verdict.Proof{Proved: enough && !slices.ContainsFunc(places, func(p placement) bool { return p.unsure })}
}

// checkReads checks what each operation has read against the versions at its revision.
func (l *Ledger) checkReads(places []placement) *verdict.Violation {
	for _, p := range places {
		if v := l.checkRead(p.op); v != nil {
			return v
		}
	}
	return nil
}

// placement is an operation with the range of revisions at which it can be placed.
type placement struct {
	op     *history.Op
	group  string // see Ledger.groupOf
	lo, hi uint64 // from lo up to, but not including, hi; for a write, hi is 0
	at     uint64 // the chosen revision
	end    int64
	absent bool // it found no value and names revision 0, which fits wherever the key is absent
	unsure bool // it fits only if an unknown delete has happened
}

// placements returns the ranges of all selected operations. enough is false if the revision of one
// of them is not known.
func (l *Ledger) placements(judged func(*history.Op) bool) (places []placement, enough bool) {
	enough = true
	for _, op := range l.r.Ops {
		if op.Keyspace != l.keyspace || !judged(op) || l.r.Opaque(record.KeyOf(op)) || !l.belongs(op) && op.Group != "" {
			continue
		}
		p, ok := l.placementOf(op)
		switch {
		case ok && !l.belongs(op) && !l.sources[op]:
			enough = false
		case ok && p.lo == 0 && p.hi == 0:
			enough = false
		case ok:
			places = append(places, p)
		}
	}
	return places, enough
}

// placementOf returns the range of an operation. ok is false if it has none, because it did not
// happen or returned nothing.
func (l *Ledger) placementOf(op *history.Op) (p placement, ok bool) {
	p = placement{op: op, group: l.groupOf(op), end: op.End, lo: record.Revision(op)}
	seen, answered := op.Seen()
	exactly := func() (placement, bool) {
		if op.Revision == nil {
			return placement{op: op}, true
		}
		p.hi = p.lo + 1
		return p, true
	}
	switch {
	case answered && len(seen) == 0:
		p.absent = p.lo == 0
		return exactly()
	case answered && p.lo == 0:
		return placement{op: op}, true // without a revision, nothing ties the value to a version
	case answered:
		p.hi = math.MaxUint64
		if next, ok := l.next(op.Key, p.lo); ok {
			p.hi = next.rev
		}
		return p, true
	case record.ReadsRange(op) && op.OK():
		return exactly()
	case (op.Kind == history.Txn || op.Kind == history.DeletePrefix) && op.OK():
		if l.writerAt(op, p.lo) != op {
			return exactly()
		}
		return p, true
	case op.Write() && op.OK() && l.writerAt(op, p.lo) == op:
		return p, true
	case op.Write() && op.OK() && (op.Kind == history.Put || op.Kind == history.Delete || op.Kind == history.CAS || op.Kind == history.Incr):
		return placement{op: op}, true
	case l.sources[op]:
		return l.placeOpenWrite(op)
	}
	return p, false
}

// placeOpenWrite places a write without outcome at the revision at which its effect was seen. An
// incr is not placed, because it may be the source of any of several versions.
func (l *Ledger) placeOpenWrite(op *history.Op) (placement, bool) {
	p := placement{op: op, end: history.Open}
	for key, ops := range l.open {
		if !slices.Contains(ops, op) {
			continue
		}
		for _, v := range l.keys[key] {
			if v.by == nil && !v.gone && op.Kind != history.Incr && explains(op, key, v) && v.rev > p.lo {
				p.lo, p.group = v.rev, l.groupOf(v.seen)
			}
		}
	}
	return p, p.lo != 0
}

// firstLate places each operation as early as possible after those that had ended before it began.
// If that is too late for an operation, it returns this operation as late, and the earlier one that
// causes it as over. Only operations of the same group are ordered in this way.
func (l *Ledger) firstLate(places []placement, group func(*placement) any) (over, late *placement) {
	type edge struct {
		seq int64
		end bool
		*placement
	}
	var edges []edge
	for i := range places {
		p := &places[i]
		edges = append(edges, edge{p.op.Begin, false, p})
		if p.end != history.Open {
			edges = append(edges, edge{p.end, true, p})
		}
	}
	slices.SortFunc(edges, func(a, b edge) int { return cmp.Compare(a.seq, b.seq) })
	last := map[any]*placement{} // by group: of the operations that have ended, the one placed last
	none := new(placement)
	for _, e := range edges {
		in := group(e.placement)
		over := cmp.Or(last[in], none)
		if e.end {
			if e.at >= over.at {
				last[in] = e.placement
			}
			continue
		}
		e.at = max(e.lo, over.at)
		if e.hi != 0 && e.at >= e.hi && !(e.absent && l.moveToAbsence(e.placement)) || e.hi == 0 && over.at >= e.lo {
			return over, e.placement
		}
	}
	return nil, nil
}

// moveToAbsence moves a read to the next revision at which its key may be absent. It returns false if there is none.
func (l *Ledger) moveToAbsence(p *placement) bool {
	v, ok := l.at(p.op.Key, p.at)
	if p.unsure = ok && !v.gone && l.mayRemove(p.op.Key, history.Open); p.unsure || !ok {
		return true
	}
	for ok && !v.gone {
		v, ok = l.next(p.op.Key, v.rev)
	}
	p.at = max(p.at, v.rev)
	return ok
}

func atKey(op *history.Op) string {
	if op.Key == "" {
		return show.Time(op.Start)
	}
	return show.Time(op.Start) + " of " + show.Text(op.Key)
}

// checkRead checks what an operation has read, and its conditions, against the versions at its
// revision.
func (l *Ledger) checkRead(op *history.Op) *verdict.Violation {
	switch op.Kind {
	case history.Scan, history.Count, history.DeletePrefix:
		return l.checkScan(op)
	case history.Txn:
		return l.checkTxn(op)
	case history.CAS:
		if v := l.checkCAS(op); v != nil {
			return v
		}
	}
	if seen, answered := op.Seen(); answered && len(seen) == 0 && op.Revision != nil {
		v, ok := l.at(op.Key, record.Revision(op))
		if ok && !v.gone {
			return verdict.Violationf([]*history.Op{v.op(), op}, "%s at %s found nothing at revision %d of %s, but %s was there (revision %d)",
				op.Kind, show.Time(op.Start), record.Revision(op), record.KeyOf(op), v.describe(), v.rev)
		}
	}
	return nil
}

// ProveSessionOrder compares the order of the revisions with that of each session. If even the
// writes of the sessions are not in the order of their revisions, it returns no result, because
// then the revisions are not the order of the operations.
func (l *Ledger) ProveSessionOrder() verdict.Proof {
	session := func(p *placement) any {
		if p.op.Session == "" {
			return p.op
		}
		return p.op.Session
	}
	if l.CheckVersions() != nil {
		return verdict.Proof{}
	}
	places, enough := l.placements(record.Sequenced)
	writes := slices.DeleteFunc(slices.Clone(places), func(p placement) bool { return p.hi != 0 })
	if _, late := l.firstLate(writes, session); late != nil {
		return verdict.Proof{}
	}
	if v := l.checkReads(places); v != nil {
		return verdict.Proof{Wrong: v}
	}
	if over, late := l.firstLate(places, session); late != nil {
		return verdict.Proof{Wrong: l.olderState(over, late)}
	}
	return verdict.Proof{Proved: enough && !slices.ContainsFunc(places, func(p placement) bool { return p.unsure })}
}

// olderState returns the violation for a session that has read an older state than before.
func (l *Ledger) olderState(over, late *placement) *verdict.Violation {
	op := late.op
	ops := []*history.Op{over.op, op}
	what := fmt.Sprintf("%s at %s is at revision %d", op.Kind, atKey(op), late.lo)
	if seen, answered := op.Seen(); answered {
		what = fmt.Sprintf("%s, as of revision %d", show.Read(op), late.lo)
		if next, replaced := l.next(op.Key, late.lo); replaced && len(seen) > 0 {
			ops = append(ops, next.op())
			what = fmt.Sprintf("%s, which revision %d had replaced", show.Read(op), next.rev)
		}
	}
	return verdict.Violationf(ops, "%s, but its session (%s) had seen revision %d before", what, show.Text(op.Session), over.at)
}
