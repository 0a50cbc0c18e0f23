// Package causal builds the causal order of a history, and checks the claims that follow from it:
// causal consistency and convergence, the four session guarantees, staleness, and the scans, watches,
// TTLs and stamps of ap keyspaces.
package causal

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Checker checks one history against its causal order, which it builds at the first use.
type Checker struct {
	r           *record.Record
	causalOrder func() (*order, error)
	keyOrders   func() []*order // of the keys with a call that is ordered only by key
	causal      func() verdict.Result
	evidence    evidence
}

// New returns the checker of a record.
func New(r *record.Record) *Checker {
	small := len(r.History.Ops) <= maxSearched
	ck := &Checker{
		r:           r,
		causalOrder: sync.OnceValues(func() (*order, error) { return orderOf(r, nil, small) }),
		keyOrders:   sync.OnceValue(func() []*order { return ordersOfKeys(r, small) }),
		evidence:    byStore,
	}
	ck.causal = sync.OnceValue(func() verdict.Result {
		return ck.checkCausalOrder(record.AtLeastCausal, claim{trials: 2, judge: func(t *trial) *verdict.Violation { return t.cc(record.AtLeastCausal) }})
	})
	return ck
}

// OrderByTime makes real time order the writes of a key, too. Call it before any check.
func (ck *Checker) OrderByTime() { ck.evidence = byTime }

func ordersOfKeys(r *record.Record, small bool) (orders []*order) {
	for _, ofKey := range r.KeyRecords() {
		if o, err := orderOf(ofKey, nil, small); err == nil { // the order of all keys reports an ambiguous value
			orders = append(orders, o)
		}
	}
	return orders
}

// Causal checks causal consistency (CC) by the bad patterns of Bouajjani et al. (POPL 2017): a
// cycle of causes, a value that was never written, and a read that lacks a write of its causal
// past. Each value has one writer. So the check takes O(operations × sessions), as AWDIT (PLDI
// 2025) shows. It checks only reads whose level promises causal consistency, but all reads add to
// the causal past of their session. Beyond CC, a session must keep to one order of each key's writes.
func (ck *Checker) Causal() verdict.Result { return ck.causal() }

// checkCausalOrder applies a check to the causal order of the history.
func (ck *Checker) checkCausalOrder(judged func(*history.Op) bool, c claim) verdict.Result {
	o, err := ck.causalOrder()
	return ck.orderResult(o, err, judged, c)
}

// acyclicOrder returns the causal order. If it has a cycle, it returns an error, since the checker
// causal reports that.
func (ck *Checker) acyclicOrder() (*order, error) {
	o, err := ck.causalOrder()
	if err == nil && o.cycle != nil {
		err = errors.New("the causal order has a cycle; see the checker causal")
	}
	return o, err
}

func (ck *Checker) orderResult(o *order, err error, judged func(*history.Op) bool, cl claim) verdict.Result {
	if err != nil {
		return verdict.Result{Verdict: verdict.Unknown, Sentence: err.Error()}
	}
	c := o.compared(judged)
	cl.evidence = ck.evidence
	if v := o.check(cl); v != nil {
		return v.Result("causal order").With(c)
	}
	for _, ofKey := range ck.keyOrders() {
		if v := ofKey.check(cl); v != nil {
			return v.Result("order of a key").With(c)
		}
	}
	if op := ck.unordered(judged); op != nil {
		return verdict.Result{
			Verdict: verdict.Unknown, Compared: c, Witness: []int64{op.ID},
			Sentence: fmt.Sprintf("%s has operations other than get, put, delete and cas, so the causal order of its sessions is not checked", show.Text(op.Keyspace)),
		}
	}
	return verdict.Result{
		Verdict: verdict.Pass, Stage: "causal order", Compared: c,
		Sentence: fmt.Sprintf("no read missed a write that its session had to see (%s)", show.Count(c.Sessions, "session")),
	}
}

// unordered returns a read that should be checked but is not part of the causal order, or nil.
func (ck *Checker) unordered(judged func(*history.Op) bool) *history.Op {
	for i := range ck.r.History.Ops {
		if op := &ck.r.History.Ops[i]; ck.r.InSession(op) && op.OK() && judged(op) && !ck.r.InCausalOrder(op) {
			return op
		}
	}
	return nil
}

func (o *order) compared(judged func(*history.Op) bool) verdict.Compared {
	var c verdict.Compared
	want := func(op *history.Op) bool {
		_, in := o.indexes[op]
		return in && (op.Write() || judged(op))
	}
	for _, k := range o.r.Keys {
		o.r.Count(&c, o.r.ByKey[k], want)
	}
	c.Sessions = o.r.CountSessions(want)
	return c
}

// cc returns the violation of the earliest read that lacks a write of its causal past.
func (t *trial) cc(judged func(*history.Op) bool) *verdict.Violation {
	if v := t.thinAirOrCycle(); v != nil {
		return v
	}
	for r := range t.nodes {
		if !t.nodes[r].read || !judged(t.nodes[r].op) {
			continue
		}
		if v := t.reappeared(r, t.mustShow); v != nil {
			return v
		}
		if w := t.findCause(r, t.lacks); w >= 0 {
			return t.missingWrite(w, r)
		}
	}
	return nil
}

// thinAirOrCycle looks for violations that no causal order allows: values without a writer, and
// cycles.
func (o *order) thinAirOrCycle() *verdict.Violation {
	for _, i := range o.thinAirReads {
		n := &o.nodes[i]
		for _, v := range n.seen {
			if _, ok := o.writer(n.keyOps, v); !ok {
				if w := n.keyOps.writers[v]; w != nil {
					return verdict.Violationf([]*history.Op{w, n.op}, "%s, whose write was reported as failed", show.Read(n.op))
				}
				return verdict.Violationf([]*history.Op{n.op}, "%s, and nobody wrote %s", show.Read(n.op), show.Text(v))
			}
		}
	}
	if o.cycle != nil {
		ops := o.opsAlong(o.cycle)
		if len(ops) == 1 {
			return verdict.Violationf(ops, "a cas found the value %s, which only that cas wrote", show.Text(ops[0].Expect))
		}
		return verdict.Violationf(ops, "%d operations wait for each other: each follows the one before it, and the first follows the last", len(ops))
	}
	return nil
}

// findCause returns a write in the causal past of r that r lacks, or -1.
func (o *order) findCause(r int, lacks func(w, r int) bool) int {
	for _, chain := range o.nodes[r].keyOps.writes {
		for w := range o.decidingWrites(chain.nodes[:o.lastKnown(chain, r)+1], func(w int) bool { return w != r }) {
			if lacks(w, r) {
				return w
			}
		}
	}
	return -1
}

// decidingWrites yields those of the owed writes of one chain that can decide a read, the newest first. On a
// register, the last put has replaced the earlier writes. On siblings, it may not have.
func (o *order) decidingWrites(writes []int, owed func(int) bool) func(func(int) bool) {
	return func(yield func(int) bool) {
		for _, w := range slices.Backward(writes) {
			if n := &o.nodes[w]; owed(w) && (!yield(w) || !n.delete && !n.siblings && !n.hasTTL) {
				return
			}
		}
	}
}

// lastKnown returns the index in t of the last write in the causal past of r, or -1.
func (o *order) lastKnown(t chainWrites, r int) int {
	behind, _ := slices.BinarySearch(t.indexes, o.clockOf(r)[t.column]+1)
	return behind - 1
}

func (o *order) missingWrite(w, r int) *verdict.Violation {
	path := o.path(w, r)
	for _, v := range o.nodes[w].op.Covers {
		if o.nodes[r].siblings && slices.Contains(o.nodes[r].seen, v) {
			return verdict.Violationf(path, "%s, although it depends on %s, which had replaced %s", show.Read(o.nodes[r].op), show.Write(o.nodes[w].op), show.Text(v))
		}
	}
	if n := &o.nodes[r]; n.readFrom >= 0 && !n.siblings {
		path = append(path, o.nodes[n.readFrom].op)
	}
	by := "session " + show.Text(o.nodes[w].op.Session)
	if o.nodes[w].op.Session == "" {
		by = "a client without a session"
	}
	return verdict.Violationf(path, "%s (session %s), but the session depends on %s, written at %s by %s, and must see that or a newer write",
		show.Read(o.nodes[r].op), show.Text(o.nodes[r].op.Session), show.Write(o.nodes[w].op), show.Time(o.nodes[w].op.Start), by).Missing(o.nodes[w].op, o.nodes[r].op)
}

// reappeared looks for a value that the session of r had already seen gone. If an earlier read
// found the key absent although it owed the value's write, the value had been superseded,
// and must never return.
func (o *order) reappeared(r int, owed func(w, read int) bool) *verdict.Violation {
	n := &o.nodes[r]
	for _, w := range n.sources {
		for _, a := range n.keyOps.absentReads[n.op.Session] {
			if gone := o.nodes[a].op; gone.End < n.op.Begin && owed(w, a) {
				return verdict.Violationf([]*history.Op{o.nodes[w].op, gone, n.op},
					"%s (session %s), which the same session had found deleted at %s", show.Read(n.op), show.Text(n.op.Session), show.Time(gone.Start))
			}
		}
	}
	return nil
}

// SeenGone returns one of the values of a key that a session had seen to be gone, with its write and
// the read that found the key absent. w is nil if there is none, or if the history cannot prove it.
// It ignores the reads for which excused returns true.
func (ck *Checker) SeenGone(k record.Ref, values []string, excused func(read *history.Op) bool) (value string, w, read *history.Op) {
	o, err := ck.causalOrder()
	if err != nil || o.byKey[k] == nil || o.byKey[k].hasTTL {
		return "", nil, nil
	}
	s := o.byKey[k]
	for _, session := range slices.Sorted(maps.Keys(s.absentReads)) {
		for _, a := range s.absentReads[session] {
			for _, v := range values {
				if i, ok := o.writer(s, v); ok && o.mustShow(i, a) && !excused(o.nodes[a].op) && !o.mayBeForgotten(i, a) {
					return v, o.nodes[i].op, o.nodes[a].op
				}
			}
		}
	}
	return "", nil, nil
}

// mustShow reports whether causal consistency requires the read r to show the write w.
func (o *order) mustShow(w, r int) bool { return o.before(w, r) && record.AtLeastCausal(o.nodes[r].op) }
