package epoch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// maxCopies limits the operations that timelines add to a history. Their number grows with the square of the
// restores.
const maxCopies = 1 << 20

// Timelines returns the history with a keyspace for each timeline. That of the last epoch keeps the name of
// the keyspace. If there can be no timelines, it returns the reason.
func (x *Index) Timelines() (*history.History, *verdict.Violation) {
	switch {
	case len(x.h.Restores) == 0:
		return x.h, nil
	case x.unfit != nil:
		return nil, x.unfit
	case x.reused != nil:
		return nil, verdict.Violationf(nil, "revisions were used again, so they do not tell what the restores have kept")
	}
	h := *x.h
	h.Ops, h.Replicas = make([]history.Op, 0, len(x.h.Ops)), slices.Clone(x.h.Replicas)
	for i := range x.h.Ops {
		op := &x.h.Ops[i]
		if k := x.keyspaces[op.Keyspace]; k == nil || op.Forbidden {
			h.Ops = append(h.Ops, *op)
		} else {
			h.Ops = k.appendCopies(h.Ops, op)
		}
		if len(h.Ops)-i > maxCopies {
			return nil, verdict.Violationf(nil, "%d restores are too many for a history of this length; record a shorter one", len(h.Restores))
		}
	}
	for i := range h.Replicas {
		if k := x.keyspaces[h.Replicas[i].Keyspace]; k != nil {
			k.moveDump(&h.Replicas[i])
		}
	}
	return &h, nil
}

// moveDump renames a dump to the timeline in which it was taken.
func (k *keyspace) moveDump(rep *history.Replica) {
	rep.Keyspace, rep.Keys = k.name(k.epochAt(rep.Seq)), slices.Clone(rep.Keys)
	for i := range rep.Keys {
		rep.Keys[i].Keyspace = rep.Keyspace
	}
}

// name returns the name of the timeline of an epoch.
func (k *keyspace) name(epoch int) string {
	if epoch == len(k.restores) {
		return k.restores[0].Keyspace
	}
	return fmt.Sprintf("%s@%d", k.restores[0].Keyspace, epoch)
}

// InNoTimeline reports whether Timelines leaves out an operation, because it has found a value that more than
// one epoch may have served.
func (x *Index) InNoTimeline(op *history.Op) bool {
	k := x.keyspaces[op.Keyspace]
	if k == nil || x.unfit != nil || op.Forbidden || !namesKeyRevision(op) {
		return false
	}
	_, placed := k.place(op)
	return !placed
}

// place returns the revision of its group that an operation shows to have been reached, in the epoch that
// answered it. ok is false if it has no revision, or if that epoch is not known.
func (k *keyspace) place(op *history.Op) (rev uint64, ok bool) {
	rev, ok = revisionOf(op)
	if !ok || !namesKeyRevision(op) {
		return rev, ok
	}
	g := k.groupOf(op)
	first, last := k.epochsDuring(op)
	if first > 0 {
		rev = max(rev, g[first-1].next)
	}
	return rev, g.epochOf(rev) == last
}

// appendCopies appends a copy of an operation for each timeline that it is part of.
func (k *keyspace) appendCopies(ops []history.Op, op *history.Op) []history.Op {
	if op.Kind == history.Hold {
		return ops
	}
	for epoch := range len(k.restores) + 1 {
		if c, ok := k.copyFor(epoch, op); ok {
			c.Keyspace, c.Group = k.name(epoch), shardOf(c.Group)
			ops = append(ops, c)
		}
	}
	return ops
}

// copyFor returns an operation as the timeline of an epoch has it. ok is false if it is no part of that.
func (k *keyspace) copyFor(epoch int, op *history.Op) (c history.Op, ok bool) {
	c = *op
	g, called := k.groupOf(op), k.epochAt(op.Begin)
	rev, placed := k.place(op)
	if placed && g.epochOf(rev) != epoch {
		c.Role, c.Term = "", 0 // terms may be used again in a later epoch
	}
	switch {
	case op.Kind == history.Watch:
		c.Changes = slices.DeleteFunc(slices.Clone(op.Changes), func(ch history.Change) bool { return !g.keeps(epoch, ch.Revision) })
		return c, len(c.Changes) > 0
	case called < epoch && k.mayRemain(op, called) && !(op.OK() && placed && g.keeps(epoch, rev)):
		c.Answer, c.End = history.Answer{Outcome: store.Unclear, Lease: op.Answer.Lease}, history.Open
		return c, true
	case placed:
		return c, g.keeps(epoch, rev)
	case namesKeyRevision(op):
		c.Found, c.Revision, c.Code, c.Server = nil, nil, "", history.Server{} // a refused cas still has not written
		return c, op.Write() && called <= epoch
	}
	// A write without outcome may take effect in any later epoch, and one that failed in none.
	c.Role, c.Term = "", 0
	return c, called == epoch || called < epoch && op.Write() && !op.OK()
}

// mayRemain reports whether the recovery that ends an epoch may have applied a write, whatever its answer was.
// One attempt may be in the log of the surviving node, while a lost majority has answered another.
func (k *keyspace) mayRemain(op *history.Op, epoch int) bool {
	copied := k.restores[epoch].Copied
	return op.Write() && op.Begin <= copied && (!op.Failed() || op.End > copied)
}

// TimelineOf returns the name of the last timeline of a keyspace that has as many of the operations as any
// other. h is a result of Timelines.
func (x *Index) TimelineOf(h *history.History, keyspace string, ids []int64) string {
	k := x.keyspaces[keyspace]
	if k == nil {
		return keyspace
	}
	count := map[string]int{}
	for i := range h.Ops {
		if slices.Contains(ids, h.Ops[i].ID) {
			count[h.Ops[i].Keyspace]++
		}
	}
	var names []string
	for epoch := len(k.restores); epoch >= 0; epoch-- {
		names = append(names, k.name(epoch))
	}
	return slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(count[a], count[b]) })
}
