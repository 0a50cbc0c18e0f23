package check

import (
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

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
func (r *record) writingPeriods() map[groupID][]writingPeriod {
	periods := map[groupID][]writingPeriod{}
	for _, op := range r.ops {
		if op.Mode != "cp" || !op.Write() || !op.OK() || op.Role != "leader" || op.Term == 0 {
			continue
		}
		list := periods[groupIDOf(op)]
		if n := len(list); n > 0 && list[n-1].term == op.Term && op.Start-list[n-1].to <= maxWritePause {
			list[n-1].to = op.Start
		} else {
			periods[groupIDOf(op)] = append(list, writingPeriod{op.Term, op.Stop, op.Start})
		}
	}
	return periods
}

// outlivedLeaders checks a strong read that found a value with a TTL. The time during which a leader
// commits writes counts toward a TTL, also during faults and across restarts. So the value must be gone
// when its TTL and ttlSlack of such time have passed.
func (r *record) outlivedLeaders(a *act, lives []lifetime, periods map[groupID][]writingPeriod) *violation {
	for _, l := range lives {
		if l.op.Call.Value != a.seen || l.ttl == 0 || !strong(a.op) {
			continue
		}
		since := r.countsSince(l, a.call)
		var counted time.Duration
		for _, p := range periods[groupIDOf(l.op)] {
			if from, to := max(p.from, since), min(p.to, a.op.Start); from < to {
				counted += to - from
			}
		}
		if counted > l.ttl+ttlSlack {
			return violationf([]*history.Op{l.op, a.op}, "%s at %s found %s, put at %s for %v, although leaders had committed writes for %v since %s",
				a.op.Kind, at(a.op.Start), show(a.seen), at(l.op.Start), l.ttl, counted.Round(time.Millisecond), at(since))
		}
	}
	return nil
}

// countsSince returns the time after which the TTL has certainly not begun again, as seen at seq. It
// returns never if the put or a keepalive has no outcome, because that may be applied at any time.
func (r *record) countsSince(l lifetime, seq int64) (since time.Duration) {
	for _, op := range append(slices.Clone(l.keepAlives), l.op) {
		if !op.OK() {
			return never
		}
		since = max(since, op.Stop)
	}
	for _, w := range r.h.Faults {
		// An earlier release begins TTLs again, and a recovery may lose the time that was counted.
		if (w.Fault == "upgrade" || w.Fault == "recover") && w.Begin < seq {
			since = max(since, w.Stop)
		}
	}
	return since
}
