package check

import (
	"math"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// ttlSlack is how long an expired key may remain: its delete is proposed, committed and applied
// like a write, perhaps by a new leader.
const ttlSlack = 10 * time.Second

const never = time.Duration(math.MaxInt64)

func (r *record) hasTTLs() bool {
	return r.any(func(op *history.Op) bool { return op.TTL > 0 })
}

// lifetime is one write to a key that has values with a TTL.
type lifetime struct {
	op         *history.Op
	end        time.Duration // earliest end; never without a TTL
	ttl        time.Duration
	deletes    bool
	keepAlives []*history.Op // keepalives of its lease
	revokes    []*history.Op // revokes of its lease
}

// endFor returns the earliest end of the life, as seen by the act a. It includes keepalives that
// had been answered before a was called.
func (l *lifetime) endFor(a *act) time.Duration {
	ends := l.end
	for _, op := range l.keepAlives {
		if op.OK() && op.End < a.call {
			ends = max(ends, op.Start+l.ttl)
		}
	}
	for _, op := range l.revokes {
		if op.Begin < a.ret {
			return 0
		}
	}
	return ends
}

// ttl checks keys with a TTL. A TTL counts from just before the call was sent, by the clock of the
// recorder. So a key that is found absent before its TTL has ended was removed too early, whatever
// the clocks of the nodes show. A key must be gone after two TTLs and ttlSlack without a fault,
// because a new leader may restart the TTL of a lease. outlivedLeaders sets a limit during faults.
func ttl(r *record) Result {
	var c Compared
	gone, periods := 0, r.writingPeriods()
	for _, k := range r.actKeys {
		lives := r.lifetimes(k)
		if len(lives) == 0 {
			continue
		}
		absent := int64(math.MaxInt64) // the first time at which the key was found to have ended
		for i := range r.acts[k] {
			a := &r.acts[k][i]
			if !a.reads || a.writes {
				continue
			}
			c.Ops++
			v, ended := r.tooLate(a, lives), false
			if a.absent {
				v, ended = r.tooEarly(k, a, lives)
			} else if v == nil {
				v = r.outlivedLeaders(a, lives, periods)
			}
			if v != nil {
				return withCompared(v.result("lives"), c)
			}
			if ended {
				gone++
				absent = min(absent, a.ret)
			}
		}
		if v := r.readAgain(k, lives); v != nil {
			return withCompared(v.result("lives"), c)
		}
		if v := r.expiredOnReplica(k, lives); v != nil {
			return withCompared(v.result("dumps"), c)
		}
	}
	more, v, err := r.ttlAP(&c)
	switch {
	case err != nil:
		return Result{Verdict: Unknown, Compared: c, Sentence: err.Error()}
	case v != nil:
		return withCompared(v.result("lives"), c)
	}
	return ttlResult(c, gone+more)
}

// lifetimes returns the writes of a key, or nil if none of them has a TTL.
func (r *record) lifetimes(k ref) []lifetime {
	var out []lifetime
	ends := false
	for i := range r.acts[k] {
		a := &r.acts[k][i]
		if !a.writes || a.deletes && a.op.Kind == history.Put {
			continue // the possible expiry of a put, not a write of its own
		}
		l := lifetime{op: a.op, end: never, ttl: time.Duration(a.op.TTL) * time.Millisecond, deletes: a.deletes}
		if l.ttl > 0 {
			l.end, ends = a.op.Start+l.ttl, true
			l.keepAlives, l.revokes = r.leaseCalls(a.op)
		}
		out = append(out, l)
	}
	if !ends {
		return nil
	}
	return out
}

// leaseCalls returns the keepalives and revokes of the lease that a put created.
func (r *record) leaseCalls(put *history.Op) (kept, revoked []*history.Op) {
	for _, op := range r.leases[put.Keyspace] {
		switch {
		case op.Failed() || put.Answer.Lease == 0 || op.Call.Lease != put.Answer.Lease:
		case op.Kind == history.KeepAlive:
			kept = append(kept, op)
		case op.Kind == history.Revoke:
			revoked = append(revoked, op)
		}
	}
	return kept, revoked
}

// tooEarly checks a read that found the key absent. It returns a violation if the TTL of no
// possible last write can have ended. ended reports whether one can have.
func (r *record) tooEarly(k ref, a *act, lives []lifetime) (v *violation, ended bool) {
	var last *lifetime
	for i := range lives {
		l := &lives[i]
		if l.op.Begin > a.ret || r.overwritten(l, lives, a) {
			continue
		}
		if l.deletes || l.endFor(a) <= a.op.Stop {
			return nil, !l.deletes
		}
		if l.op.OK() && l.op.End < a.call {
			last = l
		}
	}
	if last == nil {
		return nil, false // no write had certainly happened before
	}
	return violationf([]*history.Op{last.op, a.op}, "%s at %s found nothing of %s; %s was put at %s for %v, and that is not over at %s",
		a.op.Kind, at(a.op.Start), k, show(last.op.Call.Value), at(last.op.Start), last.ttl, at(a.op.Stop)), false
}

// overwritten reports whether another write certainly came between l and the read.
func (r *record) overwritten(l *lifetime, lives []lifetime, a *act) bool {
	if !l.op.OK() {
		return false
	}
	for _, m := range lives {
		if m.op.OK() && m.op.Begin > l.op.End && m.op.End < a.call {
			return true
		}
	}
	return false
}

// tooLate checks a read that found a value, which must not have remained too long after its TTL.
func (r *record) tooLate(a *act, lives []lifetime) *violation {
	for _, l := range lives {
		if l.op.Call.Value != a.seen || l.ttl == 0 {
			continue
		}
		if by := r.expiryDeadline(l, a.call); a.op.Start > by {
			return violationf([]*history.Op{l.op, a.op}, "%s at %s found %s, put at %s for %v, and no fault had been in force since %s",
				a.op.Kind, at(a.op.Start), show(a.seen), at(l.op.Start), l.ttl, at(by-2*l.ttl-ttlSlack))
		}
	}
	return nil
}

// expiryDeadline returns the time by which a life must have ended, as seen at seq. It returns never
// during a fault.
func (r *record) expiryDeadline(l lifetime, seq int64) time.Duration {
	quiet := l.op.Stop
	for _, op := range append(slices.Clone(l.keepAlives), l.op) {
		if op.End == history.Open {
			return never
		}
		quiet = max(quiet, op.Stop)
	}
	for _, w := range r.h.Faults {
		if w.Begin < seq {
			if w.End > seq {
				return never
			}
			quiet = max(quiet, w.Stop)
		}
	}
	return quiet + 2*l.ttl + ttlSlack
}

// readAgain looks for a value that was read after it had been found gone.
func (r *record) readAgain(k ref, lives []lifetime) *violation {
	written := map[string]int64{} // the time by which a value had certainly been written
	for _, l := range lives {
		if l.op.OK() {
			written[l.op.Call.Value] = l.op.End
		}
	}
	for _, l := range lives {
		value, since := l.op.Call.Value, written[l.op.Call.Value]
		var ended *act
		for i := range r.acts[k] {
			a := &r.acts[k][i]
			if !a.reads || a.writes {
				continue
			}
			if a.absent && since > 0 && a.call > since && (ended == nil || a.ret < ended.ret) {
				ended = a
			}
		}
		if ended == nil || l.deletes {
			continue
		}
		for i := range r.acts[k] {
			if a := &r.acts[k][i]; a.reads && !a.absent && a.seen == value && a.call > ended.ret {
				return violationf([]*history.Op{l.op, ended.op, a.op}, "%s at %s found %s of %s again, which had gone at %s", a.op.Kind, at(a.op.Start), show(value), k, at(ended.op.Stop))
			}
		}
	}
	return nil
}

// expiredOnReplica looks for a value that a replica still holds long after its TTL.
func (r *record) expiredOnReplica(k ref, lives []lifetime) *violation {
	for _, rep := range r.h.Replicas {
		if rep.Keyspace != k.keyspace {
			continue
		}
		for _, d := range rep.Keys {
			if d.Key != k.key || len(valuesIn(&d)) == 0 {
				continue
			}
			value := valuesIn(&d)[0]
			for _, l := range lives {
				if l.op.Call.Value == value && l.ttl > 0 && r.timeOf(rep.Seq) > r.expiryDeadline(l, rep.Seq) {
					return violationf([]*history.Op{l.op}, "after the heal %s still holds %s of %s, put at %s for %v", show(rep.Node), show(value), k, at(l.op.Start), l.ttl)
				}
			}
		}
	}
	return nil
}
