package kvstate

import (
	"container/heap"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

// The lease clock lets a TTL continue after a restart. Each log entry says how much time has passed at
// its leader since that leader's entry before, and the state adds these times up. They never overlap,
// because the entries of a term are proposed before those of the next. Time without a leader does not
// count. So the clock may be slow but is never fast, and no lease ends early.
//
// The clock only affects when a leader proposes the end of a lease, and the remaining time in answers. It
// need not be equal on all replicas, and it stands still on those of releases that do not know it.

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
	return time.Duration(l.TtlMs-elapsedMS(s.meta.LeaseClockMs, s.meta.LeaseFloorMs, l.RenewedMs)) * time.Millisecond
}

// elapsedMS returns the time that the lease clock has counted since a renewal.
func elapsedMS(clockMS, floorMS, renewedMS int64) int64 {
	if mutant.RestartTTLs {
		return 0
	}
	// The clock counts whole milliseconds, so the first one may have begun before the renewal.
	return max(0, clockMS-max(renewedMS, floorMS)-1)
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
	timers map[uint64]*timer // one for each lease
	queue  timerHeap         // the timers, except for those that Due has returned
	clock  clockReading
}

// timer is the deadline of a lease at this replica.
type timer struct {
	Deadline
	renewedMS, ttlMS int64 // as in the lease
	index            int   // in the queue; -1 if it is not there
	extendable       bool
	renewable        bool      // its holder is likely to renew it: it was granted, or has been renewed before
	extendedTo       time.Time // the deadline that Extend has promised
}

// clockReading is the lease clock of the state, and when this replica has applied the entry that set it.
type clockReading struct {
	ms, floorMS int64
	term        uint64 // State.LeaseTerm
	at          time.Time
}

func readClock(s *state) clockReading {
	return clockReading{s.meta.LeaseClockMs, s.meta.LeaseFloorMs, s.meta.LeaseTerm, time.Now()}
}

// left returns a TTL, less the time that the lease clock has counted since the renewal and the time since
// the reading. It is negative if the TTL is over.
func (c clockReading) left(renewedMS, ttlMS int64) time.Duration {
	return time.Duration(ttlMS-elapsedMS(c.ms, c.floorMS, renewedMS))*time.Millisecond - time.Since(c.at)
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

// Granted returns a channel that gets a value when the group gets its first lease, or one that is due before all others.
func (k *Expiry) Granted() <-chan struct{} { return k.granted }

// reset replaces all deadlines by those of a state that was loaded or restored.
func (k *Expiry) reset(s *state) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.timers, k.queue, k.clock = make(map[uint64]*timer, len(s.leases)), nil, readClock(s)
	for _, l := range s.leases {
		k.add(l, s.timeLeft(l))
	}
}

// update reads the lease clock, and updates the deadlines of leases that applied entries have changed.
func (k *Expiry) update(s *state, changed map[uint64]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.clock = readClock(s)
	for id := range changed {
		if l, t := s.leases[id], k.timers[id]; l == nil {
			k.remove(id)
		} else if t == nil || t.Renewals != l.Renewals {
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
		if left := s.timeLeft(l); k.timers[id].at.Sub(now) > left+MinLeaseTick {
			k.add(l, left)
		}
	}
}

// add adds or replaces the timer of a lease.
func (k *Expiry) add(l *logpb.Lease, left time.Duration) {
	t := &timer{Deadline: Deadline{l.Id, l.Renewals, time.Now().Add(left)}, renewedMS: l.RenewedMs, ttlMS: l.TtlMs, extendable: l.Restarts > 0}
	t.renewable = !l.Own || l.Renewals > 0
	if old := k.timers[l.Id]; old != nil {
		t.extendedTo, t.at = old.extendedTo, t.at.Add(max(0, old.extendedTo.Sub(t.at)))
	}
	k.remove(l.Id)
	k.timers[l.Id] = t
	heap.Push(&k.queue, t)
	if t.index == 0 {
		wake.Notify(k.earlier)
		wake.Notify(k.granted)
	}
}

func (k *Expiry) remove(id uint64) {
	if t := k.timers[id]; t != nil && t.index >= 0 {
		heap.Remove(&k.queue, t.index)
	}
	delete(k.timers, id)
}

// Extend restarts the TTL of a lease at this replica, which must be the leader of the term, and returns the TTL.
// It returns 0 if the next term would not restart the lease, or if the lease is due, so that its expiry may be proposed.
func (k *Expiry) Extend(id, term uint64) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	t, now := k.timers[id], time.Now()
	if t == nil || !t.extendable || k.clock.term != term || !t.at.After(now) {
		return 0
	}
	ttl := time.Duration(t.ttlMS) * time.Millisecond
	t.at, t.extendedTo = now.Add(ttl), now.Add(ttl)
	heap.Fix(&k.queue, t.index)
	return ttl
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
		d := k.queue[0].Deadline
		switch {
		case d.at.After(now):
			return list, d.at.Sub(now)
		case len(list) == most:
			return list, 0
		}
		list = append(list, d)
		heap.Pop(&k.queue)
	}
	return list, time.Hour
}

// PutBack puts back leases that Due has returned and that could not be ended. It does not signal
// Earlier, so that the caller can pause before its next attempt.
func (k *Expiry) PutBack(list []Deadline) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, d := range list {
		if t := k.timers[d.Lease]; t != nil && t.index < 0 {
			heap.Push(&k.queue, t)
		}
	}
}

// Remaining returns the time until a lease is due, or 0 if there is no such lease.
func (k *Expiry) Remaining(id uint64) time.Duration {
	left, _ := k.Lookup(id)
	return left
}

// Lookup returns the time until a lease is due, and false if there is no such lease.
//
// The deadline is late if this replica has applied the lease late or was stopped, and the lease clock is
// slow by the time without a leader. Neither is ever early, so the shorter time is the better one.
func (k *Expiry) Lookup(id uint64) (left time.Duration, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.timers[id]
	if t == nil {
		return 0, false
	}
	return max(0, time.Until(t.extendedTo), min(time.Until(t.at), k.clock.left(t.renewedMS, t.ttlMS))), true
}

// Extended returns the time that Extend has promised for a lease and that is still left, or 0.
func (k *Expiry) Extended(id uint64) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if t := k.timers[id]; t != nil {
		return max(0, time.Until(t.extendedTo))
	}
	return 0
}

// tickSlack is how late an entry for the lease clock may reach a follower that does not lag.
const tickSlack = time.Second

// lookupLagging is Lookup for a replica that may have missed renewals.
//
// A leader proposes an entry before three quarters of a lease's remaining time have passed. If none has arrived by
// then, the replica lags, and the time since its last entry says nothing. The result is then the time as of that entry.
func (k *Expiry) lookupLagging(id uint64) (left time.Duration, ok bool) {
	left, ok = k.Lookup(id)
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.timers[id]
	if t == nil || !t.renewable {
		return left, ok
	}
	byClock, silence := k.clock.left(t.renewedMS, t.ttlMS), time.Since(k.clock.at)
	switch atLastEntry := byClock + silence; {
	case silence > atLastEntry/4*3+tickSlack:
		return max(left, atLastEntry), true
	case t.extendable: // an election restarts it, so the clock is not slow, whereas the timer runs ahead of late entries
		return max(left, byClock), true
	}
	return left, true
}

// SetRemaining adds the remaining time to those items of a view that have a value and a lease. mayLag is set if
// nothing proves that the view is recent.
func (k *Expiry) SetRemaining(v *View, items []store.Item, mayLag bool) error {
	lookup := k.Lookup
	if mayLag {
		lookup = k.lookupLagging
	}
	for i := range items {
		item := &items[i]
		if item.Lease == 0 || item.Values == nil {
			continue
		}
		left, err := k.remainingIn(v, item.Lease, lookup)
		if err != nil {
			return err
		}
		item.Remaining = []time.Duration{left}
	}
	return nil
}

// remainingIn returns how long a lease of the view has left, and at least a millisecond.
func (k *Expiry) remainingIn(v *View, lease uint64, lookup func(uint64) (time.Duration, bool)) (time.Duration, error) {
	left, ok := lookup(lease)
	if !ok { // its key has changed since the view
		l, err := v.leaseRow(lease)
		if err != nil {
			return 0, err
		}
		k.mu.Lock()
		left = k.clock.left(l.GetRenewedMs(), l.GetTtlMs())
		k.mu.Unlock()
	}
	return max(left, time.Millisecond), nil
}

// timerHeap has the earliest deadline on top.
type timerHeap []*timer

func (q timerHeap) Len() int           { return len(q) }
func (q timerHeap) Less(i, j int) bool { return q[i].at.Before(q[j].at) }

func (q timerHeap) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}

func (q *timerHeap) Push(x any) {
	t := x.(*timer)
	t.index = len(*q)
	*q = append(*q, t)
}

func (q *timerHeap) Pop() any {
	n := len(*q) - 1
	last := (*q)[n]
	(*q)[n], last.index = nil, -1
	*q = (*q)[:n]
	return last
}
