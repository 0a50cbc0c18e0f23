package groupcommit

import (
	"sync"
	"time"
)

const (
	// maxStall is how long a round keeps other batches waiting after it has begun, or committed a batch.
	maxStall = 10 * time.Millisecond
	// maxRound limits that wait in all.
	maxRound = 40 * time.Millisecond
)

// Rounds extends the rule of the package to many queues. Writes that are spread over them would
// otherwise make batches of one or two, each with its own messages and syncs.
//
//   - A batch of 8 or more writes belongs to no round and waits for none.
//   - Smaller batches begin at once, until those in progress have 8 writes together. They are a round.
//   - Further small batches wait until the round is committed and its callers have returned, as a
//     queue does for its own. The callers may take as long as the commits did. Then the batches
//     begin together.
//   - They wait for 10 ms after the last commit, so a queue whose commits hang does not stop the
//     others, and for 40 ms at most.
//
// The zero value is ready to use. It is safe for concurrent use.
type Rounds struct {
	mu      sync.Mutex
	number  uint64        // of the current round
	batches int           // of the round that are not committed
	writes  int           // in these batches
	next    chan struct{} // closed when the next round begins; nil while batches begin at once

	// These are valid while next is not nil.
	missing   int  // callers of the round that have not returned
	committed bool // a batch of the round is committed, so that new writes may be from its callers
	timer     *time.Timer

	began, deadline time.Time // of the last round that others had to wait for
}

// member is a batch that belongs to a round. The zero value belongs to none.
type member struct {
	round  uint64
	writes int
}

// Busy reports whether a round has begun or committed within the last 20 ms. r may be nil.
func (r *Rounds) Busy() bool {
	if r == nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.deadline) < returnWithin
}

// await returns when a small batch may begin.
func (r *Rounds) await() {
	r.mu.Lock()
	next := r.next
	r.mu.Unlock()
	if next != nil {
		<-next
	}
}

// join adds a batch to the current round.
func (r *Rounds) join(writes int) member {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.batches++
	r.writes += writes
	r.missing += writes
	if r.next == nil && r.writes >= manyWrites {
		r.next, r.missing, r.committed = make(chan struct{}), r.writes, false
		r.began = time.Now()
		r.deadline = r.began.Add(maxStall)
		number := r.number
		r.timer = time.AfterFunc(maxStall, func() { r.expire(number) })
	}
	return member{r.number, writes}
}

// leave records that a batch is committed. patience is how long its callers may take to return, at least.
func (r *Rounds) leave(m member, patience time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.round != r.number {
		return
	}
	r.batches--
	r.writes -= m.writes
	r.committed = true
	if r.next == nil {
		return
	}
	took := time.Since(r.began)
	wait := min(maxStall, maxRound-took)
	if r.deadline = time.Now().Add(wait); r.batches == 0 {
		wait = min(wait, max(patience, took))
	}
	r.timer.Reset(wait)
	r.advanceIfDone()
}

// noteWrite records that a write was queued.
func (r *Rounds) noteWrite() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil && r.committed {
		r.missing--
		r.advanceIfDone()
	}
}

// expire ends a round whose time is over.
func (r *Rounds) expire(number uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if number == r.number {
		r.advance()
	}
}

func (r *Rounds) advanceIfDone() {
	if r.batches == 0 && r.missing <= 0 {
		r.advance()
	}
}

// advance begins the next round. The caller holds mu.
func (r *Rounds) advance() {
	r.timer.Stop()
	close(r.next)
	r.next, r.batches, r.writes = nil, 0, 0
	r.number++
}

// AwaitRound waits until a batch may begin that has taken some writes already, and will take the
// queued ones. The committer must call Committed afterwards. Without Rounds it does nothing.
func (q *Queue[W]) AwaitRound(taken int) {
	q.leaveRound(0) // the last batch may have had nothing to commit
	if writes := taken + q.len(); q.rounds != nil && writes > 0 && writes < manyWrites && q.expected == 0 {
		q.rounds.await()
		q.member = q.rounds.join(taken + q.len())
	}
}

func (q *Queue[W]) leaveRound(patience time.Duration) {
	if q.member.writes > 0 {
		q.rounds.leave(q.member, patience)
		q.member = member{}
	}
}

func (q *Queue[W]) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.list) - q.first
}
