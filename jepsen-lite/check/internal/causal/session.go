package causal

import (
	"math"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// The next four methods verify the session guarantees of Terry et al. (PDIS 1994) separately. Each
// looks for a read that lacks a write. The write was made or read before, either by the read's own
// session, or by a session of which it had read a later write.
//
//	            its own session      a session it read from
//	a write     read-your-writes     monotonic-writes
//	a read      monotonic-reads      writes-follow-reads
//
// The checker causal covers longer chains of causes.

// ReadYourWrites checks that a session sees its own acknowledged writes.
func (ck *Checker) ReadYourWrites() verdict.Result {
	return ck.checkGuarantee(record.OwnWrites, func(o *order) *verdict.Violation {
		return o.findMissing(record.OwnWrites, ownSession, (*past).writesBefore, "its session had written %s")
	})
}

// MonotonicReads checks that a session never reads an older value than it has read.
func (ck *Checker) MonotonicReads() verdict.Result {
	return ck.checkGuarantee(record.OwnReads, func(o *order) *verdict.Violation {
		return o.findMissing(record.OwnReads, ownSession, (*past).readsBefore, "its session had read %s already")
	})
}

// MonotonicWrites checks that a session which sees a write also sees the earlier writes of that session.
func (ck *Checker) MonotonicWrites() verdict.Result {
	return ck.checkGuarantee(record.AtLeastCausal, func(o *order) *verdict.Violation {
		return o.findMissing(record.AtLeastCausal, (*past).sessionsRead, (*past).writesBefore, "it had seen a later write of the session that wrote %s")
	})
}

// WritesFollowReads checks that a session which sees a write also sees what that session had read before.
func (ck *Checker) WritesFollowReads() verdict.Result {
	return ck.checkGuarantee(record.AtLeastCausal, func(o *order) *verdict.Violation {
		return o.findMissing(record.AtLeastCausal, (*past).sessionsRead, (*past).readsBefore, "it had seen a write of a session that had read %s")
	})
}

// checkGuarantee is checkCausalOrder for the session guarantees. If the causal order has a cycle,
// it returns Unknown, and causal reports the cycle.
func (ck *Checker) checkGuarantee(judged func(*history.Op) bool, judge func(*order) *verdict.Violation) verdict.Result {
	o, err := ck.acyclicOrder()
	return ck.orderResult(o, err, judged, judge)
}

// Limits for how far back a guarantee is checked for a read that is causally consistent. A read that
// is not has no limits, so they hide no violation.
const (
	lastWrites  = 4
	lastSibling = 64
	lastReads   = 16
)

// past has the operations of each session on each key, sorted by time.
type past struct {
	o      *order
	writes map[sessionKey][]seen // acknowledged writes, each as seen by itself
	reads  map[sessionKey][]seen
	all    map[string][]seen // by session: reads of all keys, sorted by end
	last   []seen            // the memory for the result of lastBefore
}

type sessionKey struct {
	*keyOps
	session string
}

// seen means that operation by has read the write w. begin and end are those of by.
type seen struct {
	by, w      int
	begin, end int64
}

// moment is a session at a point in time.
type moment struct {
	session string
	seq     int64
	chain   int           // of the write that was read
	by      []*history.Op // operations through which the checked read depends on this moment
}

func (o *order) collectPast() *past {
	p := &past{o: o, writes: map[sessionKey][]seen{}, reads: map[sessionKey][]seen{}, all: map[string][]seen{}}
	for i := range o.nodes {
		n := &o.nodes[i]
		s := n.op.Session
		if s == "" {
			continue
		}
		k := sessionKey{n.keyOps, s}
		if n.write && n.op.OK() {
			p.writes[k] = append(p.writes[k], seen{i, i, n.op.Begin, n.op.End})
		}
		for _, v := range n.seen {
			if w, ok := o.writer(n.keyOps, v); ok {
				read := seen{i, w, n.op.Begin, n.op.End}
				p.reads[k] = append(p.reads[k], read)
				p.all[s] = append(p.all[s], read)
			}
		}
	}
	for _, list := range p.all {
		slices.SortFunc(list, func(a, b seen) int { return int(a.end - b.end) })
	}
	return p
}

// maxSuspectWrites is the number of writes with which findSuspects compares a read.
const maxSuspectWrites = 256

// findSuspects returns the reads that may violate a guarantee of a session, in order. Whatever a
// session must see is in the causal past of its reads, so a read that lacks no write of its causal
// past violates none. Reads with too many such writes are returned without a comparison. The order
// must have no cycle.
func (o *order) findSuspects() []int {
	var suspects []int
	for _, s := range o.byKey {
		for _, r := range s.reads {
			if o.readFailed || o.mayLack(r) {
				suspects = append(suspects, r)
			}
		}
	}
	slices.Sort(suspects)
	return suspects
}

func (o *order) mayLack(r int) bool {
	compared := 0
	for _, t := range o.nodes[r].keyOps.writes {
		known := t.nodes[:o.lastKnown(t, r)+1]
		compared += len(known)
		if compared > maxSuspectWrites || slices.ContainsFunc(known, func(w int) bool { return o.lacks(w, r) }) {
			return true
		}
	}
	return false
}

// findMissing looks for a read that lacks a write to its key which it must see. moments returns the
// sessions and times on which the read depends, and of returns what these sessions had written or
// read by then.
func (o *order) findMissing(judged func(*history.Op) bool, moments func(*past, *cursor) []moment, of func(*past, moment, *node, bool) []seen, why string) *verdict.Violation {
	cursors := map[string]*cursor{}
	for _, r := range o.suspects() {
		n := &o.nodes[r]
		s := n.op.Session
		if !n.read || s == "" || !judged(n.op) {
			continue
		}
		if cursors[s] == nil {
			cursors[s] = &cursor{}
		}
		cursors[s].op = n.op
		p, all := o.past(), o.checkRead(r) != nil
		for _, m := range moments(p, cursors[s]) {
			for _, past := range of(p, m, n, all) {
				if o.lacks(past.w, r) {
					ops := append(slices.Clone(m.by), o.nodes[past.w].op, o.nodes[past.by].op, n.op)
					return verdict.Violationf(ops, "%s (session %s), but "+why, show.Read(n.op), show.Text(s), show.Write(o.nodes[past.w].op)).Missing(o.nodes[past.w].op, n.op)
				}
			}
		}
	}
	return nil
}

// cursor is the progress through a session's reads, with the last write that it has read from each
// chain of another session.
type cursor struct {
	op     *history.Op // the read that is checked
	next   int
	latest []moment // just before each of these writes, sorted by seq
}

// ownSession returns the read's own session, just before the read.
func ownSession(_ *past, c *cursor) []moment {
	return []moment{{session: c.op.Session, seq: c.op.Begin}}
}

// sessionsRead returns the sessions of which the read's session had read a write, each just before
// the last such write.
func (p *past) sessionsRead(c *cursor) []moment {
	reads := p.all[c.op.Session]
	for ; c.next < len(reads) && reads[c.next].end < c.op.Begin; c.next++ {
		w := &p.o.nodes[reads[c.next].w]
		if w.op.Session == "" || w.op.Session == c.op.Session {
			continue
		}
		old := slices.IndexFunc(c.latest, func(m moment) bool { return m.chain == w.chain })
		if old >= 0 && c.latest[old].seq >= w.op.Begin {
			continue
		}
		if old >= 0 {
			c.latest = slices.Delete(c.latest, old, old+1)
		}
		i, _ := slices.BinarySearchFunc(c.latest, w.op.Begin, func(m moment, seq int64) int { return int(m.seq - seq) })
		by := []*history.Op{w.op, p.o.nodes[reads[c.next].by].op}
		c.latest = slices.Insert(c.latest, i, moment{w.op.Session, w.op.Begin, w.chain, by})
	}
	return c.latest
}

func (p *past) writesBefore(m moment, read *node, all bool) []seen {
	most := lastWrites
	switch {
	case all:
		most = math.MaxInt
	case read.siblings:
		most = lastSibling
	}
	return p.lastBefore(p.writes[sessionKey{read.keyOps, m.session}], m.seq, most)
}

func (p *past) readsBefore(m moment, read *node, all bool) []seen {
	most := lastReads
	if all {
		most = math.MaxInt
	}
	return p.lastBefore(p.reads[sessionKey{read.keyOps, m.session}], m.seq, most)
}

// lastBefore returns the last operations of the list that had ended before seq, the newest first. It
// omits an operation if one of the last lastSibling in the result saw the same write. The result is valid
// until the next call.
func (p *past) lastBefore(list []seen, seq int64, most int) []seen {
	out := p.last[:0]
	i, _ := slices.BinarySearchFunc(list, seq, func(s seen, seq int64) int { return int(s.begin - seq) })
	for i--; i >= 0 && len(out) < most; i-- {
		s := list[i]
		if s.end < seq && !slices.ContainsFunc(out[max(0, len(out)-lastSibling):], func(t seen) bool { return t.w == s.w }) {
			out = append(out, s)
		}
	}
	p.last = out
	return out
}
