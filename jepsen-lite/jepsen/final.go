package jepsen

import (
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// convergence checks objects that are only eventually consistent, such as the sets and counters of
// Maelstrom. Any read may be stale, except for the final reads, which a test makes after it has healed
// all faults and waited.
type convergence struct {
	realTime bool // the operations of different processes are ordered
	marked   bool // the history marks its final reads with :final?
	log      bool // the format of the history cannot hold that mark

	crashed map[string]bool // processes whose last operation has an unknown outcome
}

func (h *History) convergence(o Options) convergence {
	c := convergence{realTime: o.Order != history.SessionOrder, log: h.log, crashed: map[string]bool{}}
	for i := range h.ops {
		op := &h.ops[i]
		c.marked = c.marked || op.final && op.isRead()
		c.crashed[op.process] = op.outcome == store.Unclear
	}
	return c
}

// mustShow reports whether a final read must include an update.
func (c convergence) mustShow(read, update *operation) bool {
	return update.outcome == store.OK && (!c.realTime || update.ret < read.call)
}

// mayShow reports whether a read may include an update.
func (c convergence) mayShow(read, update *operation) bool {
	return update.outcome != store.Failed && (!c.realTime || update.call < read.ret)
}

// checkFinalReads applies checkRead to every final read among the operations of one object. The object
// passes only if one of them follows all acknowledged updates.
func (c convergence) checkFinalReads(ops []*operation, checkRead func(read *operation) check.Result) check.Result {
	if !c.realTime && !c.marked {
		return check.Result{Verdict: check.Unknown, Sentence: "the history does not say which reads came last; mark them with :final? true"}
	}
	last := lastAcknowledged(ops)
	reads, certainFrom := c.finalReads(ops, last), c.finalPhase(ops)
	out := check.Result{Verdict: check.Pass}
	for _, read := range reads {
		res := checkRead(read)
		if res.Verdict == check.Fail && read.call < certainFrom {
			res.Verdict = check.Unknown
			res.Sentence += ", but a log does not say whether that read is final; check history.edn"
		}
		if check.Worst([]check.Result{out, res}) != out.Verdict {
			out = res
		}
		if out.Verdict == check.Fail {
			break
		}
	}
	if out.Verdict == check.Pass && last != nil && !slices.ContainsFunc(reads, func(read *operation) bool { return c.mustShow(read, last) }) {
		out = check.Result{Verdict: check.Invalid, Sentence: "no final read follows " + last.describe(), Witness: []int64{last.id}}
	}
	out.Compared.Ops = len(reads)
	if slices.ContainsFunc(ops, func(op *operation) bool { return !op.isRead() && op.outcome != store.Failed }) {
		out.Compared.ReadsOfOthers = len(reads)
	}
	return out
}

// lastAcknowledged returns the update that was acknowledged last, or nil.
func lastAcknowledged(ops []*operation) (last *operation) {
	for _, op := range ops {
		if !op.isRead() && op.outcome == store.OK && (last == nil || op.ret > last.ret) {
			last = op
		}
	}
	return last
}

// finalReads returns the answered final reads of one object. Without marks, a read is final if it began
// after the last acknowledged update and is the last operation of its process on the object. A process
// that crashed has no final read, because Jepsen continues its work under another number.
func (c convergence) finalReads(ops []*operation, lastUpdate *operation) (reads []*operation) {
	lastOf := map[string]*operation{}
	for _, op := range ops {
		lastOf[op.process] = op
	}
	for _, op := range ops {
		if !op.isRead() || op.outcome != store.OK {
			continue
		}
		final := op.final
		if !c.marked {
			final = lastOf[op.process] == op && !c.crashed[op.process] && (lastUpdate == nil || c.mustShow(op, lastUpdate))
		}
		if final {
			reads = append(reads, op)
		}
	}
	return reads
}

// finalPhase returns the time from which the result of finalReads is certain. In a log the marks are
// lost, so the last read of a process may belong to the main phase of the test. Phases do not overlap,
// so the reads that overlap the very last one, directly or through others, are in the final phase.
func (c convergence) finalPhase(ops []*operation) int64 {
	if c.marked || !c.log {
		return 0
	}
	begin := int64(history.Open)
	for _, op := range slices.Backward(ops) {
		if op.isRead() && (begin == history.Open || op.outcome != store.Unclear && op.ret > begin) {
			begin = op.call
		}
	}
	return begin
}
