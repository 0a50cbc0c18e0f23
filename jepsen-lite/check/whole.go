package check

import (
	"cmp"
	"math"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// proveOrder proves that a keyspace is linearizable, including operations on several keys, by
// constructing the order of each of its groups.
func (r *record) proveOrder(keyspace string) orderProof {
	all := orderProof{proved: true}
	for _, l := range r.ledgersOf(keyspace) {
		proof := l.proveOrder()
		if proof.wrong != nil {
			return proof
		}
		all.proved = all.proved && proof.proved
	}
	return all
}

// proveOrder constructs the order of a group from its revisions. Each write is placed at its
// revision, and each view at the revision that it names. A read of one key is placed between the
// write that it returned and the next write of the key, as early as the operations that had ended
// before it allow. Then no operation may come before one that had ended when it was called. An
// order that passes these checks is a proof, even though the revisions come from the server. O(n
// log n).
func (l *ledger) proveOrder() orderProof {
	if v := l.checkVersions(); v != nil {
		return orderProof{wrong: v}
	}
	places, enough := l.placements(strong)
	if v := cmp.Or(l.checkReads(places), l.checkOpenWrites()); v != nil {
		return orderProof{wrong: v}
	}
	everybody := func(*history.Op) any { return nil }
	if over, late := firstLate(places, everybody); late != nil {
		return orderProof{wrong: violationf([]*history.Op{over.op, late.op}, "%s at %s is at revision %d, but %s at %s, which had ended before, is at revision %d",
			late.op.Kind, atKey(late.op), late.lo, over.op.Kind, atKey(over.op), over.at)}
	}
	return orderProof{proved: enough}
}

// checkReads checks what each operation has read against the versions at its revision.
func (l *ledger) checkReads(places []placement) *violation {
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
	lo, hi uint64 // from lo up to, but not including, hi; for a write, hi is 0
	at     uint64 // the chosen revision
	end    int64
}

// placements returns the ranges of all selected operations. enough is false if the revision of one
// of them is not known.
func (l *ledger) placements(judged func(*history.Op) bool) (places []placement, enough bool) {
	enough = true
	for _, op := range l.r.ops {
		if op.Keyspace != l.keyspace || !judged(op) || l.r.opaque(key(op)) || !l.belongs(op) && op.Group != "" {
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
func (l *ledger) placementOf(op *history.Op) (p placement, ok bool) {
	p = placement{op: op, end: op.End, lo: revision(op)}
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
		return exactly()
	case answered && p.lo == 0:
		return placement{op: op}, true // without a revision, nothing ties the value to a version
	case answered:
		p.hi = math.MaxUint64
		if next, ok := l.next(op.Key, p.lo); ok {
			p.hi = next.rev
		}
		return p, true
	case op.Kind == history.Scan && op.OK():
		return exactly()
	case op.Kind == history.Txn && op.OK():
		if l.writers[p.lo] != op {
			return exactly()
		}
		return p, true
	case op.Write() && op.OK() && l.writers[p.lo] == op:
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
func (l *ledger) placeOpenWrite(op *history.Op) (placement, bool) {
	var at uint64
	for key, ops := range l.open {
		if !slices.Contains(ops, op) {
			continue
		}
		for _, v := range l.keys[key] {
			if v.by == nil && !v.gone && op.Kind != history.Incr && explains(op, key, v) {
				at = max(at, v.rev)
			}
		}
	}
	return placement{op: op, lo: at, end: history.Open}, at != 0
}

// firstLate places each operation as early as possible after those that had ended before it began.
// If that is too late for an operation, it returns this operation as late, and the earlier one that
// causes it as over. Only operations of the same group are ordered in this way.
func firstLate(places []placement, group func(*history.Op) any) (over, late *placement) {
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
		in := group(e.op)
		over := cmp.Or(last[in], none)
		if e.end {
			if e.at >= over.at {
				last[in] = e.placement
			}
			continue
		}
		e.at = max(e.lo, over.at)
		if e.hi != 0 && e.at >= e.hi || e.hi == 0 && over.at >= e.lo {
			return over, e.placement
		}
	}
	return nil, nil
}

func atKey(op *history.Op) string {
	if op.Key == "" {
		return at(op.Start)
	}
	return at(op.Start) + " of " + show(op.Key)
}

// checkRead checks what an operation has read, and its conditions, against the versions at its
// revision.
func (l *ledger) checkRead(op *history.Op) *violation {
	switch op.Kind {
	case history.Scan:
		return l.checkScan(op)
	case history.Txn:
		return l.checkTxn(op)
	case history.CAS:
		if v := l.checkCAS(op); v != nil {
			return v
		}
	}
	if seen, answered := op.Seen(); answered && len(seen) == 0 && op.Revision != nil {
		v, ok := l.at(op.Key, revision(op))
		if ok && !v.gone {
			return violationf([]*history.Op{v.op(), op}, "%s at %s found nothing at revision %d of %s, but %s was there (revision %d)",
				op.Kind, at(op.Start), revision(op), key(op), v.describe(), v.rev)
		}
	}
	return nil
}

// checkScan compares a scan with the state at its revision.
func (l *ledger) checkScan(op *history.Op) *violation {
	rev := revision(op)
	for _, page := range op.Pages {
		if page != rev {
			return violationf([]*history.Op{op}, "the scan at %s has a page of revision %d and one of %d", at(op.Start), rev, page)
		}
	}
	items := map[string]history.Item{}
	for i, item := range op.Items {
		items[item.Key] = item
		v, ok := l.at(item.Key, rev)
		switch {
		case i > 0 && item.Key <= op.Items[i-1].Key:
			return violationf([]*history.Op{op}, "the scan at %s shows %s after %s", at(op.Start), show(item.Key), show(op.Items[i-1].Key))
		case item.Revision > rev:
			return violationf([]*history.Op{op}, "the scan at %s is of revision %d and shows revision %d of %s", at(op.Start), rev, item.Revision, show(item.Key))
		case !inScan(op, item.Key):
			return violationf([]*history.Op{op}, "the scan of %s at %s shows %s", show(op.Prefix), at(op.Start), show(item.Key))
		case ok && item.Revision != 0 && v.rev != item.Revision:
			return violationf([]*history.Op{v.op(), op}, "the scan at %s is of revision %d and shows %s for %s (revision %d), but revision %d (%s) was there",
				at(op.Start), rev, show(item.Value), show(item.Key), item.Revision, v.rev, v.describe())
		}
	}
	for _, key := range l.order {
		v, ok := l.at(key, rev)
		if _, shown := items[key]; shown || !ok || v.gone || !inScan(op, key) {
			continue
		}
		return violationf([]*history.Op{v.op(), op}, "the scan at %s is of revision %d and does not show %s, which held %s (revision %d)",
			at(op.Start), rev, show(key), v.describe(), v.rev)
	}
	return nil
}
