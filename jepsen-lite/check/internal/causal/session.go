package causal

import (
	"cmp"
	"math"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// sessionGuarantee is one of four checks that follow the guarantees of Terry et al. (PDIS 1994). Each
// looks for a read that lacks a write. The write was made or read before, either by the read's own
// session, or by a session of which it had read a later write.
//
//	            its own session      a session it read from
//	a write     read-your-writes     monotonic-writes
//	a read      monotonic-reads      writes-follow-reads
//
// The checker causal covers longer chains of causes.
type sessionGuarantee struct {
	judged        func(*history.Op) bool
	others, reads bool   // the second column, and the second row
	why           string // the format of the reason why the write is owed
}

// ReadYourWrites checks that a session sees its own acknowledged writes.
func (ck *Checker) ReadYourWrites() verdict.Result {
	return ck.checkGuarantee(sessionGuarantee{judged: record.OwnWrites, why: "its session had written %s"})
}

// MonotonicReads checks that a session never reads an older value than it has read.
func (ck *Checker) MonotonicReads() verdict.Result {
	return ck.checkGuarantee(sessionGuarantee{judged: record.OwnReads, reads: true, why: "its session had read %s already"})
}

// MonotonicWrites checks that a session which sees a write also sees the earlier writes of that session.
func (ck *Checker) MonotonicWrites() verdict.Result {
	return ck.checkGuarantee(sessionGuarantee{judged: record.AtLeastCausal, others: true, why: "it had seen a later write of the session that wrote %s"})
}

// WritesFollowReads checks that a session which sees a write also sees what that session had read before.
func (ck *Checker) WritesFollowReads() verdict.Result {
	return ck.checkGuarantee(sessionGuarantee{judged: record.AtLeastCausal, others: true, reads: true, why: "it had seen a write of a session that had read %s"})
}

// checkGuarantee is checkCausalOrder for the session guarantees. If the causal order has a cycle,
// it returns Unknown, and causal reports the cycle.
func (ck *Checker) checkGuarantee(g sessionGuarantee) verdict.Result {
	o, err := ck.acyclicOrder()
	judge, weaker := g.findMissing, func(op *history.Op) bool { return g.judged(op) && !record.AtLeastCausal(op) }
	if !ck.r.Any(weaker) && ck.Causal().Verdict == verdict.Pass {
		judge = func(*trial) *verdict.Violation { return nil } // causal implies the guarantee
	}
	return ck.orderResult(o, err, g.judged, claim{judge: judge})
}

// lastWrites limits the writes with which a read is compared in a large order, if it lacks none of its causes.
const lastWrites = 16

// past has the operations of each session on each key, sorted by time.
type past struct {
	o    *order
	owed map[sessionKey][]seen // the reads, or else the acknowledged writes, each as seen by itself
	all  map[string][]seen     // by session: reads of all keys, sorted by end
	last []seen                // the memory for the result of lastBefore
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

func (o *order) collectPast(reads bool) *past {
	p := &past{o: o, owed: map[sessionKey][]seen{}, all: map[string][]seen{}}
	for i := range o.nodes {
		n := &o.nodes[i]
		s := n.op.Session
		if s == "" {
			continue
		}
		k := sessionKey{n.keyOps, s}
		if n.write && n.op.OK() && !reads {
			p.owed[k] = append(p.owed[k], seen{i, i, n.op.Begin, n.op.End})
		}
		for _, w := range slices.Concat(n.sources, n.deletes) {
			read := seen{i, w, n.op.Begin, n.op.End}
			if p.all[s] = append(p.all[s], read); reads {
				p.owed[k] = append(p.owed[k], read)
			}
		}
	}
	for _, list := range p.all {
		slices.SortFunc(list, func(a, b seen) int { return int(a.end - b.end) })
	}
	return p
}

// hadRead reports whether the session of r had read the write w before.
func (p *past) hadRead(w, r int) bool {
	n := &p.o.nodes[r]
	return p.o.before(w, r) && slices.ContainsFunc(p.owed[sessionKey{n.keyOps, n.op.Session}], func(s seen) bool { return s.w == w && s.end < n.op.Begin })
}

// findMissing looks for a read that lacks a write to its key which it must see.
func (g sessionGuarantee) findMissing(t *trial) *verdict.Violation {
	p, cursors := t.collectPast(g.reads), map[string]*cursor{}
	for r := range t.nodes {
		n := &t.nodes[r]
		s := n.op.Session
		if !n.read || s == "" || !g.judged(n.op) {
			continue
		}
		moments, most := []moment{{session: s, seq: n.op.Begin}}, lastWrites
		if g.others {
			cursors[s] = cmp.Or(cursors[s], &cursor{})
			moments = p.sessionsRead(cursors[s], n.op)
		}
		if t.small || (g.others || len(p.owed[sessionKey{n.keyOps, s}]) > most) && t.findCause(r, t.order.lacks) >= 0 {
			most = math.MaxInt
		}
		for _, m := range moments {
			for _, past := range p.lastBefore(p.owed[sessionKey{n.keyOps, m.session}], m.seq, most) {
				if t.lacks(past.w, r) {
					ops := append(slices.Clone(m.by), t.nodes[past.w].op, t.nodes[past.by].op, n.op)
					return verdict.Violationf(ops, "%s (session %s), but "+g.why, show.Read(n.op), show.Text(s), show.Write(t.nodes[past.w].op)).Missing(t.nodes[past.w].op, n.op)
				}
			}
		}
		if g.reads && !g.others {
			if v := t.reappeared(r, p.hadRead); v != nil {
				return v
			}
		}
	}
	return nil
}

// cursor is the progress through a session's reads, with the last write that it has read from each
// chain of another session.
type cursor struct {
	next   int
	latest []moment // just before each of these writes
}

// sessionsRead returns the sessions of which the read's session had read a write, each just before
// the last such write.
func (p *past) sessionsRead(c *cursor, read *history.Op) []moment {
	reads := p.all[read.Session]
	for ; c.next < len(reads) && reads[c.next].end < read.Begin; c.next++ {
		w := &p.o.nodes[reads[c.next].w]
		if w.op.Session == "" || w.op.Session == read.Session {
			continue
		}
		old := slices.IndexFunc(c.latest, func(m moment) bool { return m.chain == w.chain })
		m := moment{w.op.Session, w.op.Begin, w.chain, []*history.Op{w.op, p.o.nodes[reads[c.next].by].op}}
		if old < 0 {
			c.latest = append(c.latest, m)
		} else if c.latest[old].seq < m.seq {
			c.latest[old] = m
		}
	}
	return c.latest
}

// lastBefore returns the last operations of the list that had ended before seq, the newest first. It
// omits an operation if one of the lastWrites in the result saw the same write. The result is valid
// until the next call.
func (p *past) lastBefore(list []seen, seq int64, most int) []seen {
	out := p.last[:0]
	i, _ := slices.BinarySearchFunc(list, seq, func(s seen, seq int64) int { return int(s.begin - seq) })
	for i--; i >= 0 && len(out) < most; i-- {
		s := list[i]
		if s.end < seq && !slices.ContainsFunc(out[max(0, len(out)-lastWrites):], func(t seen) bool { return t.w == s.w }) {
			out = append(out, s)
		}
	}
	p.last = out
	return out
}
