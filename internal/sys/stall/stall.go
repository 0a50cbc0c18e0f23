// Package stall implements the rule for timeouts: limit the time without progress, not the time of a message.
//
// A fixed timeout for a message of any size stops the system on a slow link, because the message is sent again and
// fails again. So code that waits for a transfer uses one of these:
//
//   - [Reader] and [Writer], if it reads or writes the connection itself.
//   - A [Timer], if another goroutine or a library does. That code reports to a [Progress].
//
// A sender also sizes its messages with a [Batch], so that a slow link delivers results steadily.
package stall

import (
	"sync"
	"sync/atomic"
	"time"
)

// Progress records when some work last advanced. The zero value has not advanced yet. It is safe for concurrent use.
type Progress struct {
	last atomic.Pointer[time.Time]
}

// Note records that the work has advanced.
func (p *Progress) Note() {
	now := time.Now()
	p.last.Store(&now)
}

// Idle returns how long the work has not advanced, counting from began at the earliest.
func (p *Progress) Idle(began time.Time) time.Duration {
	if last := p.last.Load(); last != nil && last.After(began) {
		began = *last
	}
	return time.Since(began)
}

// Slow is the time from which work counts as slow.
const Slow = 200 * time.Millisecond

// Advancing reports whether work that began at the given time is slow, and has advanced within limit. Progress in
// its first moments does not count, so work that stops on fast hardware gets no extra time.
func (p *Progress) Advancing(began time.Time, limit time.Duration) bool {
	last := p.last.Load()
	return last != nil && last.Sub(began) >= Slow && time.Since(*last) < limit
}

// Timer calls a function when work has made no progress for some time. It is safe for concurrent use.
type Timer struct {
	progress *Progress
	limit    time.Duration
	stalled  func()

	mu    sync.Mutex
	timer *time.Timer
	// began is the time of the last Reset. It is zero while the timer is stopped.
	began time.Time
}

// AfterFunc starts a timer that calls stalled, on its own goroutine, once p has not advanced for limit.
func (p *Progress) AfterFunc(limit time.Duration, stalled func()) *Timer {
	t := &Timer{progress: p, limit: limit, stalled: stalled, began: time.Now()}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer = time.AfterFunc(limit, t.check)
	return t
}

// Reset starts the timer again, even if it has fired or was stopped.
func (t *Timer) Reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = time.Now()
	t.timer.Reset(t.limit)
}

// Stop stops the timer. It does not wait for a call of the function that has begun.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = time.Time{}
	t.timer.Stop()
}

func (t *Timer) check() {
	if t.expire() {
		t.stalled()
	}
}

// expire reports whether the work has stalled. If it has advanced instead, expire schedules the next check.
func (t *Timer) expire() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		return false
	}
	if left := t.limit - t.progress.Idle(t.began); left > 0 {
		t.timer.Reset(left)
		return false
	}
	t.began = time.Time{}
	return true
}
