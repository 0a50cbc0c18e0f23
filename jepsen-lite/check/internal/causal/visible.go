package causal

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// lacks reports whether the result of read r by itself proves that r lacks write w: r returned neither w nor anything
// that can have replaced w. It returns false if r need not show w, because w may be lost.
func (o *order) lacks(w, r int) bool {
	excuses, shown := o.excuses(w, r)
	return !shown && len(excuses) == 0 && !o.mayBeForgotten(w, r)
}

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

// excuses returns the writes that can explain why the read r did not return the write w: the value of a register that
// r returned, if that is newer, and the deletes that may have removed w. On lww it can be either, because a delete of
// the winner reveals the concurrent values that it spared. In a large order, two excuses stand for all.
//
// shown is true if r needs no excuse, or has one from which nothing follows, such as a TTL.
func (o *order) excuses(w, r int) (excuses []int, shown bool) {
	n, write := &o.nodes[r], &o.nodes[w]
	cp, found := n.op.Mode == "cp", len(n.seen) > 0
	switch {
	case w == r, w == n.readFrom && !n.siblings:
		return nil, true
	case 0 < n.rev && n.rev < write.rev:
		return nil, false
	case write.hasTTL && o.expiry.mayHaveExpired(write.op, n.op):
		return nil, true
	case o.replacesResult(w, n):
		return nil, false
	case write.delete && !(cp && found):
		return nil, true
	case n.siblings:
		return o.coveringDeletes(w, r)
	case found && (n.readFrom < 0 || o.before(w, n.readFrom)), o.supersededByExpired(w, r):
		return nil, true
	case found:
		if excuses = []int{n.readFrom}; cp {
			return excuses, false
		}
	}
	for _, d := range slices.Backward(o.deletesBefore(n)) {
		switch {
		case len(excuses) > 1 && !o.small:
			return excuses, false
		case !o.mayHaveRemoved(d, w):
		case d.node < 0:
			return nil, true
		case !o.replacesResult(d.node, n) && (n.rev == 0 || o.nodes[d.node].rev <= n.rev):
			excuses = append(excuses, d.node)
		}
	}
	return excuses, false
}

// coveringDeletes is excuses on siblings, where a write replaces only what its context covered. It follows the
// contexts from w to the values that the read returned, and to deletes. In a large order it stops at a known one.
func (o *order) coveringDeletes(w, r int) (deletes []int, shown bool) {
	read, visited := &o.nodes[r], map[int]bool{}
	for stack := []int{w}; len(stack) > 0 && (o.small || len(deletes) < 2); {
		w, stack = stack[len(stack)-1], stack[:len(stack)-1]
		if slices.Contains(read.sources, w) {
			return nil, true
		}
		for _, c := range read.keyOps.coveredBy[o.nodes[w].op.Call.Value] {
			// A prefix delete may have removed any part of what it covers.
			more := c.Prefix == "" && slices.ContainsFunc(c.Covers, func(v string) bool { return slices.Contains(read.seen, v) })
			i := o.indexOf(c)
			switch {
			case c.Begin > o.r.Until(read.op) || more:
			case c.Kind == history.Delete && (i < 0 || !o.small && o.before(i, r)), o.expiry.mayHaveExpired(c, read.op):
				return nil, true
			case i < 0 || visited[i] || o.small && o.replacesResult(i, read):
			case c.Kind == history.Delete:
				deletes = append(deletes, i)
			default:
				stack = append(stack, i)
			}
			visited[i] = true
		}
	}
	return deletes, false
}

// deletedBefore reports whether delete d is in the causal past of w, so that d cannot have removed
// w. d is -1 if the delete is not part of the causal order.
func (o *order) deletedBefore(w, d int) bool { return d >= 0 && o.before(d, w) }

// mayHaveRemoved reports whether a delete can have removed the value w of a register. On lww, the context of a read
// also covers values that the read did not return.
func (o *order) mayHaveRemoved(d removal, w int) bool {
	n, end := &o.nodes[w], o.r.EffectUntil(d.op)
	switch rev := record.Revision(d.op); {
	case n.op.Begin >= end, o.deletedBefore(w, d.node), 0 < rev && rev < n.rev:
		return false
	case slices.Contains(d.op.Covers, n.op.Call.Value), d.node >= 0 && o.replaces(d.node, w):
		return true
	case end <= n.dumped && !o.mayBeLost(d.op, n.dumped):
		return false // the value has survived it
	}
	return d.op.Covers == nil || len(d.op.Covers) > 0 && (!o.r.RealTime() || n.op.Begin < d.begin)
}

// replacesResult reports whether the write w replaces a value that a read has returned.
func (o *order) replacesResult(w int, read *node) bool {
	return slices.ContainsFunc(read.sources, func(v int) bool { return v != w && o.replaces(w, v) })
}

// replaces reports whether no replica that has the write by can return the write w of the same key. Without a context,
// a write replaces everything that its replica had. With one, a delete removes what the context covered, and on lww
// the writes before that.
func (o *order) replaces(by, w int) bool {
	n := &o.nodes[by]
	switch {
	case n.replaced>>w&1 != 0, slices.Contains(n.op.Covers, o.nodes[w].op.Call.Value), slices.Contains(n.removed, w):
		return true
	case n.siblings:
		return false
	case n.op.Covers == nil:
		return o.before(w, by) || o.hadReached(&o.nodes[w], n)
	}
	return o.before(w, by) && (!n.delete || slices.ContainsFunc(n.op.Covers, func(v string) bool {
		c, ok := o.writer(n.keyOps, v)
		return ok && o.before(w, c)
	}))
}

// closeReplaced makes replaces transitive. The order must be small.
func (o *order) closeReplaced() {
	for again := true; again; {
		again = false
		for by := range o.nodes {
			n := &o.nodes[by]
			for w := 0; (n.write || n.delete) && w < len(o.nodes); w++ {
				old := &o.nodes[w]
				if all := n.replaced | old.replaced | 1<<w; all != n.replaced && old.write && old.keyOps == n.keyOps && o.replaces(by, w) {
					n.replaced, again = all, true
				}
			}
		}
	}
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
		return dueAfter(op, bound)
	case "quorum":
		if op.Mode == "cp" {
			return nil // on cp it is a strong read, which linearizable checks
		}
		return func(w *history.Op) bool { return w.End < op.Begin && (w.W == "majority" || w.W == "all") }
	}
	return nil
}

// dueAfter returns a function that reports whether a write was acknowledged more than bound before a read began.
func dueAfter(read *history.Op, bound time.Duration) func(w *history.Op) bool {
	return func(w *history.Op) bool { return w.End < read.Begin && (bound == 0 || read.Start-w.Stop > bound) }
}

// Staleness checks bounded reads, by the clock of the recorder, and quorum reads of ap keyspaces.
func (ck *Checker) Staleness() verdict.Result { return ck.checkDue(MustShow, byTimeOnCP) }

// Fresh checks that every get, whatever its level, shows the writes that were acknowledged more than bound before it.
func (ck *Checker) Fresh(bound time.Duration) verdict.Result {
	return ck.checkDue(func(read *history.Op) func(*history.Op) bool { return dueAfter(read, bound) }, byTime)
}

// checkDue checks that each get shows the acknowledged writes that are due for it. dueFor is like MustShow.
func (ck *Checker) checkDue(dueFor func(*history.Op) func(*history.Op) bool, e evidence) verdict.Result {
	o, err := ck.acyclicOrder()
	if err != nil {
		return verdict.Result{Verdict: verdict.Unknown, Sentence: err.Error()}
	}
	var c verdict.Compared
	var reads []int
	kinds := map[string]int{}
	for i := range o.nodes {
		n := &o.nodes[i]
		due := dueFor(n.op)
		if due == nil || n.op.Kind != history.Get {
			continue
		}
		if ck.r.Timeless && record.Level(n.op) == "bounded" {
			return verdict.WithoutClock
		}
		if !slices.ContainsFunc(ck.r.ByKey[record.KeyOf(n.op)], func(w *history.Op) bool { return w.Write() && w.OK() && due(w) }) {
			continue // a read that could not miss anything proves nothing
		}
		c.Ops, reads = c.Ops+1, append(reads, i)
		kinds[record.Level(n.op)]++
		ck.r.CountInFault(&c, n.op.Begin)
		if slices.ContainsFunc(n.seen, func(v string) bool { return record.ByOther(n.keyOps.writers[v], n.op) }) {
			c.ReadsOfOthers++
		}
	}
	judge := func(t *trial) (v *verdict.Violation) {
		for i := 0; v == nil && i < len(reads); i++ {
			v = t.findStale(reads[i], dueFor(t.nodes[reads[i]].op))
		}
		return v
	}
	if v := o.check(claim{judge: judge, evidence: e, shared: true}); v != nil {
		return v.Result("staleness").With(c)
	}
	return verdict.Result{
		Verdict: verdict.Pass, Stage: "staleness", Compared: c,
		Sentence: fmt.Sprintf("no read missed a write that its level requires (%d bounded, %d quorum)", kinds["bounded"], kinds["quorum"]),
	}
}

// findStale looks for an acknowledged write that is due for the read r, and that r lacks.
func (t *trial) findStale(r int, due func(*history.Op) bool) *verdict.Violation {
	n := &t.nodes[r]
	for _, chain := range slices.Concat(n.keyOps.writes, n.keyOps.detached) {
		isDue := func(w int) bool { return t.nodes[w].op.OK() && due(t.nodes[w].op) }
		for w := range t.decidingWrites(chain.nodes[:t.lastBegun(chain, n.op.Begin)+1], isDue) {
			if t.lacks(w, r) {
				return missedWrite(t.nodes[w].op, n.op).Missing(t.nodes[w].op, n.op)
			}
		}
	}
	return nil
}

func missedWrite(w, r *history.Op) *verdict.Violation {
	ago := (r.Start - w.Stop).Round(time.Millisecond)
	if record.Level(r) == "quorum" {
		return verdict.Violationf([]*history.Op{w, r}, "%s (level quorum), but missed %s, which was acknowledged %v before with w=%s", show.Read(r), show.Write(w), ago, w.W)
	}
	return verdict.Violationf([]*history.Op{w, r}, "%s (level %s), but missed %s, which was acknowledged %v before", show.Read(r), r.Level, show.Write(w), ago)
}
