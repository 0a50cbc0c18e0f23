package admission

import (
	"math/bits"
	"time"
)

const (
	// callBytes is what a call costs in addition to its data.
	callBytes = 64
	// sizeClasses is the number of ranges of sizes that have a minimum of their own.
	sizeClasses = 6
	// A call is not late before it has taken leastDelay more than the minimum, or firstLate if that is unknown. Lower
	// values make the onset of an overload cheaper, and hold up more calls whose latency has risen for another reason.
	leastDelay, firstLate = 150 * time.Millisecond, 250 * time.Millisecond
	// longQueue limits the queue at a fast bottleneck, however long the timeouts are. Other calls must pass it too.
	longQueue = time.Second
)

// call is what a gate knows of one call. The argument least of its methods is the recent minimum of the time that
// such calls take, or 0 if that is unknown.
type call struct {
	// size is in bytes, or Usual.
	size int
	// timeout is the time from the call's arrival to end, its deadline.
	timeout time.Duration
	end     instant
	// soft is set for a waiting call whose deadline extends while data moves.
	soft bool
	// relayed is set for a waiting call that has passed an earlier gate.
	relayed bool
	// resumed is set if the call may only fetch an earlier result, so that its time is no minimum.
	resumed bool

	// The remaining fields are set on admission. load is the cost of this call and of those that were in progress.
	number, cost, load int
	admittedAt         instant
}

// arrivedAt returns when the call came to the gate.
func (c *call) arrivedAt() instant { return c.end.Add(-c.timeout) }

// timeLeft returns the time until the deadline, without its extensions.
func (c *call) timeLeft(now instant) time.Duration { return c.end.Sub(now) }

// took returns the time since the call was admitted. It is never 0, which would mean an unknown minimum.
func (c *call) took(now instant) time.Duration { return max(now.Sub(c.admittedAt), 1) }

// overdue reports whether the call has used half of its timeout.
func (c *call) overdue(now instant) bool { return c.timeLeft(now) <= c.timeout/2 }

// class returns the range of the call's size: up to Small, and then up to each fourfold size.
func (c *call) class() int {
	multiples := uint(max(c.cost-callBytes-1, 0) / Small)
	return min((bits.Len(multiples)+1)/2, sizeClasses-1)
}

// lateAfter returns the time after which the call may have met a queue. If its timeout is short, that is half of it.
func (c *call) lateAfter(least time.Duration) time.Duration {
	if least == 0 {
		return min(firstLate, c.slowAfter(0))
	}
	jitter := least / 4
	if c.class() == 0 {
		jitter += least // group commit makes a call wait for the sync or the round trip before its own
	}
	delay := max(jitter, min(leastDelay, c.slowAfter(least)-least))
	if c.timeout <= least { // it misses its deadline without any queue
		return least + delay
	}
	return min(least+delay, c.target(least), (least+c.timeout)/2)
}

// neverLateWithin returns a time that lateAfter exceeds or equals for every minimum. Nearly all calls are faster.
func (c *call) neverLateWithin() time.Duration { return min(leastDelay, c.timeout/2) }

// slowAfter returns the time after which a late call shows an overload: half of its timeout, or less if that is long.
func (c *call) slowAfter(least time.Duration) time.Duration {
	return min(c.timeout/2, max(longQueue, 4*least))
}

// target returns how long the call should take behind a full window.
func (c *call) target(least time.Duration) time.Duration {
	return max(c.slowAfter(least)*11/10, min(least*5/4, c.timeout))
}
