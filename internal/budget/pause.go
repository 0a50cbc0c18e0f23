package budget

import (
	"sync"
	"sync/atomic"
	"time"
)

// Memory limits what a connection holds, but not how often. A crowd that ignores rejections would fill the buffers so
// fast that the garbage collector and the storage fall behind. So a connection that has found no room is paced: all
// paced connections together may transfer, or have rejected, about turnover times the budget per second. They get equal
// shares, and one that exceeds its share pauses before its next request.
//
// A pause also holds up the small calls of its connection. So a single client causes none, and a burst a short one.
const (
	turnover = 4
	// rejectedCall is what a rejection counts as at least.
	rejectedCall = 128 << 10
	// A pause is at most firstPause longer than the connection has been paced. The Go client soon moves its large calls
	// to a connection of their own.
	firstPause = 500 * time.Millisecond
	// Pacing ends after calmTime without a rejection and without a pause of more than longPause.
	calmTime  = 10 * time.Second
	longPause = time.Second
	// fewPaced connections are no crowd, and do not pause. One Go client has as many.
	fewPaced = 4
	// maxPause is less than the time for which a gRPC server lets a connection be silent.
	maxPause = 20 * time.Second
	// pauseStep is how often a pausing connection can show that it is alive.
	pauseStep = 100 * time.Millisecond
)

// pace holds the pause of an account.
type pace struct {
	paced atomic.Bool // only changed with mu held

	mu     sync.Mutex
	since  time.Time // when the pacing began
	calm   time.Time // when it ends
	resume time.Time // when the pause ends
	closed bool
}

// Rejected reports that the node had no room for a call with a message of size bytes.
func (a *Account) Rejected(size int64) {
	if a == nil {
		return
	}
	p := &a.pace
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	if !p.paced.Swap(true) {
		p.since = time.Now()
		a.budget.paced.Add(1)
		time.AfterFunc(calmTime, a.endPacingIfCalm)
	}
	a.extendPause(max(size, rejectedCall))
	p.calm = p.resume.Add(calmTime)
}

// transferred counts size bytes if the account is paced.
func (a *Account) transferred(size int64) {
	p := &a.pace
	if !p.paced.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.extendPause(size) > longPause {
		p.calm = p.resume.Add(calmTime)
	}
}

// extendPause adds the time that size bytes take at the account's share of the rate, and returns the whole pause. It
// must be called with pace.mu held.
func (a *Account) extendPause(size int64) time.Duration {
	p, now := &a.pace, time.Now()
	crowd := max(a.budget.paced.Load()-fewPaced, 0)
	seconds := float64(size*crowd) / float64(turnover*a.budget.limit)
	pause := max(p.resume.Sub(now), 0) + time.Duration(seconds*float64(time.Second))
	pause = min(pause, firstPause+now.Sub(p.since), maxPause)
	p.resume = now.Add(pause)
	return pause
}

func (a *Account) endPacingIfCalm() {
	p := &a.pace
	p.mu.Lock()
	defer p.mu.Unlock()
	if left := time.Until(p.calm); left > 0 && !p.closed {
		time.AfterFunc(left, a.endPacingIfCalm)
	} else if p.paced.Swap(false) {
		a.budget.paced.Add(-1)
	}
}

// closePace gives the share of a closed connection to the others.
func (a *Account) closePace() {
	a.pace.mu.Lock()
	a.pace.closed = true
	a.pace.mu.Unlock()
	a.endPacingIfCalm()
}

// Pause waits until the connection may begin its next request. It waits by calling sleep, and ends early if that
// returns false. The next request then waits for the rest. Unless the connection is paced, Pause takes no lock and
// reads no clock.
func (a *Account) Pause(sleep func(time.Duration) bool) {
	if a == nil || !a.pace.paced.Load() {
		return
	}
	a.pace.mu.Lock()
	end := a.pace.resume
	a.pace.mu.Unlock()
	// A shorter pause is added to the next one.
	for left := time.Until(end); left >= RetryInterval; left = time.Until(end) {
		if !sleep(min(left, pauseStep)) {
			return
		}
	}
}
