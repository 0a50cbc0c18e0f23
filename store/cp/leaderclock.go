package cp

import (
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// leaderClock provides the times that a leader proposes, in milliseconds. It continues from the
// time in the state, at the pace of this machine's monotonic clock. So a jump of the wall clock
// does not age sessions, and a leader is never ahead of its predecessors by more than the time that
// has passed. Only for the first entry of a group does it read the wall clock, so that the times
// are near the real time.
//
// Only one goroutine, the proposer, uses it. It is ready to use once wall is set.
type leaderClock struct {
	base int64         // the time that was proposed
	at   time.Duration // when mono had this value
	set  bool
	mono func() time.Duration // monotonic time since an arbitrary moment
	wall func() time.Time
}

// now returns the time to propose if the state's time is stateLeaderMs. It is never below that, nor
// below an earlier result.
func (c *leaderClock) now(stateLeaderMs int64) int64 {
	if c.mono == nil {
		began := time.Now()
		c.mono = func() time.Duration { return time.Since(began) }
	}
	t := c.mono()
	if c.set {
		if ms := c.base + (t - c.at).Milliseconds(); ms >= stateLeaderMs {
			return ms
		}
	}
	// This is the first call, or other nodes led meanwhile and their clocks were faster.
	c.base, c.at, c.set = stateLeaderMs, t, true
	if c.base == 0 {
		c.base = c.wall().UnixMilli()
	}
	return c.base
}

// stopwatch measures the time between the entries that a leader proposes in one term. The state adds
// these times up in its lease clock.
type stopwatch struct {
	term uint64
	last time.Time
}

// measure adds the time since the last call to an entry that is proposed in the given term. The caller
// has just read the term.
func (w *stopwatch) measure(entry *logpb.Batch, term uint64) {
	now := time.Now()
	if term != w.term {
		w.term, w.last = term, now
		return
	}
	elapsed := now.Sub(w.last).Truncate(time.Millisecond)
	if elapsed > 0 {
		w.last = w.last.Add(elapsed)
		entry.ElapsedMs, entry.Term = elapsed.Milliseconds(), term
	}
}
