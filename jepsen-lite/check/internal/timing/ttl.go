// Package timing has the checkers that measure durations by the clock of the recorder: TTLs and
// availability. They keep no state.
package timing

import (
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// ttlSlack is how long an expired key may remain: its delete is proposed, committed and applied
// like a write, perhaps by a new leader.
const ttlSlack = 10 * time.Second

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
func (l *lifetime) endFor(a *record.Act) time.Duration {
	if slices.ContainsFunc(l.revokes, func(op *history.Op) bool { return op.Begin < a.Return }) {
		return 0
	}
	ends := l.end
	for _, op := range l.keepAlives {
		if op.OK() && op.End < a.Call {
			ends = max(ends, op.Start+l.ttl)
		}
	}
	return ends
}

// TTL checks keys with a TTL. A TTL counts from just before the call was sent, by the clock of the
// recorder. So a key that is found absent before its TTL has ended was removed too early, whatever
// the clocks of the nodes show. A key must be gone after two TTLs and ttlSlack without a fault,
// because a new leader may restart the TTL of a lease. outlivedLeaders sets a limit during faults.
//
// checkAP checks the values of ap keyspaces, and returns the number of reads that found one gone.
func TTL(r *record.Record, checkAP func(*verdict.Compared) (gone int, v *verdict.Violation, err error)) verdict.Result {
	var c verdict.Compared
	gone, periods := 0, writingPeriods(r)
	for _, k := range r.ActKeys {
		lives := lifetimes(r, k)
		if len(lives) == 0 {
			continue
		}
		for i := range r.Acts[k] {
			a := &r.Acts[k][i]
			if !a.Reads || a.Writes {
				continue
			}
			c.Ops++
			v, ended := tooLate(r, a, lives), false
			if a.Absent {
				v, ended = tooEarly(k, a, lives)
			} else if v == nil {
				v = outlivedLeaders(r, a, lives, periods)
			}
			if v != nil {
				return v.Result("lives").With(c)
			}
			if ended {
				gone++
			}
		}
		if v := readAgain(r, k, lives); v != nil {
			return v.Result("lives").With(c)
		}
		if v := expiredOnReplica(r, k, lives); v != nil {
			return v.Result("dumps").With(c)
		}
	}
	more, v, err := checkAP(&c)
	switch {
	case err != nil:
		return verdict.Result{Verdict: verdict.Unknown, Compared: c, Sentence: err.Error()}
	case v != nil:
		return v.Result("lives").With(c)
	}
	return ttlResult(c, gone+more)
}

// lifetimes returns the writes of a key, or nil if none of them has a TTL.
func lifetimes(r *record.Record, k record.Ref) []lifetime {
	var out []lifetime
	for i := range r.Acts[k] {
		a := &r.Acts[k][i]
		if !a.Writes || a.Deletes && a.Op.Kind == history.Put {
			continue // the possible expiry of a put, not a write of its own
		}
		l := lifetime{op: a.Op, end: record.Never, ttl: time.Duration(a.Op.TTL) * time.Millisecond, deletes: a.Deletes}
		if l.ttl > 0 {
			l.end = a.Op.Start + l.ttl
			l.keepAlives, l.revokes = leaseCalls(r, a.Op)
		}
		out = append(out, l)
	}
	if !slices.ContainsFunc(out, func(l lifetime) bool { return l.ttl > 0 }) {
		return nil
	}
	return out
}

// leaseCalls returns the keepalives and revokes of the lease that a put created. Each shard numbers its own
// leases. A restore keeps these numbers, but changes the keyspace ID in the name of the group.
func leaseCalls(r *record.Record, put *history.Op) (kept, revoked []*history.Op) {
	for _, op := range r.Leases[put.Keyspace] {
		switch {
		case op.Failed() || put.Answer.Lease == 0 || op.Call.Lease != put.Answer.Lease:
		case op.Group != "" && put.Group != "" && path.Base(op.Group) != path.Base(put.Group):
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
func tooEarly(k record.Ref, a *record.Act, lives []lifetime) (v *verdict.Violation, ended bool) {
	var last *lifetime
	for i := range lives {
		l := &lives[i]
		if l.op.Begin > a.Return || overwritten(l, lives, a) {
			continue
		}
		if l.deletes || l.endFor(a) <= a.Op.Stop {
			return nil, !l.deletes
		}
		if l.op.OK() && l.op.End < a.Call {
			last = l
		}
	}
	if last == nil {
		return nil, false // no write had certainly happened before
	}
	return verdict.Violationf([]*history.Op{last.op, a.Op}, "%s at %s did not find %s; %s was put at %s with a TTL of %v, and had not expired at %s",
		a.Op.Kind, show.Time(a.Op.Start), k, show.Text(last.op.Call.Value), show.Time(last.op.Start), last.ttl, show.Time(a.Op.Stop)), false
}

// overwritten reports whether another write certainly came between l and the read.
func overwritten(l *lifetime, lives []lifetime, a *record.Act) bool {
	return l.op.OK() && slices.ContainsFunc(lives, func(m lifetime) bool {
		return m.op.OK() && m.op.Begin > l.op.End && m.op.End < a.Call
	})
}

// tooLate checks a read that found a value, which must not have remained too long after its TTL.
func tooLate(r *record.Record, a *record.Act, lives []lifetime) *verdict.Violation {
	for _, l := range lives {
		if l.op.Call.Value != a.Seen || l.ttl == 0 {
			continue
		}
		if by := expiryDeadline(r, l, a.Call); a.Op.Start > by {
			return verdict.Violationf([]*history.Op{l.op, a.Op}, "%s at %s found %s, put at %s with a TTL of %v, and no fault had been in force since %s",
				a.Op.Kind, show.Time(a.Op.Start), show.Text(a.Seen), show.Time(l.op.Start), l.ttl, show.Time(by-2*l.ttl-ttlSlack))
		}
	}
	return nil
}

// expiryDeadline returns the time by which a life must have ended, as seen at seq. It returns never
// during a fault.
func expiryDeadline(r *record.Record, l lifetime, seq int64) time.Duration {
	quiet := l.op.Stop
	for _, op := range append(slices.Clone(l.keepAlives), l.op) {
		if op.End == history.Open {
			return record.Never
		}
		quiet = max(quiet, op.Stop)
	}
	return r.Deadline(quiet, 2*l.ttl+ttlSlack, seq)
}

// readAgain looks for a value that was read after it had been found gone.
func readAgain(r *record.Record, k record.Ref, lives []lifetime) *verdict.Violation {
	written := map[string]int64{} // the time by which a value had certainly been written
	for _, l := range lives {
		if l.op.OK() {
			written[l.op.Call.Value] = l.op.End
		}
	}
	for _, l := range lives {
		value, since := l.op.Call.Value, written[l.op.Call.Value]
		var ended *record.Act
		for i := range r.Acts[k] {
			if a := &r.Acts[k][i]; a.Reads && !a.Writes && a.Absent && since > 0 && a.Call > since && (ended == nil || a.Return < ended.Return) {
				ended = a
			}
		}
		if ended == nil || l.deletes {
			continue
		}
		for i := range r.Acts[k] {
			if a := &r.Acts[k][i]; a.Reads && !a.Absent && a.Seen == value && a.Call > ended.Return {
				return verdict.Violationf([]*history.Op{l.op, ended.Op, a.Op}, "%s at %s found %s of %s again, which had expired at %s", a.Op.Kind, show.Time(a.Op.Start), show.Text(value), k, show.Time(ended.Op.Stop))
			}
		}
	}
	return nil
}

// expiredOnReplica looks for a value that a replica still holds long after its TTL.
func expiredOnReplica(r *record.Record, k record.Ref, lives []lifetime) *verdict.Violation {
	for rep, values := range record.Holders(r.History.Replicas, k) {
		value := values[0]
		for _, l := range lives {
			if l.op.Call.Value == value && l.ttl > 0 && r.TimeOf(rep.Seq) > expiryDeadline(r, l, rep.Seq) {
				return verdict.Violationf([]*history.Op{l.op}, "after the heal %s still holds %s of %s, put at %s with a TTL of %v", show.Text(rep.Node), show.Text(value), k, show.Time(l.op.Start), l.ttl)
			}
		}
	}
	return nil
}

// ttlResult returns the result for keys and values with a TTL. It is Invalid if no read found one
// gone.
func ttlResult(c verdict.Compared, gone int) verdict.Result {
	if gone == 0 {
		return verdict.Result{Verdict: verdict.Invalid, Compared: c, Sentence: "no read found an expired key, so expiry was not tested"}
	}
	return verdict.Result{Verdict: verdict.Pass, Compared: c, Stage: "lives", Sentence: fmt.Sprintf("no key expired early or reappeared (%s after expiry)", show.Count(gone, "read"))}
}

// maxWritePause is the longest time between two writes of a writingPeriod. During a longer pause the
// leader may have been unable to end a lease.
const maxWritePause = time.Second

// writingPeriod is a time during which one leader of a cp group kept committing writes. It lasts from
// the answer to the first write to the call of the last one, so no delay makes it too long.
type writingPeriod struct {
	term     uint64
	from, to time.Duration
}

// writingPeriods returns the periods of each group in order. They do not overlap.
func writingPeriods(r *record.Record) map[record.GroupID][]writingPeriod {
	periods := map[record.GroupID][]writingPeriod{}
	for _, op := range r.Ops {
		if op.Mode != "cp" || !op.Write() || !op.OK() || op.Role != "leader" || op.Term == 0 {
			continue
		}
		list := periods[record.GroupOf(op)]
		if n := len(list); n > 0 && list[n-1].term == op.Term && op.Start-list[n-1].to <= maxWritePause {
			list[n-1].to = op.Start
		} else {
			periods[record.GroupOf(op)] = append(list, writingPeriod{op.Term, op.Stop, op.Start})
		}
	}
	return periods
}

// outlivedLeaders checks a strong read that found a value with a TTL. The time during which a leader
// commits writes counts toward a TTL, also during faults and across restarts. So the value must be gone
// when its TTL and ttlSlack of such time have passed.
func outlivedLeaders(r *record.Record, a *record.Act, lives []lifetime, periods map[record.GroupID][]writingPeriod) *verdict.Violation {
	for _, l := range lives {
		if l.op.Call.Value != a.Seen || l.ttl == 0 || !record.Strong(a.Op) {
			continue
		}
		since := countsSince(r, l, a.Call)
		var counted time.Duration
		for _, p := range periods[record.GroupOf(l.op)] {
			if from, to := max(p.from, since), min(p.to, a.Op.Start); from < to {
				counted += to - from
			}
		}
		if counted > l.ttl+ttlSlack {
			return verdict.Violationf([]*history.Op{l.op, a.Op}, "%s at %s found %s, put at %s with a TTL of %v, although leaders had committed writes for %v since %s",
				a.Op.Kind, show.Time(a.Op.Start), show.Text(a.Seen), show.Time(l.op.Start), l.ttl, counted.Round(time.Millisecond), show.Time(since))
		}
	}
	return nil
}

// countsSince returns the time after which the TTL has certainly not begun again, as seen at seq. It
// returns never if the put or a keepalive has no outcome, because that may be applied at any time.
func countsSince(r *record.Record, l lifetime, seq int64) (since time.Duration) {
	for _, op := range append(slices.Clone(l.keepAlives), l.op) {
		if !op.OK() {
			return record.Never
		}
		since = max(since, op.Stop)
	}
	for _, w := range r.History.Faults {
		// A recovery may lose the time that was counted. Stored histories have upgrades from releases that began TTLs again.
		if (w.Fault == "upgrade" || w.Fault == "recover") && w.Begin < seq {
			since = max(since, w.Stop)
		}
	}
	for _, restore := range r.History.Restores {
		if restore.Since < seq {
			since = max(since, restore.T)
		}
	}
	return since
}
