package history

import (
	"cmp"
	"fmt"
	"slices"
)

// join sorts the events, and pairs the lines of operations, faults and dumps.
func (b *builder) join() error {
	h := b.h
	slices.SortStableFunc(h.Events, func(a, b Event) int { return cmp.Compare(a.Seq, b.Seq) })
	if err := h.sortEntries(); err != nil {
		return err
	}
	dumps := dumps{h: h, open: map[replicaID]*Replica{}, last: map[replicaID]*Replica{}}
	for i, at := range h.entries {
		if h.text == nil {
			h.Events[i].Seq = at.seq
		}
		if err := b.joinEvent(at, &dumps); err != nil {
			return &LineError{Line: int(at.line), Err: err}
		}
	}
	h.Replicas = dumps.replicas()
	if h.Order == SessionOrder {
		b.nameSessions()
	}
	h.stopOpen()
	for i := 1; i < len(h.Ops); i++ {
		if h.Ops[i].Begin < h.Ops[i-1].Begin { // rare, and even comparing copies an Op
			slices.SortFunc(h.Ops, func(a, b Op) int { return cmp.Compare(a.Begin, b.Begin) })
			break
		}
	}
	return nil
}

// joinEvent adds the next event to its operation, fault or dump.
func (b *builder) joinEvent(at entry, dumps *dumps) error {
	if at.role != noRole {
		return b.h.Ops[at.index].join(at)
	}
	switch e := &b.others[at.index]; e.Type {
	case WatchAt:
		i, known := b.ops[e.OpID]
		if !known || !b.h.Ops[i].watching() {
			return fmt.Errorf("op_id %d is no watch in progress", e.OpID)
		}
		e.Change.Seq = at.seq
		b.h.Ops[i].Changes = append(b.h.Ops[i].Changes, *e.Change)
	case FaultAt:
		b.h.joinFault(at, e.Fault)
	case Restored:
		e.Restore.Seq, e.Restore.T = at.seq, at.t
		b.h.Restores = append(b.h.Restores, *e.Restore)
	case Lost:
		e.Loss.Seq = at.seq
		b.h.Losses = append(b.h.Losses, *e.Loss)
	case NetworkAt:
		e.Network.Seq, e.Network.T = at.seq, at.t
		b.h.Networks = append(b.h.Networks, *e.Network)
	case Seen:
		b.h.Sightings = append(b.h.Sightings, *e.Sighting)
	default:
		if dumps.add(at, e.Type, e.Dump); len(dumps.order) > maxReplicas {
			return tooLarge("more than %d replicas", maxReplicas)
		}
	}
	return nil
}

// join sets the beginning or the end of the operation. Both are Open until they are set.
func (o *Op) join(at entry) error {
	switch {
	case at.role == asCall && o.Begin != Open:
		return fmt.Errorf("op_id %d is invoked twice", o.ID)
	case at.role == asCall:
		o.Begin, o.Start = at.seq, at.t
	case o.Begin == Open:
		return fmt.Errorf("op_id %d completes before it is invoked", o.ID)
	case o.End != Open:
		return fmt.Errorf("op_id %d completes twice", o.ID)
	default:
		o.End, o.Stop = at.seq, at.t
	}
	return nil
}

func (o *Op) watching() bool { return o.Kind == Watch && o.Begin != Open && o.End == Open }

// stopOpen lets the operations and faults without an end last until the end of the history.
func (h *History) stopOpen() {
	end := h.Length()
	for i := range h.Ops {
		if h.Ops[i].End == Open {
			h.Ops[i].Stop = end
		}
	}
	for i := range h.Faults {
		if h.Faults[i].End == Open {
			h.Faults[i].Stop = end
		}
	}
}

// joinFault opens a window, or closes the oldest open one with the same name. It prefers a window with
// the same detail. An end without an open window is skipped.
func (h *History) joinFault(at entry, f *Fault) {
	if f.Phase == Begin {
		h.Faults = append(h.Faults, Window{Fault: f.Name, Detail: f.Detail, Begin: at.seq, End: Open, Start: at.t})
		return
	}
	var match *Window
	for i := range h.Faults {
		w := &h.Faults[i]
		if w.End == Open && w.Fault == f.Name && (match == nil || match.Detail != f.Detail && w.Detail == f.Detail) {
			match = w
		}
	}
	switch {
	case match != nil:
		match.End, match.Stop, match.Since, match.Until = at.seq, at.t, f.Since, f.Until
		match.SinceTime, match.UntilTime = f.SinceTime, f.UntilTime
	case f.Name == judgementFault:
		h.skip("recorded checker options that do not match this file", 1, int(at.line))
	default:
		h.skip("ends of faults that did not begin", 1, int(at.line))
	}
}

type replicaID struct{ node, keyspace, group string }

// dumps keeps the last complete dump of each replica, or an incomplete one if there is no other.
type dumps struct {
	h          *History
	open, last map[replicaID]*Replica
	order      []replicaID
}

func (ds *dumps) add(at entry, t Type, d *Dump) {
	id := replicaID{d.Node, d.Keyspace, d.Group}
	r := ds.open[id]
	if r == nil {
		r = &Replica{Node: d.Node, Keyspace: d.Keyspace, Group: d.Group, Seq: at.seq}
		ds.open[id] = r
	}
	if ds.last[id] == nil {
		ds.last[id], ds.order = r, append(ds.order, id)
	}
	if t == DumpKey {
		r.Keys = append(r.Keys, *d)
		return
	}
	if old := ds.last[id]; old != r {
		ds.h.skip("dumps that a later dump replaces", len(old.Keys)+1, ds.h.PositionOf(old.Seq).Line)
	}
	r.Whole, r.Vector, r.Revision, r.Since = true, d.Vector, d.Revision, cmp.Or(d.Since, r.Seq-1)
	r.ServedOnly = d.ServedOnly
	ds.last[id] = r
	delete(ds.open, id)
}

func (ds *dumps) replicas() []Replica {
	out := make([]Replica, 0, len(ds.order))
	for _, id := range ds.order {
		out = append(out, *ds.last[id])
		if r := ds.open[id]; r != nil && r != ds.last[id] {
			ds.h.skip("incomplete dumps after a complete one", len(r.Keys), ds.h.PositionOf(r.Seq).Line)
		}
	}
	return out
}
