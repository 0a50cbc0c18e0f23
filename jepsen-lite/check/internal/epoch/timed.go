package epoch

import (
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// This file makes the timelines of cp keyspaces whose answers have no revisions, as those of the Redis protocol.
// The order of the lines then assigns an operation to an epoch, and says whether a save has it.

// findTimed marks the keyspaces that have no revisions, if their restores say when their states were saved.
func (x *Index) findTimed() {
	for _, k := range x.keyspaces {
		k.timed = !k.ap
	}
	for op, k := range x.ops {
		if _, numbered := revisionOf(op); numbered {
			k.timed = false
		}
	}
	for k, g := range x.groups {
		k.timed = k.timed && !slices.ContainsFunc(g, func(c cut) bool {
			_, known := g.savedIn(c)
			beginsEmpty := c.Estimated && c.Kept == 0
			return !known && !beginsEmpty
		})
	}
}

// savedIn returns the epoch in which the state of a cut was saved. ok is false if there was no save, or if it
// overlaps with a restore.
func (g group) savedIn(c cut) (epoch int, ok bool) {
	if c.Saved == nil || c.Saved.Since > c.Since {
		return 0, false
	}
	epoch = g.epochAt(c.Saved.Since + 1)
	return epoch, epoch == g.lastBegun(c.Saved.Until)
}

// timedCopyFor is copyFor for an operation that was answered without a revision. If the operation may or may not
// be part of the timeline, a read is left out, and a write has no outcome.
func (g group) timedCopyFor(epoch int, op *history.Op) (c history.Op, ok bool) {
	first, last := g.epochAt(op.Begin), g.lastBegun(op.End)
	certain := first == last
	for epoch > last {
		from, saved := g.savedIn(g[epoch-1])
		if !saved || op.Begin > g[epoch-1].Saved.Until {
			return c, false
		}
		certain, epoch = certain && op.End <= g[epoch-1].Saved.Since, from
	}
	switch {
	case epoch < first:
		return c, false
	case certain:
		return *op, true
	}
	return withoutOutcome(*op), op.Write() && op.OK()
}
