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
}

// New returns the checker of a record.
func New(r *record.Record) *Checker {
	return &Checker{
		r:           r,
		causalOrder: sync.OnceValues(func() (*order, error) { return orderOf(r) }),
		keyOrders:   sync.OnceValue(func() []*order { return ordersOfKeys(r) }),
	}
}

func ordersOfKeys(r *record.Record) (orders []*order) {
	for _, ofKey := range r.KeyRecords() {
		if o, err := orderOf(ofKey); err == nil { // the order of all keys reports an ambiguous value
			orders = append(orders, o)
		}
	}
	return orders
}

// Causal checks causal consistency (CC) by the bad patterns of Bouajjani et al. (POPL 2017): a
// cycle of causes, a value that was never written, and a read that lacks a write of its causal
// past. Each value has one writer. So the check takes O(operations × sessions), as AWDIT (PLDI
// 2025) shows. It checks only reads whose level promises causal consistency, but all reads add to
// the causal past of their session.
func (ck *Checker) Causal() verdict.Result {
	return ck.checkCausalOrder(record.AtLeastCausal, func(o *order) *verdict.Violation { return o.cc(record.AtLeastCausal) })
}

// checkCausalOrder applies a check to the causal order of the history.
func (ck *Checker) checkCausalOrder(judged func(*history.Op) bool, judge func(*order) *verdict.Violation) verdict.Result {
	o, err := ck.causalOrder()
	return ck.orderResult(o, err, judged, judge)
}

// acyclicOrder returns the causal order. If it has a cycle, it returns an error, since the checker
// causal reports that.
func (ck *Checker) acyclicOrder() (*order, error) {
	o, err := ck.causalOrder()
	if err == nil && len(o.cyclic) > 0 {
		err = errors.New("the causal order has a cycle; see the checker causal")
	}
	return o, err
}

func (ck *Checker) orderResult(o *order, err error, judged func(*history.Op) bool, judge func(*order) *verdict.Violation) verdict.Result {
	if err != nil {
		return verdict.Result{Verdict: verdict.Unknown, Sentence: err.Error()}
	}
	c := o.compared(judged)
	if v := judge(o); v != nil {
		return v.Result("causal order").With(c)
	}
	for _, ofKey := range ck.keyOrders() {
		if len(ofKey.cyclic) > 0 {
			return ofKey.thinAirOrCycle().Result("order of a key").With(c)
		}
		if v := judge(ofKey); v != nil {
			return v.Result("order of a key").With(c)
		}
	}
	if op := ck.unordered(judged); op != nil {
		return verdict.Result{
			Verdict: verdict.Unknown, Compared: c, Witness: []int64{op.ID},
			Sentence: fmt.Sprintf("%s holds more than registers, so the causal order of its sessions is not checked", show.Text(op.Keyspace)),
		}
	}
	return verdict.Result{
		Verdict: verdict.Pass, Stage: "causal order", Compared: c,
		Sentence: fmt.Sprintf("nothing missing in a causal order of %d operations and %d sessions", len(o.nodes), c.Sessions),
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

// cc returns the violation of the earliest wrong read. It visits the reads key by key, not in time
// order, because each read is compared only with operations on its own key, which are then close
// together in memory.
func (o *order) cc(judged func(*history.Op) bool) *verdict.Violation {
	found, first := o.thinAirOrCycle(), len(o.nodes)
	if found != nil {
		return found
	}
	for _, s := range o.byKey {
		for _, r := range s.reads {
			if r >= first {
				break
			}
			if !judged(o.nodes[r].op) {
				continue
			}
			if v := o.checkRead(r); v != nil {
				found, first = v, r
			}
		}
	}
	return found
}

// thinAirOrCycle looks for violations that no causal order allows: values without a writer, and
// cycles.
func (o *order) thinAirOrCycle() *verdict.Violation {
	for _, i := range o.thinAirReads {
		n := &o.nodes[i]
		for _, v := range n.seen {
			if _, ok := o.writer(n.keyOps, v); !ok {
				if w := n.keyOps.writers[v]; w != nil {
					return verdict.Violationf([]*history.Op{w, n.op}, "%s, whose write was recorded fail", show.Read(n.op))
				}
				return verdict.Violationf([]*history.Op{n.op}, "%s, and nobody wrote %s", show.Read(n.op), show.Text(v))
			}
		}
	}
	if len(o.cyclic) > 0 {
		ops := o.causalCycle()
		if len(ops) == 1 {
			return verdict.Violationf(ops, "a cas found the value %s, which only that cas wrote", show.Text(ops[0].Expect))
		}
		return verdict.Violationf(ops, "%d operations wait for each other: each follows the one before it, and the first follows the last", len(ops))
	}
	return nil
}

// causalCycle returns a short cycle of causes, without the inner steps of a session. It searches
// only from the first edges, so there may be a shorter cycle.
func (o *order) causalCycle() []*history.Op {
	const tries = 50
	next, waits := make([][]int, len(o.nodes)), make([]int, len(o.nodes))
	for _, i := range o.cyclic {
		waits[i] = 1
	}
	for _, i := range o.cyclic {
		for _, p := range o.nodes[i].preds {
			if waits[p] > 0 {
				next[p] = append(next[p], i)
			}
		}
	}
	successors := func(i int) []int { return next[i] }
	var best []int
	n := 0
	for _, i := range o.cyclic {
		for _, p := range o.nodes[i].preds {
			if waits[p] == 0 || n >= tries && best != nil {
				continue
			}
			n++
			if way := shortestPath(successors, i, p); way != nil && (best == nil || len(way) < len(best)) {
				best = way
			}
		}
	}
	return o.cycleOps(nil, best)
}

// checkRead looks for a write that is in the causal past of r but that r lacks.
func (o *order) checkRead(r int) *verdict.Violation {
	if v := o.reappeared(r); v != nil {
		return v
	}
	if o.nodes[r].siblings {
		return o.checkSiblingsRead(r)
	}
	for _, t := range o.nodes[r].keyOps.writes {
		for w := range o.decidingWrites(t, r) {
			if o.lacks(w, r) {
				return o.missingWrite(w, r)
			}
		}
	}
	return nil
}

// decidingWrites yields those of the writes t, in the causal past of r, that can decide the result
// of r: the last put and the deletes after it. Earlier writes were replaced by that put.
func (o *order) decidingWrites(t chainWrites, r int) func(func(int) bool) {
	return func(yield func(int) bool) {
		for i := o.lastKnown(t, r); i >= 0; i-- {
			w := t.nodes[i]
			if w == r {
				continue
			}
			if !yield(w) || !o.nodes[w].delete {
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

// checkSiblingsRead checks r against every write in its causal past, because on siblings a later
// write of a session does not always replace its earlier one. Values that were covered by a write
// of the causal past must not be returned.
func (o *order) checkSiblingsRead(r int) *verdict.Violation {
	for _, t := range o.nodes[r].keyOps.writes {
		for _, w := range t.nodes[:o.lastKnown(t, r)+1] {
			if o.lacks(w, r) {
				return o.missingWrite(w, r)
			}
			for _, v := range o.nodes[w].op.Covers {
				if slices.Contains(o.nodes[r].seen, v) && !o.mayBeForgotten(w, r) {
					return verdict.Violationf(o.path(w, r), "%s, although %s of its causal past had replaced %s", show.Read(o.nodes[r].op), show.Write(o.nodes[w].op), show.Text(v))
				}
			}
		}
	}
	return nil
}

func (o *order) missingWrite(w, r int) *verdict.Violation {
	path := o.path(w, r)
	if got := o.nodes[r].seen; len(got) == 1 {
		if g, ok := o.writer(o.nodes[r].keyOps, got[0]); ok && !o.r.HasSiblingsPolicy(o.nodes[r].op.Keyspace) {
			path = append(path, o.nodes[g].op)
		}
	}
	by := "session " + show.Text(o.nodes[w].op.Session)
	if o.nodes[w].op.Session == "" {
		by = "a client without a session"
	}
	return verdict.Violationf(path, "%s (session %s), but %s, written at %s by %s, is in its causal past and nothing newer is there",
		show.Read(o.nodes[r].op), show.Text(o.nodes[r].op.Session), show.Write(o.nodes[w].op), show.Time(o.nodes[w].op.Start), by).Missing(o.nodes[w].op, o.nodes[r].op)
}

// reappeared looks for a value that the session of r had already seen gone. If an earlier read
// found the key absent with the value's write in its causal past, the value had been superseded,
// and must never return.
func (o *order) reappeared(r int) *verdict.Violation {
	n := &o.nodes[r]
	if n.op.Session == "" || len(n.seen) == 0 {
		return nil
	}
	for _, a := range n.keyOps.absentReads[n.op.Session] {
		gone := o.nodes[a].op
		if gone.End >= n.op.Begin {
			continue
		}
		if _, w := o.supersededValue(n.keyOps, a, n.seen); w != nil {
			return verdict.Violationf([]*history.Op{w, gone, n.op},
				"%s (session %s), which the same session had found deleted at %s", show.Read(n.op), show.Text(n.op.Session), show.Time(gone.Start))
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
			if value, w = o.supersededValue(s, a, values); w != nil && !excused(o.nodes[a].op) && !o.mayBeForgotten(o.indexes[w], a) {
				return value, w, o.nodes[a].op
			}
		}
	}
	return "", nil, nil
}

// supersededValue returns one of the values whose write is in the causal past of the read a, with
// that write. Since a found the key absent, the value had been superseded by then.
func (o *order) supersededValue(s *keyOps, a int, values []string) (value string, by *history.Op) {
	for _, v := range values {
		if w, ok := o.writer(s, v); ok && o.before(w, a) {
			return v, o.nodes[w].op
		}
	}
	return "", nil
}
