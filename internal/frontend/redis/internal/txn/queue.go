package txn

import (
	"context"
	"fmt"
	"hash/maphash"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// maxWait is the time after which a job begins no further attempt.
	maxWait = 5 * time.Second
	// A batch has at most maxBatch jobs. It takes no further one after batchTime, or beyond batchKeys keys.
	maxBatch  = 128
	batchKeys = 128
	batchTime = 50 * time.Millisecond

	// A node that has committed to a key without a break, for streakRounds rounds and for streakTime, pauses.
	// Otherwise a node that is further from the leader would lose every race.
	streakRounds = 8
	streakTime   = 100 * time.Millisecond
	streakSlots  = 4096

	// After gateAfter conflicts in a row, plain writes of this node wait for up to as many further attempts.
	gateAfter = 3
)

// Queues orders the jobs of a node that have keys in common. The zero value is ready, and it is safe for
// concurrent use.
type Queues struct {
	// RoundTrip, if set, returns the longest round trip to another node. It must not wait.
	RoundTrip func(context.Context) time.Duration
	// Memory, if set, is charged with the keys and values of the overlays.
	Memory *budget.Budget

	recent recentCommits

	mu      sync.Mutex
	claims  map[claimed]*claim
	gates   map[claimed]chan struct{} // without users
	gated   atomic.Int32              // len(gates)
	streaks [streakSlots]streak       // by the hash of a key
}

// claimed is a key. Jobs of different users never share a commit, because that is sent with the rights of one.
type claimed struct{ keyspace, user, key string }

// claim sends the jobs that use a key to one queue.
type claim struct {
	queue *queue
	jobs  int
}

// queue holds jobs in the order of their arrival. The goroutine of the first one runs them.
type queue struct{ jobs []*waiter }

// waiter is a job in a queue.
type waiter struct {
	Job
	ctx      context.Context
	claims   []claimed
	deadline time.Time
	wake     chan struct{} // gets a value when the job is done, or has become the first
	alone    bool          // it shares no commit, because it may be the reason why one fails

	done    bool
	wrote   bool
	deleted bool // the commit has deleted the first key
	proof   store.Proof
	err     error
}

// streak is a series of commits to a key, each of which began right after the one before.
type streak struct {
	key          uint64
	began, ended time.Time
	rounds       int
}

var streakSeed = maphash.MakeSeed()

// enqueue runs a job on an overlay when it is its turn. A job that waits ignores its context, because
// those before it end in time.
func (q *Queues) enqueue(ctx context.Context, j Job) (store.Proof, error) {
	w := &waiter{Job: j, ctx: ctx, deadline: time.Now().Add(maxWait), wake: make(chan struct{}, 1), alone: j.watchesAbsentKey()}
	w.Keys = slices.AppendSeq(slices.Clip(j.Keys), maps.Keys(j.Watched))
	for _, key := range w.Keys {
		w.claims = append(w.claims, claimed{j.Keyspace.Name(), protocol.UserOf(ctx), key})
	}
	line, first := q.add(w)
	if !first {
		<-w.wake
	}
	if !w.done {
		q.lead(line, w)
	}
	return w.proof, w.err
}

// add appends a job to the queue of one of its keys, or to a new one, and reports whether it is the first.
func (q *Queues) add(w *waiter) (line *queue, first bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.claims == nil {
		q.claims, q.gates = make(map[claimed]*claim), make(map[claimed]chan struct{})
	}
	line = new(queue)
	if i := slices.IndexFunc(w.claims, func(key claimed) bool { return q.claims[key] != nil }); i >= 0 {
		line = q.claims[w.claims[i]].queue
	}
	for _, key := range w.claims {
		if q.claims[key] == nil {
			q.claims[key] = &claim{queue: line}
		}
		q.claims[key].jobs++
	}
	line.jobs = append(line.jobs, w)
	return line, len(line.jobs) == 1
}

// finish removes the first jobs of a queue, and wakes them and the next one.
func (q *Queues) finish(line *queue, batch []*waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, w := range batch {
		for _, key := range w.claims {
			if q.claims[key].jobs--; q.claims[key].jobs == 0 {
				delete(q.claims, key)
			}
		}
		if w.done = true; i > 0 {
			w.wake <- struct{}{}
		}
	}
	if line.jobs = slices.Delete(line.jobs, 0, len(batch)); len(line.jobs) > 0 {
		line.jobs[0].wake <- struct{}{}
	}
}

// nextBatch returns the first jobs of a queue. They have arrived before the keys are read, as linearizability
// requires.
func (q *Queues) nextBatch(line *queue) (batch []*waiter, keys []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range line.jobs {
		if len(batch) > 0 && (len(batch) == maxBatch || len(keys)+len(w.Keys) > batchKeys || w.alone || batch[0].alone) {
			break
		}
		batch, keys = append(batch, w), append(keys, w.Keys...)
	}
	return batch, keys
}

// lead makes attempts until the first job of the queue is done, with others that share its commit.
func (q *Queues) lead(line *queue, first *waiter) {
	done, open := []*waiter{first}, func() {}
	defer func() {
		open()
		q.finish(line, done)
	}()
	q.yield(first)
	_ = sleep.For(first.ctx, q.farNodePause(first)) // the loop checks the context
	for conflicts := 0; time.Now().Before(first.deadline) && first.ctx.Err() == nil; conflicts++ {
		if conflicts > 0 && conflicts%gateAfter == 0 {
			open()
			open = q.closeGates(first)
		}
		began := time.Now()
		if batch := q.attempt(q.nextBatch(line)); batch != nil {
			done = batch
			if slices.ContainsFunc(batch, func(w *waiter) bool { return w.wrote }) {
				q.extendStreak(first, began)
				q.recent.add(first.claims, first.deleted, time.Now())
			}
			return
		}
	}
	first.err = &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("the transaction did not get its turn within %v: others write its keys, or their group is slow", maxWait), Try: "again"}
}

// attempt runs jobs and commits them. It returns those that are done, or nil if they must run again.
func (q *Queues) attempt(batch []*waiter, keys []string) []*waiter {
	first := batch[0]
	memory := &budget.Meter{Account: q.Memory.Open(func() bool { return false })} // the jobs of several connections share it
	defer func() { memory.Account.Release(memory.Finish()) }()
	o := newOverlay(first.ctx, first.Job, first.deadline, memory)
	o.prefetch(keys)
	batch = runBatch(o, batch)
	r, snapshot, err := o.commit()
	if snapshot != nil {
		batch = runBatch(snapshot, batch)
		r, _, err = snapshot.commit()
	}
	if e := store.AsError(err); len(batch) > 1 && e != nil && !e.MaybeApplied() && !e.Retryable() {
		for _, w := range batch {
			w.alone = true
		}
		return nil
	}
	// A read does not show that an absent key was written. A commit checks that, but does not tell why it has failed.
	committed := r.Held && first.wrote
	if err == nil && !committed && first.err != ErrChanged && first.watchesAbsentKey() {
		err = first.checkWatched(first.ctx)
	}
	if err == nil && !r.Held {
		return nil
	}
	first.deleted = len(first.Keys) > 0 && o.entry(first.Keys[0]).deleted
	for _, w := range batch {
		w.conclude(first, r.Proof, err)
	}
	return batch
}

// runBatch runs jobs on an overlay until it has no time or room left, and returns those that have run.
func runBatch(o *overlay, batch []*waiter) []*waiter {
	began := time.Now()
	for i, w := range batch {
		if i > 0 && (time.Since(began) > batchTime || len(o.order) > batchKeys || o.bytes+o.written > store.MaxRequest) {
			return batch[:i]
		}
		w.wrote, w.err = o.run(w.Job)
	}
	return batch
}

// conclude gives a job the outcome of the commit, which was made in the session of the first job.
func (w *waiter) conclude(first *waiter, proof store.Proof, err error) {
	if err == nil && w.Session != first.Session && w.Session.Join(first.Session.Token()) != nil {
		err = &store.Error{Code: store.Unknown, Msg: "the session of the connection cannot remember the transaction", Try: "a new connection"}
	}
	switch {
	case err == nil:
		w.proof = proof
	case w.wrote:
		w.err = err
	default:
		w.err = AsRead(err)
	}
}

// extendStreak notes a commit to the first key of a job, whose attempt began at that time. A deletion ends
// the streak, as when a lock is released: others can commit whenever they find the key absent again.
func (q *Queues) extendStreak(w *waiter, began time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s, hash := q.streakOf(w)
	now := time.Now()
	if s.key != hash || w.deleted || began.Sub(s.ended) > 2*now.Sub(began) {
		*s = streak{key: hash, began: began}
	}
	s.ended = now
	s.rounds++
}

// yield waits for a few rounds if this node has kept the first key of a job busy for long.
func (q *Queues) yield(w *waiter) {
	q.mu.Lock()
	pause := time.Duration(0)
	if s, hash := q.streakOf(w); s.key == hash && s.rounds >= streakRounds && s.ended.Sub(s.began) >= streakTime {
		round := s.ended.Sub(s.began) / time.Duration(s.rounds)
		pause = min(2*round+rand.N(3*round), maxWait/5) - time.Since(s.ended)
		*s = streak{}
	}
	q.mu.Unlock()
	_ = sleep.For(w.ctx, pause) // the caller checks the context
}

// streakOf must be called with mu held.
func (q *Queues) streakOf(w *waiter) (s *streak, hash uint64) {
	if len(w.claims) == 0 {
		return new(streak), 0
	}
	hash = maphash.Comparable(streakSeed, w.claims[0])
	return &q.streaks[hash%streakSlots], hash
}

// closeGates makes plain writes to the keys of a job wait until open is called.
func (q *Queues) closeGates(w *waiter) (open func()) {
	gate := make(chan struct{})
	each := func(f func(key claimed)) {
		q.mu.Lock()
		defer q.mu.Unlock()
		for _, key := range w.claims {
			f(claimed{keyspace: key.keyspace, key: key.key})
		}
		q.gated.Store(int32(len(q.gates)))
	}
	each(func(key claimed) { q.gates[key] = gate })
	return func() {
		each(func(key claimed) {
			if q.gates[key] == gate {
				delete(q.gates, key)
			}
		})
		close(gate)
	}
}

// GiveWay waits while a job that keeps losing to other writes of the key makes a few attempts. Plain writes
// call it first.
func (q *Queues) GiveWay(keyspace, key string) {
	if q.gated.Load() == 0 {
		return
	}
	q.mu.Lock()
	gate := q.gates[claimed{keyspace: keyspace, key: key}]
	q.mu.Unlock()
	if gate != nil {
		<-gate
	}
}
