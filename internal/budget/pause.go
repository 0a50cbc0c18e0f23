package budget

import (
	"sync"
	"sync/atomic"
	"time"
)

// Memory limits what a connection holds, but not how often. A crowd that ignores rejections would fill the buffers so
// fast that the garbage collector and the storage fall behind. So a connection that has found no room is paced: all
// paced connections together may transfer, or have rejected, turnover times the budget per second. They get equal
// shares, and one that exceeds its share pauses before its next request.
const (
	turnover = 4
	// rejectedCall is what a rejection counts as at least.
	rejectedCall = 128 << 10
	// Pacing ends after pacedTime without a rejection and without a pause of more than longPause.
	pacedTime = 10 * time.Second
	longPause = time.Second
	// maxPause is less than the time for which a gRPC server lets a connection be silent.
	maxPause = 20 * time.Second
	// pauseStep is how often a pausing connection can show that it is alive.
	pauseStep = 100 * time.Millisecond
)

// pace holds the pause of an account.
type pace struct {
	paced atomic.Bool // only changed with mu held

	mu     sync.Mutex
	resume time.Time // when the pause ends
	until  time.Time // when the pacing ends
}

// Rejected reports that the node had no room for a call with a message of size bytes.
func (a *Account) Rejected(size int64) {
	if a == nil {
		return
	}
	a.pace.mu.Lock()
	defer a.pace.mu.Unlock()
	if !a.pace.paced.Swap(true) {
		a.budget.paced.Add(1)
		time.AfterFunc(pacedTime, a.endPacing)
	}
	a.extendPause(max(size, rejectedCall))
	a.pace.until = a.pace.resume.Add(pacedTime)
}

// transferred counts size bytes if the account is paced.
func (a *Account) transferred(size int64) {
	if !a.pace.paced.Load() {
		return
	}
	a.pace.mu.Lock()
	defer a.pace.mu.Unlock()
	if a.extendPause(size) > longPause {
		a.pace.until = a.pace.resume.Add(pacedTime)
	}
}

// extendPause adds the time that size bytes take at the account's share of the rate, and returns the whole pause. It
// must be called with pace.mu held.
func (a *Account) extendPause(size int64) time.Duration {
	now := time.Now()
	seconds := float64(size*a.budget.paced.Load()) / float64(turnover*a.budget.limit)
	pause := min(max(a.pace.resume.Sub(now), 0)+time.Duration(seconds*float64(time.Second)), maxPause)
	a.pace.resume = now.Add(pause)
	return pause
}

func (a *Account) endPacing() {
	a.pace.mu.Lock()
	defer a.pace.mu.Unlock()
	if left := time.Until(a.pace.until); left > 0 {
		time.AfterFunc(left, a.endPacing)
		return
	}
	a.pace.paced.Store(false)
	a.budget.paced.Add(-1)
}

// Pause waits until the connection may begin its next request. It waits by calling sleep, and ends early if that
// returns false. Unless the connection is paced, it takes no lock and reads no clock.
func (a *Account) Pause(sleep func(time.Duration) bool) {
	if a == nil || !a.pace.paced.Load() {
		return
	}
	// A shorter pause is added to the next one.
	for left := a.pauseLeft(); left >= RetryInterval; left = a.pauseLeft() {
		if !sleep(min(left, pauseStep)) {
			return
		}
	}
}

func (a *Account) pauseLeft() time.Duration {
	a.pace.mu.Lock()
	defer a.pace.mu.Unlock()
	return time.Until(a.pace.resume)
}
