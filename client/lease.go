package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Lease is a handle on a lease in one group. When it was not renewed for its TTL, the group deletes
// all keys that are attached to it, at one revision. That is never earlier, and may be later
// after a restart or a time without a leader. A Lease is safe for concurrent use.
type Lease struct {
	k      *Keyspace
	key    string // of the group that has it; "" if the keyspace has one group
	id     uint64
	fullID uint64

	revoked chan struct{} // closed by Revoke
	revoke  sync.Once

	mu      sync.Mutex
	ttl     time.Duration
	expires time.Time
}

// Grant creates a lease in the group of the key. Keys of that group can be attached to it by
// WithLease. The key need not exist, and may be a {tag}. In a keyspace with one group it may be
// empty. cp only.
func (k *Keyspace) Grant(ctx context.Context, key string, ttl time.Duration, opts ...Option) (*Lease, error) {
	if err := checkPlace(key); err != nil {
		return nil, err
	}
	sent := time.Now()
	r, err := k.Write(ctx, store.Command{Op: store.Grant, TTL: ttl}, in(key, opts)...)
	if err != nil {
		return nil, err
	}
	l := k.granted(key, r, sent, ttl)
	l.fullID = k.c.fullLeaseID(r.Proof.Group, r.Lease)
	return l, nil
}

// granted returns a handle on the lease that a write has created. The write was sent at that time.
func (k *Keyspace) granted(key string, r store.Result, sent time.Time, ttl time.Duration) *Lease {
	l := k.withID(r.Proof.Group.Keyspace).Lease(key, r.Lease)
	l.renewed(sent, cmp.Or(r.TTL, ttl))
	return l
}

// Lease returns a handle on a lease that was granted elsewhere, by its ID and a key of its group.
// With a [Lease.FullID], the key may be empty. Lease sends nothing.
func (k *Keyspace) Lease(key string, id uint64) *Lease {
	return &Lease{k: k, key: key, id: id, fullID: id, revoked: make(chan struct{})}
}

func checkPlace(key string) error {
	if key == "" {
		return nil
	}
	return contract.CheckKey(key)
}

// ID returns the revision that granted the lease. It is unique within the group.
func (l *Lease) ID() uint64 {
	if isFullID(l.id) {
		return fullID(l.id).id()
	}
	return l.id
}

// FullID returns a number that identifies the lease within its keyspace, to pass it to another program. Every write
// accepts it in place of the ID, and is Invalid if its keys are in another group, where the ID may mean another lease.
// In a keyspace with one group it is the ID. For a lease that Grant has not returned, it is the number that the handle was made with.
func (l *Lease) FullID() uint64 { return l.fullID }

// TTL returns how long the lease lives without a renewal; 0 until Grant or KeepAlive has returned.
func (l *Lease) TTL() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ttl
}

// Expires returns when the lease may expire; the zero time if that is not known. It is counted from before the request
// was sent, so the group never expires the lease earlier, as long as both clocks run at the same rate.
// time.Until(l.Expires()) uses the monotonic clock, which stands still while the machine is suspended; Remaining counts
// that time.
func (l *Lease) Expires() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.expires
}

// Remaining returns how long the lease is certain to live; 0 if it may have expired. It includes the time that the
// machine was suspended. A wall clock that is set forward shortens it.
func (l *Lease) Remaining() time.Duration {
	return max(0, -realtime.Elapsed(l.Expires(), time.Now()))
}

// renewed notes the answer to a request that was sent at that time. Answers may arrive out of order.
func (l *Lease) renewed(sent time.Time, ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ttl > 0 {
		l.ttl = ttl
	}
	if end := sent.Add(l.ttl); end.After(l.expires) {
		l.expires = end
	}
}

// KeepAlive renews the lease for another TTL. It returns NotFound if the lease has expired or was revoked, and its keys
// were deleted.
func (l *Lease) KeepAlive(ctx context.Context, opts ...Option) error {
	sent := time.Now()
	r, err := l.write(ctx, store.KeepAlive, opts)
	if err == nil {
		l.renewed(sent, r.TTL)
	}
	return err
}

// AutoRenew renews the lease in the background, three times in each TTL, and returns a channel that is closed as soon
// as the lease may be lost. The renewals stop when ctx is done, so a start-up context with a timeout lets the lease
// expire. Pass a context that lives as long as the program, or [context.WithoutCancel].
//
// The lease may be lost when no renewal succeeded in time, which the client knows before the group deletes the keys. If
// somebody else revokes the lease, the next renewal finds that out. The channel is also closed when ctx is done, when
// Revoke is called, or when the client is closed. The renewals never resume: grant a new lease and put its keys again.
//
// If at most a third of the TTL is known to remain, AutoRenew first calls KeepAlive and returns its error.
func (l *Lease) AutoRenew(ctx context.Context) (lost <-chan struct{}, err error) {
	if l.Remaining() <= l.TTL()/3 || ctx.Err() != nil || l.k.c.cleanups.Closed() { // KeepAlive also reports these endings
		if err := l.KeepAlive(ctx, In(l.k.c.NewSession())); err != nil {
			return nil, err
		}
	}
	life, end := context.WithCancel(tracing.Apart(ctx))
	go func() { defer end(); l.renewUntilLost(life) }()
	go func() { defer end(); l.awaitExpiry(life) }()
	return life.Done(), nil
}

// renewUntilLost renews the lease until it or ctx has ended, or the client is closed.
func (l *Lease) renewUntilLost(ctx context.Context) {
	for wait := l.untilRenewal(); l.k.c.pause(ctx, wait) == nil; {
		timed, cancel := context.WithTimeout(ctx, l.Remaining())
		err := l.KeepAlive(timed, In(l.k.c.NewSession())) // the caller's session is only for its own calls
		cancel()
		switch {
		case err == nil:
			wait = l.untilRenewal()
		case leaseEnded(err):
			return
		default:
			wait = l.TTL() / 12
		}
	}
}

// untilRenewal returns the time until a third of the TTL has passed. It is negative afterwards.
func (l *Lease) untilRenewal() time.Duration { return l.Remaining() - l.TTL()/3*2 }

// leaseEnded reports whether a call has failed because its lease, or the keyspace of the lease, is gone.
func leaseEnded(err error) bool {
	return errors.Is(err, store.NotFound) || errors.Is(err, store.NoSuchKeyspace)
}

// awaitExpiry returns when the lease may have ended, or ctx has. It reads the clocks every second,
// because timers stop while the machine is suspended.
func (l *Lease) awaitExpiry(ctx context.Context) {
	for left := l.Remaining(); left > 0; left = l.Remaining() {
		select {
		case <-time.After(min(left, time.Second)):
		case <-l.revoked:
			return
		case <-ctx.Done():
			return
		}
	}
}

// Revoke deletes the lease and its keys, at one revision. It returns NotFound if the lease no longer exists. It stops
// AutoRenew, even if it fails. Unlike [Lock.Unlock] it fails if ctx is done, so defer it with [context.WithoutCancel].
func (l *Lease) Revoke(ctx context.Context, opts ...Option) error {
	l.revoke.Do(func() { close(l.revoked) })
	_, err := l.write(ctx, store.Revoke, opts)
	return err
}

func (l *Lease) write(ctx context.Context, op store.Op, opts []Option) (store.Result, error) {
	if err := checkPlace(l.key); err != nil {
		return store.Result{}, err
	}
	return l.k.Write(ctx, store.Command{Op: op, Lease: l.id}, in(l.key, opts)...)
}

// in returns the options with the group of the lease. It does not change opts.
func in(key string, opts []Option) []Option {
	return append(slices.Clip(opts), inGroupOf(key))
}

// LeaseItem is a lease in the list of its group.
type LeaseItem struct {
	Group store.GroupID
	store.Lease
	FullID uint64 // see [Lease.FullID]
}

// Leases yields the leases of the keyspace, group after group in the order of their IDs. It
// includes those of puts with a TTL. Each page is a call with its own timeout. An error is the last
// element. cp only.
func (k *Keyspace) Leases(ctx context.Context, opts ...Option) iter.Seq2[LeaseItem, error] {
	return func(yield func(LeaseItem, error) bool) {
		id, list, err := k.leaseShards(ctx, opts)
		if err != nil {
			yield(LeaseItem{}, err)
			return
		}
		yielded := false
		for _, n := range list {
			more, err := k.yieldLeases(ctx, store.GroupID{Keyspace: id, Shard: n}, opts, func(l LeaseItem) bool {
				yielded = true
				return yield(l, nil)
			})
			switch {
			case isOldGroup(err) && !yielded:
				k.Leases(ctx, opts...)(yield)
			case err != nil:
				yield(LeaseItem{}, k.explain(protocol.AsOldPosition(err)))
			}
			if !more {
				return
			}
		}
	}
}

// yieldLeases yields the leases of one group, and keeps their view meanwhile. It reports whether it has yielded all.
func (k *Keyspace) yieldLeases(ctx context.Context, group store.GroupID, opts []Option, yield func(LeaseItem) bool) (bool, error) {
	ctx, opts = protocol.WithKeyspaceID(ctx, k.name, group.Keyspace), append(slices.Clip(opts), InGroup(group.Shard))
	q := store.Query{Leases: true, Limit: store.MaxPage}
	var consumed atomic.Uint64
	canceled := ctx.Done()
	holder := k.newHolder(ctx, group, q, func() (uint64, bool) { return consumed.Load(), !wake.Closed(canceled) })
	defer k.c.releaseView(holder)
	for more := true; more; more = q.Page != "" {
		page, err := k.Read(ctx, q, opts...)
		if err != nil {
			return false, err
		}
		holder.Received(page.Next)
		for _, l := range page.Leases {
			if !yield(LeaseItem{Group: page.Proof.Group, Lease: l, FullID: k.c.fullLeaseID(page.Proof.Group, l.ID)}) {
				return false, nil
			}
			consumed.Add(1)
		}
		q.Page = page.Next
	}
	return true, nil
}

func (k *Keyspace) leaseShards(ctx context.Context, opts []Option) (keyspaceID uint64, list []uint32, err error) {
	o, err := k.readOptions(ctx, opts)
	if err != nil {
		return 0, nil, err
	}
	timed := k.c.timeout.limit(ctx, o.timeout)
	defer timed.End()
	ctx = timed
	err = k.routed(ctx, func(ks *shard.Keyspace) (err error) {
		keyspaceID = ks.ID
		list, err = shards(ks, "", o.shard)
		return err
	})
	return keyspaceID, list, err
}

// SetTTL makes a key expire after ttl, and never earlier. It replaces the TTL or the lease that the key had, and keeps
// its value. An absent key is not an error: Result.Found is false, and nothing changes. SetTTL takes conditions and
// Fenced. cp only.
//
// The change is a write: the key gets a new revision and version, and watches see a put of the same value.
func (k *Keyspace) SetTTL(ctx context.Context, key string, ttl time.Duration, opts ...Option) (Result, error) {
	r, err := k.Write(ctx, store.Command{Op: store.SetTTL, Key: key, TTL: ttl}, opts...)
	return resultOf(&r), err
}

// RemoveTTL removes the TTL or the lease of a key, so that the key stays. If the key has neither or is
// absent, nothing changes, and Result.Replaced is 0. Otherwise it is a write like SetTTL. cp only.
func (k *Keyspace) RemoveTTL(ctx context.Context, key string, opts ...Option) (Result, error) {
	r, err := k.Write(ctx, store.Command{Op: store.RemoveTTL, Key: key}, opts...)
	return resultOf(&r), err
}

// SetTTLStep is SetTTL as a step of a transaction. A put or an increment takes its TTL in store.Step.
func SetTTLStep(key string, ttl time.Duration) store.Step {
	return store.Step{Op: store.SetTTL, Key: key, TTL: ttl}
}

// RemoveTTLStep is RemoveTTL as a step of a transaction.
func RemoveTTLStep(key string) store.Step { return store.Step{Op: store.RemoveTTL, Key: key} }

// HasTTL holds if the key has a TTL or a lease.
func HasTTL(key string) store.Compare {
	return store.Compare{Key: key, Target: store.TargetLease, Relation: store.NotEqual}
}

// NoTTL holds if the key has neither a TTL nor a lease, or is absent.
func NoTTL(key string) store.Compare {
	return store.Compare{Key: key, Target: store.TargetLease, Relation: store.Equal}
}

// TTL returns how long the key had left when it was read: at least a millisecond, or 0 if it does not
// expire or is absent. On ap that is the time of its longest-lived value. See Remaining.
func (i Item) TTL() time.Duration {
	if len(i.Remaining) == 0 || slices.Contains(i.Remaining, 0) {
		return 0
	}
	return slices.Max(i.Remaining)
}
