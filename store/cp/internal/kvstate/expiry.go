package kvstate

import (
	"container/heap"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
	"github.com/dialkv/dialkv/store/cp/internal/wake"
)

// The lease clock lets a TTL continue after a restart. Each log entry says how much time has passed at
// its leader since that leader's entry before, and the state adds these times up. They never overlap,
// because the entries of a term are proposed before those of the next. Time without a leader does not
// count. So the clock may be slow but is never fast, and no lease ends early.
//
// The clock only affects when a leader proposes the end of a lease. It need not be equal on all
// replicas, and it stands still on those of releases that do not know it.

// advanceLeaseClock adds the time of an entry. An entry that entered the log in a later term than it was
// measured in may cover the time of another leader.
func (s *state) advanceLeaseClock(batch *logpb.Batch, entry raftgroup.Entry) {
	if ms := batch.GetElapsedMs(); batch.GetTerm() == entry.Term && ms > 0 && ms < maxLeaderMS-s.meta.LeaseClockMs {
		s.meta.LeaseClockMs += ms
	}
}

// checkLeaseClock begins all TTLs again if the state was changed without the lease clock: by an earlier
// release, or by a restore.
func (s *state) checkLeaseClock() {
	if s.meta.LeaseClockIndex != s.meta.AppliedIndex {
		s.meta.LeaseFloorMs, s.meta.LeaseClockIndex = s.meta.LeaseClockMs, s.meta.AppliedIndex
	}
}

// timeLeft returns the TTL of a lease, less the time that the lease clock has counted since its renewal.
func (s *state) timeLeft(l *logpb.Lease) time.Duration {
	// The clock counts whole milliseconds, so the first one may have begun before the renewal.
	elapsed := max(0, s.meta.LeaseClockMs-max(l.RenewedMs, s.meta.LeaseFloorMs)-1)
	if mutant.RestartTTLs {
		elapsed = 0
	}
	return time.Duration(l.TtlMs-elapsed) * time.Millisecond
}

// MinLeaseTick is the shortest time between two entries that a leader proposes only for the lease clock.
const MinLeaseTick = 250 * time.Millisecond

// Expiry determines when the group's leases are due. Every replica measures the TTL of a lease
// with its own monotonic clock, from the moment at which it applied the grant or the last renewal.
// That is later than the client's request, so no lease ends too early, whichever replica leads then.
// After a restart it continues with the time that the lease clock has counted. The leader proposes
// the end of the leases that are due. Such a command names the number of renewals that the leader
// knew, and does nothing if the log has another renewal before it.
type Expiry struct {
	earlier chan struct{}
	granted chan struct{}

	mu     sync.Mutex
	latest map[uint64]Deadline
	queue  deadlines // the deadlines in latest, and outdated ones
}

// Deadline is the end of a lease, unless it has more renewals by then.
type Deadline struct {
	Lease    uint64
	Renewals uint64
	at       time.Time
}

func newExpiry(s *state) *Expiry {
	k := &Expiry{earlier: make(chan struct{}, 1), granted: make(chan struct{}, 1)}
	k.reset(s)
	return k
}

// Earlier returns a channel that gets a value when a lease is due earlier than all others.
func (k *Expiry) Earlier() <-chan struct{} { return k.earlier }

// Granted returns a channel that gets a value when the group gets its first lease.
func (k *Expiry) Granted() <-chan struct{} { return k.granted }

// reset replaces all deadlines by those of a state that was loaded or restored.
func (k *Expiry) reset(s *state) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.latest, k.queue = make(map[uint64]Deadline, len(s.leases)), nil
	for _, l := range s.leases {
		k.add(l, s.timeLeft(l))
	}
}

// update updates the deadlines of leases that applied entries have changed.
func (k *Expiry) update(s *state, changed map[uint64]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for id := range changed {
		l := s.leases[id]
		if l == nil {
			delete(k.latest, id)
		} else if d, ok := k.latest[id]; !ok || d.Renewals != l.Renewals {
			k.add(l, s.timeLeft(l))
		}
	}
}

// shorten brings forward the deadlines of leases of which the lease clock has counted more than this
// replica. That happens if the replica has applied them late, as after a restart.
func (k *Expiry) shorten(s *state) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	for id, l := range s.leases {
		if left := s.timeLeft(l); k.latest[id].at.Sub(now) > left+MinLeaseTick {
			k.add(l, left)
		}
	}
}

func (k *Expiry) add(l *logpb.Lease, left time.Duration) {
	d := Deadline{l.Id, l.Renewals, time.Now().Add(left)}
	k.latest[l.Id] = d
	k.push(d)
}

func (k *Expiry) push(d Deadline) {
	heap.Push(&k.queue, d)
	if k.queue[0] == d {
		wake.Notify(k.earlier)
	}
}

// UntilNext returns the time until the next lease is due, or an hour if there is none.
func (k *Expiry) UntilNext() time.Duration {
	_, next := k.Due(0)
	return next
}

// Due removes leases that are due, at most as many as most, and returns them with the time until
// the next one is due.
func (k *Expiry) Due(most int) (list []Deadline, next time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	for len(k.queue) > 0 {
		d := k.queue[0]
		switch {
		case k.latest[d.Lease] != d:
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

// PutBack puts back leases that Due has returned and that could not be ended.
func (k *Expiry) PutBack(list []Deadline) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range list {
		if k.latest[d.Lease] == d {
			k.push(d)
		}
	}
}

// Remaining returns the time until a lease is due, or 0 if there is no such lease.
func (k *Expiry) Remaining(id uint64) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	d, ok := k.latest[id]
	if !ok {
		return 0
	}
	return max(0, time.Until(d.at))
}

// deadlines is a heap with the earliest deadline on top.
type deadlines []Deadline

func (q deadlines) Len() int           { return len(q) }
func (q deadlines) Less(i, j int) bool { return q[i].at.Before(q[j].at) }
func (q deadlines) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *deadlines) Push(x any)        { *q = append(*q, x.(Deadline)) }
func (q *deadlines) Pop() any {
	old := *q
	last := old[len(old)-1]
	*q = old[:len(old)-1]
	return last
}
