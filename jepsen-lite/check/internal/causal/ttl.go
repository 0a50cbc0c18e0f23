package causal

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Tolerances for values with a TTL on ap.
const (
	// ttlTick is the tolerance for clocks on the same machine.
	ttlTick = 50 * time.Millisecond
	// ttlLate is how long a value may remain after its TTL and after the last fault. The node that
	// accepted it may be gone. Then the other members delete the value after ten seconds, each a
	// little later than the one before it.
	ttlLate = 20 * time.Second
)

// expiry decides when values with a TTL may end and when they must have ended.
type expiry struct {
	r     *record.Record
	skews []skew
}

// skew is a fault during which wall clocks were wrong.
type skew struct {
	history.Window
	behind, ahead time.Duration // largest errors; behind is zero or negative
}

// skews returns the faults that changed clocks, once or repeatedly. Their details have the form "n1
// by 3s, n4 by -2.5s", or end with "its clock 2s behind". A fault without amounts counts as an unlimited error.
func skews(h *history.History) (out []skew) {
	for _, w := range h.Faults {
		amounts := w.Detail
		switch w.Fault {
		case "skew", "strobe":
		case "jump": // the node is cut off when it starts, so it knows no other clock
			_, back, _ := strings.Cut(strings.TrimSuffix(w.Detail, " behind"), "its clock ")
			amounts = " by -" + back
		default:
			continue
		}
		s := skew{Window: w}
		for part := range strings.SplitSeq(amounts, ",") {
			_, by, _ := strings.Cut(part, " by ")
			d, err := time.ParseDuration(strings.TrimSpace(by))
			if err != nil {
				s.behind, s.ahead = -record.Never/4, record.Never/4
				break
			}
			s.behind, s.ahead = min(s.behind, d), max(s.ahead, d)
		}
		out = append(out, s)
	}
	return out
}

// clockErrors returns the largest errors of wall clocks, behind and ahead, between two seqs.
func (e *expiry) clockErrors(from, to int64) (behind, ahead time.Duration) {
	for _, s := range e.skews {
		if s.Begin < to && from < s.End {
			behind, ahead = min(behind, s.behind), max(ahead, s.ahead)
		}
	}
	return behind, ahead
}

// mayHaveExpired reports whether the TTL of w may have ended before by was answered. The deadline
// is set by the wall clock of the node that accepted w, and checked by the wall clock of the node
// that deletes the value. So the value may end early by the difference of these clocks.
func (e *expiry) mayHaveExpired(w, by *history.Op) bool {
	if w.TTL == 0 || e.r.Timeless || !e.r.RealTime() {
		return w.TTL != 0
	}
	behind, _ := e.clockErrors(w.Begin, min(w.End, by.End))
	_, ahead := e.clockErrors(w.Begin, by.End)
	return by.Stop >= w.Start+time.Duration(w.TTL)*time.Millisecond-(ahead-behind)-ttlTick
}

// supersededByExpired reports whether w may have been superseded by a value whose TTL has ended
// before r, so that the key is absent.
func (o *order) supersededByExpired(w, r int) bool {
	n := &o.nodes[r]
	return n.keyOps.hasTTL && slices.ContainsFunc(o.r.ByKey[record.KeyOf(n.op)], func(by *history.Op) bool {
		takes := by.Covers == nil || len(by.Covers) > 0
		return takes && by.Begin < o.r.Until(n.op) && o.expiry.mayHaveExpired(by, n.op) && o.nodes[w].op.Begin < o.r.EffectUntil(by) && !o.deletedBefore(w, o.indexOf(by))
	})
}

// CheckTTLs checks values with a TTL on ap keyspaces. A read with such a value in its causal past must
// return it until the TTL has ended, with a tolerance for wrong clocks. A value that is written
// again with a new TTL counts as another value. Some time after the TTL, the value must be gone
// everywhere. A session that has seen it gone must not see it again, and a node that has shown it
// gone must not return it again.
func (ck *Checker) CheckTTLs(c *verdict.Compared) (gone int, v *verdict.Violation, err error) {
	withTTL := map[record.Ref][]*history.Op{}
	for _, k := range ck.r.Keys {
		for _, op := range ck.r.ByKey[k] {
			if op.Mode == "ap" && op.Kind == history.Put && op.TTL > 0 && !op.Failed() {
				withTTL[k] = append(withTTL[k], op)
			}
		}
	}
	if len(withTTL) == 0 {
		return 0, nil, nil
	}
	o, err := ck.causalOrder()
	if err != nil {
		return 0, nil, err
	}
	for i := range o.nodes {
		n := &o.nodes[i]
		puts := withTTL[record.KeyOf(n.op)]
		if !n.read || len(puts) == 0 {
			continue
		}
		left, v := o.tooEarlyAP(i, puts)
		if v == nil {
			v = o.expiry.tooLateAP(n.op, puts)
		}
		if v == nil && record.AtLeastCausal(n.op) && slices.ContainsFunc(puts, func(w *history.Op) bool { return slices.Contains(n.seen, w.Call.Value) }) {
			v = o.reappeared(i, o.mustShow)
		}
		if v != nil {
			return gone, v, nil
		}
		if left > 0 {
			c.Ops++
			ck.r.CountInFault(c, n.op.Begin)
		}
		if len(n.seen) == 0 && o.hasInPast(i, puts) {
			gone++
		}
	}
	for _, k := range record.SortedKeys(withTTL) {
		if v = cmp.Or(o.expiry.shownAgain(k, withTTL[k]), o.expiry.expiredOnReplicaAP(k, withTTL[k])); v != nil {
			return gone, v, nil
		}
	}
	return gone, nil, nil
}

// tooEarlyAP looks for a value that the read r lacks although it is in r's causal past and its TTL
// cannot have ended. left is the number of values that were checked.
func (o *order) tooEarlyAP(r int, puts []*history.Op) (left int, v *verdict.Violation) {
	n := &o.nodes[r]
	if !record.AtLeastCausal(n.op) {
		return 0, nil
	}
	for _, w := range puts {
		i, known := o.indexes[w]
		if !known || !o.before(i, r) || o.expiry.mayHaveExpired(w, n.op) {
			continue
		}
		left++
		if o.lacks(i, r) {
			ttl := time.Duration(w.TTL) * time.Millisecond
			return left, verdict.Violationf(append(o.path(i, r), w), "%s; but its session depends on %s, which was put at %s with a TTL of %v, and had not expired at %s",
				show.Read(n.op), show.Text(w.Call.Value), show.Time(w.Start), ttl, show.Time(n.op.Stop))
		}
	}
	return left, nil
}

// hasInPast reports whether one of the puts is in the causal past of a read.
func (o *order) hasInPast(r int, puts []*history.Op) bool {
	return slices.ContainsFunc(puts, func(w *history.Op) bool {
		i, known := o.indexes[w]
		return known && o.before(i, r)
	})
}

// tooLateAP returns a violation if a read returns a value long after its TTL.
func (e *expiry) tooLateAP(op *history.Op, puts []*history.Op) *verdict.Violation {
	seen, _ := op.Seen()
	for _, w := range puts {
		if by := e.expiryDeadlineAP(w, op.Begin); slices.Contains(seen, w.Call.Value) && op.Start > by {
			return verdict.Violationf([]*history.Op{w, op}, "%s, put at %s with a TTL of %v, and it should have expired everywhere at %s",
				show.Read(op), show.Time(w.Start), time.Duration(w.TTL)*time.Millisecond, show.Time(by))
		}
	}
	return nil
}

// expiryDeadlineAP returns the time by which a value must be gone everywhere, as seen at seq. It
// returns never if a fault is in force or if the outcome of the write is unknown.
func (e *expiry) expiryDeadlineAP(w *history.Op, seq int64) time.Duration {
	if !w.OK() {
		return record.Never
	}
	_, ahead := e.clockErrors(w.Begin, w.End)
	expires := w.Stop + time.Duration(w.TTL)*time.Millisecond + ahead
	return e.r.Deadline(expires, ttlLate, seq)
}

// shownAgain looks for a value that a node returned, then showed to be gone, and then returned
// again. It skips quorum reads, because their values may come from other nodes.
func (e *expiry) shownAgain(k record.Ref, puts []*history.Op) *verdict.Violation {
	reads := map[string][]*history.Op{} // by node
	for _, op := range e.r.ByKey[k] {
		if _, answered := op.Seen(); answered && op.ServedBy != "" && record.Level(op) != "quorum" {
			reads[op.ServedBy] = append(reads[op.ServedBy], op)
		}
	}
	for _, w := range puts {
		for _, node := range slices.Sorted(maps.Keys(reads)) {
			if v := e.shownAgainBy(k, w, reads[node]); v != nil {
				return v
			}
		}
	}
	return nil
}

// shownAgainBy checks the reads of one node, sorted by Begin. On lww, a value that is not returned
// may be hidden by another one. So it counts as gone only if the key was absent.
func (e *expiry) shownAgainBy(k record.Ref, w *history.Op, reads []*history.Op) *verdict.Violation {
	var shown, gone *history.Op // of each kind, the one that ended first
	for _, op := range reads {
		seen, _ := op.Seen()
		switch there := slices.Contains(seen, w.Call.Value); {
		case there && gone != nil && w.Volatile && crashBetween(e.r.History, shown, op): // it may have lost the put or its delete
			shown, gone = op, nil
		case there && gone != nil && gone.End < op.Begin:
			return verdict.Violationf([]*history.Op{w, gone, op}, "%s, which %s had shown as expired at %s", show.Read(op), show.Text(op.ServedBy), show.Time(gone.Stop))
		case there && (shown == nil || op.End < shown.End):
			shown = op
		case !there && (len(seen) == 0 || e.r.HasSiblingsPolicy(k.Keyspace)) && shown != nil && shown.End < op.Begin && (gone == nil || op.End < gone.End):
			gone = op
		}
	}
	return nil
}

// expiredOnReplicaAP looks for a value that a replica still holds long after its TTL.
func (e *expiry) expiredOnReplicaAP(k record.Ref, puts []*history.Op) *verdict.Violation {
	for rep, values := range record.Holders(e.r.History.Replicas, k) {
		then := e.r.TimeOf(rep.Seq)
		for _, w := range puts {
			if slices.Contains(values, w.Call.Value) && then > e.expiryDeadlineAP(w, rep.Seq) {
				return verdict.Violationf([]*history.Op{w}, "after the heal, at %s, %s still holds %s of %s, put at %s with a TTL of %v",
					show.Time(then), show.Text(rep.Node), show.Text(w.Call.Value), k, show.Time(w.Start), time.Duration(w.TTL)*time.Millisecond)
			}
		}
	}
	return nil
}
