// Package groupcommit queues the writes of many callers for one goroutine, the committer, which
// commits them in batches.
//
// A batch of many writes costs little more than a batch of a few. A committer that takes only the
// queued writes splits busy callers into two groups that take turns, and each group pays for a
// whole commit. So a batch waits for the callers of the batch before it, by this rule:
//
//   - After a batch of fewer than 8 writes, nothing waits. A lone writer is never delayed.
//   - After a larger batch, the next one expects as many writes, plus those that were queued
//     already, unless it begins 10 ms or more later.
//   - The wait ends when these writes have come, when they fill a batch, or after the time that a
//     caller loses by missing a batch. That timeout is kept between 0.8 and 3 ms.
//
// [Rounds] applies the rule to the small batches of many queues together.
package groupcommit

import (
	"sync"
	"time"
)

// These are the figures of the rule in the package comment.
const (
	manyWrites   = 8
	returnWithin = 10 * time.Millisecond
	minWait      = 800 * time.Microsecond
	maxWait      = 3 * time.Millisecond
)

// keptRoom is the largest capacity that an empty queue keeps, because a node may have hundreds.
const keptRoom = 64

// Limit is a number of writes and the sum of their sizes.
type Limit struct{ Writes, Bytes int }

// Queue holds writes in the order of their arrival. Any goroutine may call Put, Len and Bytes. Only the
// committer calls the other methods.
type Queue[W any] struct {
	limit, batch Limit
	size         func(W) int
	ready        chan struct{} // holds a value while the queue has the wanted writes
	rounds       *Rounds       // may be nil

	mu     sync.Mutex
	list   []W
	first  int // index of the oldest write in list
	bytes  int
	wanted int // 1, unless the committer waits for more

	// Only the committer uses these.
	expected  int // writes of the next batch
	committed time.Time
	timeout   time.Duration
	deadline  time.Time // zero until the next batch begins to wait
	timer     *time.Timer
	member    member // the batch in progress, if it belongs to a round
}

// New returns a queue that holds at most limit. A wait ends when the queued writes fill a batch.
// The size of a write must not change while it is queued. rounds may be nil.
func New[W any](limit, batch Limit, size func(W) int, rounds *Rounds) *Queue[W] {
	return &Queue[W]{limit: limit, batch: batch, size: size, rounds: rounds, ready: make(chan struct{}, 1), wanted: 1}
}

// Put adds a write, or returns false if the queue is full.
func (q *Queue[W]) Put(w W) bool {
	size := q.size(w)
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.list)-q.first >= q.limit.Writes || q.bytes+size > q.limit.Bytes {
		return false
	}
	if len(q.list) == cap(q.list) && q.first > len(q.list)/2 { // a queue that is never empty must not grow
		n := copy(q.list, q.list[q.first:])
		clear(q.list[n:])
		q.list, q.first = q.list[:n], 0
	}
	q.list = append(q.list, w)
	q.bytes += size
	q.signal()
	if q.rounds != nil {
		q.rounds.noteWrite()
	}
	return true
}

// Len returns the number of queued writes.
func (q *Queue[W]) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.list) - q.first
}

// Bytes returns the size of the queued writes.
func (q *Queue[W]) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return int64(q.bytes)
}

// Ready returns a channel that has a value while a write is queued. The committer must call Take or
// Next after it has received the value.
func (q *Queue[W]) Ready() <-chan struct{} { return q.ready }

// Take removes and returns the oldest write, or the zero W if there is none. It does not wait.
func (q *Queue[W]) Take() (w W) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.first == len(q.list) {
		return w
	}
	w, q.list[q.first] = q.list[q.first], w
	q.first++
	q.bytes -= q.size(w)
	if q.first == len(q.list) {
		q.list, q.first = q.list[:0], 0
		if cap(q.list) > keptRoom {
			q.list = nil
		}
	}
	q.signal()
	return w
}

// Committed reports a batch whose callers are about to be answered. The number of callers counts
// those that are free to write again, and missed is the time that one loses by missing a batch.
func (q *Queue[W]) Committed(callers int, missed time.Duration) {
	timeout := min(max(missed, minWait), maxWait)
	q.leaveRound(timeout)
	if q.expected = 0; callers < manyWrites {
		return
	}
	q.committed, q.timeout, q.deadline = time.Now(), timeout, time.Time{}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.expected = min(callers+len(q.list)-q.first, q.batch.Writes)
}

// Await waits until the queue has all writes that are expected for a batch which has taken some
// already. It wakes the committer only once.
func (q *Queue[W]) Await(taken int) { q.await(q.expected - taken) }

// Next is like Take, but waits for a write if the batch has taken fewer than are expected. It is for
// a committer that works on each write while the others are on their way.
func (q *Queue[W]) Next(taken int) W {
	q.await(min(q.expected-taken, 1))
	return q.Take()
}

// await waits until n writes are queued, as long as the rule allows.
func (q *Queue[W]) await(n int) {
	if n <= 0 || n == 1 && len(q.ready) > 0 {
		return
	}
	now := time.Now()
	if q.deadline.IsZero() && now.Sub(q.committed) < returnWithin {
		q.deadline = now.Add(q.timeout)
	}
	if !now.Before(q.deadline) {
		q.expected = 0
		return
	}
	defer q.want(1)
	if q.want(n) {
		return
	}
	if q.timer == nil {
		q.timer = time.NewTimer(q.deadline.Sub(now))
	} else {
		q.timer.Reset(q.deadline.Sub(now))
	}
	defer q.timer.Stop()
	select {
	case <-q.ready:
	case <-q.timer.C:
	}
}

// want sets how many writes make the queue ready, and reports whether it is.
func (q *Queue[W]) want(n int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.wanted = n
	return q.signal()
}

// signal fills or empties ready, and reports whether the queue has the wanted writes or a full
// batch. It must be called with mu held.
func (q *Queue[W]) signal() bool {
	if len(q.list)-q.first >= q.wanted || q.bytes >= q.batch.Bytes {
		select {
		case q.ready <- struct{}{}:
		default:
		}
		return true
	}
	select {
	case <-q.ready:
	default:
	}
	return false
}
