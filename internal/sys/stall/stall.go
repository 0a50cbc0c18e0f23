// Package stall implements the rule for timeouts: limit the time without progress, not the time of a message.
//
// A fixed timeout for a message of any size stops the system on a slow link, because the message is sent again and
// fails again. So code that waits for a transfer uses one of these:
//
//   - [Reader] and [Writer], if it reads or writes the connection itself.
//   - A [Timer], if another goroutine or a library does. That code reports to a [Progress].
//
// A sender also sizes its messages with a [Batch], so that a slow link delivers results steadily.
//
// # Slow or dead
//
// One rule decides whether a silent peer is slow or dead, and [Progress.Left] applies it. A peer is dead when it has
// been silent for a fixed time plus a grace. A transfer that continues after a pause earns a grace of eight times
// that pause, at most [MaxGrace]. Graces do not add up, and a grace shrinks by a second each second until the silence
// begins. So a transfer without recent pauses has only the fixed time.
//
// The grace only lengthens the wait for something that is on its way. It must not delay the start of anything.
//
// The users of the rule differ in their evidence of progress, and in the fixed time:
//
//   - Package liveconn counts the parts of frames, and the peer's receipts for them. It closes a connection after
//     [Timeout]. The calls on that connection extend their soft deadlines for as long.
//   - The client's transport adds its blocked writes to that evidence, for peers that send no receipts.
//   - An ap replica uses the evidence of liveconn to keep a stream, and to say in its acknowledgements that writes are
//     arriving. A write waits for [Timeout] after the last such acknowledgement.
//   - Package raftnet counts the bytes of a request at the receiver, and the receiver's reports at the sender. They
//     wait for 4 s and 2 s, because an election or a commit may depend on it. Once a snapshot has advanced, both
//     wait for 4 s.
//   - Package budget counts each [Large] bytes that a client transfers. It notes no pauses, so that a client cannot keep
//     scarce memory by pausing.
package stall

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Slow is the time from which work counts as slow.
	Slow = 200 * time.Millisecond
	// Timeout is the usual limit on a silence, without the grace.
	Timeout = 3 * time.Second
	// MaxGrace is the most that earlier pauses add to a limit. It is also the longest time for which they count.
	MaxGrace = 15 * time.Second
	// pauseFactor is the ratio of a grace to the pause that has earned it. A congested link loses packets, and TCP
	// doubles its pause after each loss. So the grace covers three losses in a row.
	pauseFactor = 8
)

// Progress records when some work last advanced, and how long it has paused. The zero value has not advanced yet. It is
// safe for concurrent use.
type Progress struct {
	last  atomic.Pointer[time.Time]
	grace atomic.Pointer[grace]
}

// grace is the time that a pause has added to the limit on silence.
type grace struct {
	length   time.Duration
	earnedAt time.Time
}

// at returns what is left of g for a silence that begins at the given time. g may be nil.
func (g *grace) at(since time.Time) time.Duration {
	if g == nil {
		return 0
	}
	return max(g.length-max(since.Sub(g.earnedAt), 0), 0)
}

// Note records that the work has advanced.
func (p *Progress) Note() {
	now := time.Now()
	p.last.Store(&now)
}

// NotePause records that a transfer has just continued after a pause. That alone does not count as progress.
func (p *Progress) NotePause(pause time.Duration) {
	if pause <= 0 {
		return
	}
	now, length := time.Now(), min(pauseFactor*pause, MaxGrace)
	for {
		old := p.grace.Load()
		if old.at(now) >= length || p.grace.CompareAndSwap(old, &grace{length, now}) {
			return
		}
	}
}

// Continue is Note for a transfer that began at the given time, and should advance once in each interval. Any further
// delay was a pause.
func (p *Progress) Continue(began time.Time, interval time.Duration) {
	p.NotePause(p.Idle(began) - interval)
	p.Note()
}

// Idle returns how long the work has not advanced, counting from began at the earliest.
func (p *Progress) Idle(began time.Time) time.Duration { return time.Since(p.idleSince(began)) }

func (p *Progress) idleSince(began time.Time) time.Time {
	if last := p.last.Load(); last != nil && last.After(began) {
		return *last
	}
	return began
}

// Limit returns how long a silence that begins at the given time may last: the fixed time plus the grace.
func (p *Progress) Limit(since time.Time, fixed time.Duration) time.Duration {
	return fixed + p.grace.Load().at(since)
}

// Left returns how much longer to wait for work that began at the given time. The work has stalled unless the result
// is positive.
func (p *Progress) Left(began time.Time, fixed time.Duration) time.Duration {
	since := p.idleSince(began)
	return p.Limit(since, fixed) - time.Since(since)
}

// Advancing reports whether work that began at the given time is slow, and has not stalled. Progress in its first
// moments does not count, so work that stops on fast hardware gets no extra time.
func (p *Progress) Advancing(began time.Time, fixed time.Duration) bool {
	last := p.last.Load()
	return last != nil && last.Sub(began) >= Slow && p.Left(began, fixed) > 0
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

// AfterFunc starts a timer that calls stalled, on its own goroutine, once p has not advanced for limit and its grace.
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
	if left := t.progress.Left(t.began, t.limit); left > 0 {
		t.timer.Reset(left)
		return false
	}
	t.began = time.Time{}
	return true
}
