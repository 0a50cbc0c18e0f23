package cp

import (
	"container/heap"
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
)

// leaseExpiry determines when the group's leases are due. Every replica measures the TTL of a lease
// with its own monotonic clock, from the moment at which it applied the grant or the last renewal.
// That is later than the client's request, so no lease ends too early, whichever replica leads then.
// After a restart it continues with the time that the lease clock has counted. The leader proposes
// the end of the leases that are due. Such a command names the number of renewals that the leader
// knew, and does nothing if the log has another renewal before it.
type leaseExpiry struct {
	wake    chan struct{} // has room for one; filled when a lease is due earlier than all others
	granted chan struct{} // has room for one; filled when the group gets its first lease

	mu     sync.Mutex
	latest map[uint64]deadline
	queue  deadlines // the deadlines in latest, and outdated ones
}

type deadline struct {
	lease    uint64
	renewals uint64
	at       time.Time
}

func newLeaseExpiry(s *state) *leaseExpiry {
	k := &leaseExpiry{wake: make(chan struct{}, 1), granted: make(chan struct{}, 1)}
	k.reset(s)
	return k
}

// reset replaces all deadlines by those of a state that was loaded or restored.
func (k *leaseExpiry) reset(s *state) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.latest, k.queue = make(map[uint64]deadline, len(s.leases)), nil
	for _, l := range s.leases {
		k.add(l, s.timeLeft(l))
	}
}

// update updates the deadlines of leases that applied entries have changed.
func (k *leaseExpiry) update(s *state, changed map[uint64]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id := range changed {
		l := s.leases[id]
		if l == nil {
			delete(k.latest, id)
		} else if d, ok := k.latest[id]; !ok || d.renewals != l.Renewals {
			k.add(l, s.timeLeft(l))
		}
	}
}

// shorten brings forward the deadlines of leases of which the lease clock has counted more than this
// replica. That happens if the replica has applied them late, as after a restart.
func (k *leaseExpiry) shorten(s *state) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	for id, l := range s.leases {
		if left := s.timeLeft(l); k.latest[id].at.Sub(now) > left+minLeaseTick {
			k.add(l, left)
		}
	}
}

func (k *leaseExpiry) add(l *logpb.Lease, left time.Duration) {
	d := deadline{l.Id, l.Renewals, time.Now().Add(left)}
	k.latest[l.Id] = d
	k.push(d)
}

func (k *leaseExpiry) push(d deadline) {
	heap.Push(&k.queue, d)
	if k.queue[0] == d {
		notify(k.wake)
	}
}

// notify fills a channel that has room for one, unless it is full.
func notify(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// untilNext returns the time until the next lease is due, or an hour if there is none.
func (k *leaseExpiry) untilNext() time.Duration {
	_, next := k.due(0)
	return next
}

// due removes leases that are due, at most as many as most, and returns them with the time until
// the next one is due.
func (k *leaseExpiry) due(most int) (list []deadline, next time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	for len(k.queue) > 0 {
		d := k.queue[0]
		switch {
		case k.latest[d.lease] != d:
		case d.at.After(now):
			return list, d.at.Sub(now)
		case len(list) == most:
			return list, 0
		default:
			list = append(list, d)
		}
		heap.Pop(&k.queue)
	}
	return list, time.Hour
}

// putBack puts back leases that due has returned and that could not be ended.
func (k *leaseExpiry) putBack(list []deadline) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range list {
		if k.latest[d.lease] == d {
			k.push(d)
		}
	}
}

// remaining returns the time until a lease is due, or 0 if there is no such lease.
func (k *leaseExpiry) remaining(id uint64) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	d, ok := k.latest[id]
	if !ok {
		return 0
	}
	return max(0, time.Until(d.at))
}

// deadlines is a heap with the earliest deadline on top.
type deadlines []deadline

func (q deadlines) Len() int           { return len(q) }
func (q deadlines) Less(i, j int) bool { return q[i].at.Before(q[j].at) }
func (q deadlines) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *deadlines) Push(x any)        { *q = append(*q, x.(deadline)) }
func (q *deadlines) Pop() any {
	old := *q
	last := old[len(old)-1]
	*q = old[:len(old)-1]
	return last
}

const (
	choreTick   = time.Second // between checks of a growing history, and between attempts to end a lease
	expireBatch = 256         // leases that are ended together
)

// chores does the regular work of the group's leader: it ends leases that are due, cuts the history
// of changes and aborts restores that were given up.
func (r *Replica) chores(ctx context.Context, ra *raft.Raft) {
	tidy := time.NewTimer(choreTick)
	defer tidy.Stop()
	next := time.NewTimer(0)
	defer next.Stop()
	var grown <-chan struct{} // nil until there is nothing to clean up
	for {
		select {
		case <-grown:
			grown = nil
			tidy.Reset(choreTick)
			continue
		case <-tidy.C:
			next := r.growth.next()
			if trimmed, aborted := r.trimHistory(ctx, ra), r.abortRestore(ctx); trimmed && aborted {
				grown = next
			} else {
				tidy.Reset(choreTick)
			}
			continue
		case <-next.C:
		case <-r.machine.leases.wake:
		case <-ctx.Done():
			return
		}
		if !r.leads(ra) {
			next.Reset(choreTick)
			continue
		}
		// The epoch is read before the leases. If a restore comes in between, the TTLs begin again,
		// and a command with the old epoch does nothing.
		epoch := r.machine.epoch()
		list, wait := r.machine.leases.due(expireBatch)
		if failed := r.expire(ctx, list, epoch); len(failed) > 0 {
			r.machine.leases.putBack(failed)
			wait = choreTick
		}
		next.Reset(wait)
	}
}

// expire proposes the end of the leases in list, and returns those that may not have ended.
func (r *Replica) expire(ctx context.Context, list []deadline, epoch uint64) (failed []deadline) {
	ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
	defer cancel()
	done := make([]<-chan outcome, len(list))
	for i, d := range list {
		done[i] = r.enqueue(&logpb.Command{Op: logpb.Command_OP_EXPIRE, Lease: d.lease, Renewals: d.renewals, Epoch: epoch})
	}
	for i, d := range list {
		if !succeeds(ctx, done[i]) {
			failed = append(failed, d)
		}
	}
	return failed
}

// succeeds waits for the result of a command, and reports whether it is no error.
func succeeds(ctx context.Context, done <-chan outcome) bool {
	select {
	case out := <-done:
		return out.err == nil
	case <-ctx.Done():
		return false
	}
}

// trimHistory cuts the history of changes once it is too large or too old. It returns true if there
// was nothing to cut.
func (r *Replica) trimHistory(ctx context.Context, ra *raft.Raft) bool {
	if !r.leads(ra) {
		return false
	}
	v, err := r.wait(ctx, func(*view) bool { return true })
	if err != nil {
		return false
	}
	below, err := v.excess(r.cfg.Compaction.History)
	v.Close()
	switch {
	case err != nil:
		r.fail(err)
	case below > 0:
		ctx, cancel := context.WithTimeout(ctx, enqueueTimeout)
		defer cancel()
		succeeds(ctx, r.enqueue(&logpb.Command{Op: logpb.Command_OP_TRIM, ExpectRevision: below}))
	}
	return err == nil && below == 0
}
