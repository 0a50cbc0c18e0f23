package causal

import (
	"fmt"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// lacks reports whether the result of read r proves that r lacks write w: r returned neither w nor
// anything that can have replaced w.
//
// On a register (cp, and lww on ap), any write that does not come before w can have replaced it. So
// r lacks w if it returned a write that comes before w. On cp, revisions also order concurrent
// writes.
//
// On siblings, a write replaces only what its context covered. So r lacks w unless it returned w,
// or a write that covered w, directly or through others. A value whose TTL may have ended still
// replaces what it superseded, and need not be returned itself.
//
// lacks returns false if r need not show w, because w may be lost.
func (o *order) lacks(w, r int) bool { return o.isMissing(w, r) && !o.mayBeForgotten(w, r) }

// mayBeForgotten reports whether the dependency of r on w may have been dropped. A group drops its dependencies on the
// lost writes of other groups, and a session drops the writes that it gives up. Within one group nothing is dropped,
// because a replica holds the causes of all its writes.
func (o *order) mayBeForgotten(w, r int) bool {
	write, read := o.nodes[w].op, o.nodes[r].op
	if !write.Volatile || !o.before(w, r) {
		return false
	}
	crashed := crashBetween(o.r.History, write, read)
	inGroup := func(g history.GivenUp) bool { // in a timeline, a write names only its shard
		return write.Group == "" || strings.HasSuffix("/"+g.Group, "/"+write.Group)
	}
	givenUp := slices.ContainsFunc(o.giveUps, func(op *history.Op) bool {
		return write.Begin < op.End && op.Begin < read.End && slices.ContainsFunc(op.GaveUp, inGroup)
	})
	return (givenUp || crashed && !o.existsAfter(w, read.End)) && !o.beforeInGroup(w, r)
}

// crashBetween reports whether a fault may have lost volatile writes between two operations.
func crashBetween(h *history.History, first, last *history.Op) bool {
	return slices.ContainsFunc(h.Faults, func(f history.Window) bool {
		return first.Begin < f.End && f.Begin < last.End && record.MayLoseWrites(f)
	})
}

// existsAfter reports whether a dump or a read shows the value of w after seq, which proves that w was not lost.
// Reads during a fault do not count, because a node that was removed as dead may still serve them.
func (o *order) existsAfter(w int, seq int64) bool {
	write := o.nodes[w].op
	for rep, values := range record.Holders(o.r.History.Replicas, record.KeyOf(write)) {
		if rep.Since >= seq && slices.Contains(values, write.Call.Value) {
			return true
		}
	}
	return slices.ContainsFunc(o.nodes[w].keyOps.reads, func(i int) bool {
		n := &o.nodes[i]
		return n.op.Begin > seq && slices.Contains(n.seen, write.Call.Value) && !o.r.History.InFault(n.op.Begin)
	})
}

// beforeInGroup reports whether w is in the causal past of r even without the reads of other groups.
func (o *order) beforeInGroup(w, r int) bool {
	read, visited := &o.nodes[r], map[int]bool{}
	for queue := []int{r}; len(queue) > 0; queue = queue[1:] {
		n := &o.nodes[queue[0]]
		inGroup := n.keyOps == read.keyOps || record.GroupOf(n.op) == record.GroupOf(read.op)
		for _, p := range n.preds {
			inSession := n.op.Session != "" && n.op.Session == o.nodes[p].op.Session
			switch {
			case visited[p] || !inGroup && !inSession:
			case p == w:
				return true
			case o.before(w, p):
				visited[p], queue = true, append(queue, p)
			}
		}
	}
	return false
}

// isMissing is lacks for a store that loses no writes.
func (o *order) isMissing(w, r int) bool {
	n := &o.nodes[r]
	if w != r && w != n.readFrom && 0 < n.rev && n.rev < o.nodes[w].rev {
		return true
	}
	register := !n.siblings && len(n.seen) > 0 // one value, which usually decides at once
	if w == r || register && (n.readFrom < 0 || n.readFrom == w || !o.before(n.readFrom, w)) {
		return false
	}
	gone := o.nodes[w].delete
	switch {
	case o.nodes[w].hasTTL && o.expiry.mayHaveExpired(o.nodes[w].op, n.op):
		return false
	case n.siblings:
		return !gone && !o.returned(w, r, map[int]bool{})
	case len(n.seen) == 0:
		return !gone && !o.mayBeDeleted(w, r) && !o.supersededByExpired(w, r)
	}
	return !gone || o.removed(o.nodes[w].op, n.readFrom)
}

// mayBeDeleted reports whether a delete can have removed w before r was answered. It starts with
// the newest deletes, which are the most likely ones.
func (o *order) mayBeDeleted(w, r int) bool {
	n := &o.nodes[r]
	deletes, end := n.keyOps.deletes, o.r.Until(n.op)
	late := sort.Search(len(deletes), func(i int) bool { return deletes[i].begin >= end })
	for _, d := range slices.Backward(deletes[:late]) {
		if o.nodes[w].op.Begin < o.r.EffectUntil(d.op) && !o.deletedBefore(w, d.node) && o.mayHaveRemoved(d.op, w) {
			return true
		}
	}
	return false
}

// deletedBefore reports whether delete d is in the causal past of w, so that d cannot have removed
// w. d is -1 if the delete is not part of the causal order.
func (o *order) deletedBefore(w, d int) bool { return d >= 0 && o.before(d, w) }

// removed reports whether delete d, which comes after w, certainly removed w. Without a context, it
// removes everything that its coordinator had. With one, it removes what the context covered, and
// the writes before that.
func (o *order) removed(d *history.Op, w int) bool {
	if d.Covers == nil {
		return true
	}
	return slices.ContainsFunc(d.Covers, func(v string) bool {
		c, ok := o.writer(o.nodes[w].keyOps, v)
		return ok && (c == w || o.before(w, c))
	})
}

// mayHaveRemoved reports whether delete d can have removed w. On lww, the context of a read also
// covers values that the read did not return.
func (o *order) mayHaveRemoved(d *history.Op, w int) bool {
	losers := len(d.Covers) > 0 && !o.r.HasSiblingsPolicy(d.Keyspace) && (!o.r.RealTime() || o.nodes[w].op.Begin < d.Begin)
	return losers || o.removed(d, w)
}

// returned reports whether r returned w, or a write that covered w, directly or through others.
// asked has the visited writes, in case contexts cover each other.
func (o *order) returned(w, r int, asked map[int]bool) bool {
	value, n := o.nodes[w].op.Call.Value, &o.nodes[r]
	if slices.Contains(n.seen, value) {
		return true
	}
	if asked[w] {
		return false
	}
	asked[w] = true
	return slices.ContainsFunc(n.keyOps.coveredBy[value], func(c *history.Op) bool {
		// A prefix delete may have removed any part of what it covers.
		more := c.Prefix == "" && slices.ContainsFunc(c.Covers, func(v string) bool { return slices.Contains(n.seen, v) })
		if c.Begin > o.r.Until(n.op) || more { // then the values that r returned would be superseded, too
			return false
		}
		i, known := o.indexes[c]
		return c.Kind == history.Delete || o.expiry.mayHaveExpired(c, n.op) || known && o.returned(i, r, asked)
	})
}

// MustShow returns a function that reports whether a read must show a write because of its level,
// independent of sessions. A bounded read must show writes that were acknowledged more than the
// bound before it began. A quorum read on ap must show writes that a majority held. For all other
// reads, it returns nil.
func MustShow(op *history.Op) func(w *history.Op) bool {
	if op.Kind != history.Get || !op.OK() || record.IsTyped(op) {
		return nil
	}
	switch record.Level(op) {
	case "bounded":
		_, bound, err := store.ParseLevelBound(op.Level)
		if err != nil || bound == 0 {
			return nil // the level has no valid bound
		}
		return func(w *history.Op) bool { return w.End < op.Begin && op.Start-w.Stop > bound }
	case "quorum":
		if op.Mode == "cp" {
			return nil // on cp it is a strong read, which linearizable checks
		}
		return func(w *history.Op) bool { return w.End < op.Begin && (w.W == "majority" || w.W == "all") }
	}
	return nil
}

// Staleness checks bounded reads, by the clock of the recorder, and quorum reads of ap keyspaces. A
// read shows a write if it returned its value or one that can have replaced it: see lacks. On cp,
// the revisions decide.
func (ck *Checker) Staleness() verdict.Result {
	o, err := ck.acyclicOrder()
	if err != nil {
		return verdict.Result{Verdict: verdict.Unknown, Sentence: err.Error()}
	}
	var c verdict.Compared
	kinds := map[string]int{}
	for i := range o.nodes {
		n := &o.nodes[i]
		must := MustShow(n.op)
		if must == nil || !n.read {
			continue
		}
		if ck.r.Timeless && record.Level(n.op) == "bounded" {
			return verdict.WithoutClock
		}
		owed := 0
		for _, w := range ck.r.ByKey[record.KeyOf(n.op)] {
			if !w.Write() || !w.OK() || !must(w) {
				continue
			}
			owed++
			if o.provesMissing(w, i) {
				return missedWrite(w, n.op).Missing(w, n.op).Result("staleness").With(c)
			}
		}
		if owed == 0 {
			continue // a read that could not miss anything proves nothing
		}
		c.Ops++
		kinds[record.Level(n.op)]++
		ck.r.CountInFault(&c, n.op.Begin)
		if slices.ContainsFunc(n.seen, func(v string) bool { return record.ByOther(n.keyOps.writers[v], n.op) }) {
			c.ReadsOfOthers++
		}
	}
	return verdict.Result{
		Verdict: verdict.Pass, Stage: "staleness", Compared: c,
		Sentence: fmt.Sprintf("%d bounded and %d quorum reads returned every write that their level requires", kinds["bounded"], kinds["quorum"]),
	}
}

// provesMissing reports whether the result of read r proves that it lacks w.
func (o *order) provesMissing(w *history.Op, r int) bool {
	n := &o.nodes[r]
	if n.op.Mode == "cp" && w.Revision != nil && n.op.Revision != nil {
		return *n.op.Revision < *w.Revision
	}
	i, known := o.indexes[w]
	return known && o.lacks(i, r)
}

func missedWrite(w, r *history.Op) *verdict.Violation {
	ago := (r.Start - w.Stop).Round(time.Millisecond)
	if record.Level(r) == "quorum" {
		return verdict.Violationf([]*history.Op{w, r}, "%s (level quorum), and %s, acknowledged %v before by w=%s, was not in it", show.Read(r), show.Write(w), ago, w.W)
	}
	return verdict.Violationf([]*history.Op{w, r}, "%s (level %s), and %s, acknowledged %v before, was not in it", show.Read(r), r.Level, show.Write(w), ago)
}
