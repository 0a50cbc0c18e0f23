package epoch

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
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
	h.Ops, h.Replicas = slices.Grow(x.restoredWrites(), len(x.h.Ops)), slices.Clone(x.h.Replicas)
	ap := newCopierAP(h.Ops)
	for i := range x.h.Ops {
		op := &x.h.Ops[i]
		switch k := x.keyspaces[op.Keyspace]; {
		case k == nil || op.Forbidden:
			h.Ops = append(h.Ops, *op)
		case k.ap:
			h.Ops = ap.appendCopies(h.Ops, k, op)
		default:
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
	h.Replicas = append(h.Replicas, x.backups()...)
	return &h, nil
}

// moveDump renames a dump to the timeline in which it was taken.
func (k *keyspace) moveDump(rep *history.Replica) {
	g, _ := k.groupOf(&history.Op{Answer: history.Answer{Server: history.Server{Group: rep.Group}}})
	rep.Keyspace, rep.Keys = k.timeline(g, g.epochAt(rep.Seq)), slices.Clone(rep.Keys)
	for i := range rep.Keys {
		rep.Keys[i].Keyspace = rep.Keyspace
	}
}

// timeline returns the name of the timeline of a group's epoch. It has the number of the restore that ends the
// epoch, so the groups that one restore sets back share a timeline.
func (k *keyspace) timeline(g group, epoch int) string {
	if epoch == len(g) {
		return k.name
	}
	return fmt.Sprintf("%s@%d", k.name, g[epoch].number)
}

// InNoTimeline reports whether Timelines leaves out a read, because more than one epoch may have served it.
func (x *Index) InNoTimeline(op *history.Op) bool {
	k := x.keyspaces[op.Keyspace]
	switch {
	case k == nil || x.unfit != nil || op.Forbidden:
		return false
	case k.ap:
		first, last := k.epochsAP(op)
		return !op.Write() && first != last
	}
	g, _ := k.groupOf(op)
	if k.timed {
		return !op.Write() && g.epochAt(op.Begin) != g.lastBegun(op.End)
	}
	_, placed := g.place(op)
	return namesKeyRevision(op) && !placed
}

// place returns the revision of its group that an operation shows to have been reached, in the epoch that
// answered it. ok is false if it has no revision, or if that epoch is not known.
func (g group) place(op *history.Op) (rev uint64, ok bool) {
	rev, ok = revisionOf(op)
	if !ok || !namesKeyRevision(op) {
		return rev, ok
	}
	first, last := g.epochsDuring(op)
	if first > 0 {
		rev = max(rev, g[first-1].Next)
	}
	return rev, g.epochOf(rev) == last
}

// appendCopies appends a copy of a cp operation for each timeline that it is part of.
func (k *keyspace) appendCopies(ops []history.Op, op *history.Op) []history.Op {
	if op.Kind == history.Hold {
		return ops
	}
	g, _ := k.groupOf(op)
	copyFor, id := g.copyFor, record.Generation(op.Group)
	if k.timed && (op.OK() || record.Conflicted(op)) {
		copyFor = g.timedCopyFor
	}
	// After a migration, a read may name a revision of another shard. Only its ID shows that it came after the backup.
	undoes := func(c cut) bool { return c.Migrates && c.Saved != nil && c.Saved.ID < id && id < c.NewID }
	for epoch := range len(g) + 1 {
		if c, ok := copyFor(epoch, op); ok && !(namesKeyRevision(op) && slices.ContainsFunc(g[:epoch], undoes)) {
			c.Keyspace, c.Group = k.timeline(g, epoch), k.groupName(c.Group)
			ops = append(ops, c)
		}
	}
	return ops
}

// copyFor returns an operation as the timeline of an epoch has it. ok is false if it is no part of that.
func (g group) copyFor(epoch int, op *history.Op) (c history.Op, ok bool) {
	c = *op
	called := g.epochAt(op.Begin)
	rev, placed := g.place(op)
	if placed && g.epochOf(rev) != epoch {
		c.Role, c.Term = "", 0 // terms may be used again in a later epoch
	}
	switch {
	case op.Kind == history.Watch:
		c.Changes = slices.DeleteFunc(slices.Clone(op.Changes), func(ch history.Change) bool { return !g.keeps(epoch, ch.Revision) })
		return c, len(c.Changes) > 0
	case g.mayRemain(op, epoch) && !(op.OK() && placed && g.keeps(epoch, rev)):
		return withoutOutcome(c), true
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

// withoutOutcome returns a write as if it had never been answered.
func withoutOutcome(op history.Op) history.Op {
	op.Answer = history.Answer{Outcome: store.Unclear, Lease: op.Answer.Lease}
	if op.Kind != history.DeletePrefix || op.Mode != "ap" { // that removes only values from before its end
		op.End = history.Open
	}
	return op
}

// mayRemain reports whether a recovery before an epoch may have applied a write, whatever its answer was.
// One attempt may be in the log of the surviving node, while a lost majority has answered another.
func (g group) mayRemain(op *history.Op, epoch int) bool {
	during := g[min(g.epochAt(op.Begin), epoch):min(g.lastBegun(op.End)+1, epoch)]
	return op.Write() && slices.ContainsFunc(during, func(c cut) bool {
		return op.Begin <= c.Copied && (!op.Failed() || op.End > c.Copied)
	})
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
	for epoch := len(k.all); epoch >= 0; epoch-- {
		names = append(names, k.timeline(k.all, epoch))
	}
	return slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(count[a], count[b]) })
}
