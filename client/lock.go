package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// Lock is a lock that is held. The client renews it until Unlock, or until it is lost.
//
// Two processes may believe that they hold the same lock: a process that was paused may have lost
// it without knowing. So write with Fenced, and send the revision of Fence to other systems that
// you write to.
type Lock struct{ seat *queuePlace }

// Lock waits in a fair queue until the lock with the name is free, and returns when it holds it. It
// waits as long as ctx and WithTimeout allow. A holder that dies loses the lock after ttl; a living
// one renews it three times as often. ctx limits only the wait: the lock stays held after ctx is done.
//
// The lock NAME is in the group of the keys with the tag {NAME}, or of the {tag} in its name.
// Writes that are Fenced by it must be in the same group. Its queue is all keys directly below
// "lock/{NAME}/". NAME and {NAME} are the same lock; {NAME}/more is another one. cp only.
func (k *Keyspace) Lock(ctx context.Context, name string, ttl time.Duration, opts ...Option) (_ *Lock, err error) {
	defer k.describe(&err, store.Call{Name: "lock", Key: name})
	s, err := k.acquire(ctx, "lock", name, nil, ttl, opts)
	if err != nil {
		return nil, asCall(err, "lock")
	}
	return &Lock{seat: s}, nil
}

// TryLock is Lock without waiting. It returns Conflict if the lock is held, or if others wait for it.
func (k *Keyspace) TryLock(ctx context.Context, name string, ttl time.Duration, opts ...Option) (_ *Lock, err error) {
	defer k.describe(&err, store.Call{Name: "lock", Key: name})
	ctx, cancel, q, err := k.queue(ctx, "lock", name, opts)
	if err != nil {
		return nil, asCall(err, "lock")
	}
	defer cancel()
	defer k.c.cleanups.Hold()()
	if held, err := q.occupied(ctx); err != nil || held {
		return nil, asCall(taken(name, err), "lock")
	}
	s, at, err := q.enqueue(ctx, nil, ttl)
	if err != nil {
		return nil, asCall(err, "lock")
	}
	if !at.known() {
		at, err = s.locate(ctx, Strong)
	}
	if err == nil {
		err = s.checkHeld()
	}
	if err != nil || at.ahead != "" {
		s.abandon(ctx)
		return nil, asCall(taken(name, k.c.forCaller(ctx, err)), "lock")
	}
	return &Lock{seat: s}, nil
}

func taken(name string, err error) error {
	if err != nil {
		return err
	}
	return hint.LockHeld.On(&store.Error{Code: store.Conflict, Msg: fmt.Sprintf("the lock %.60q is held", name)})
}

// asCall sets the operation of an error to the call that the application has made.
func asCall(err error, op string) error {
	e := storeerr.Copy(err)
	e.Op, e.Call = op, store.Call{}
	if e.MaybeApplied() {
		e.Msg, e.Try = e.Msg+", so nothing was acquired", "again when a majority is reachable; a place in the queue expires with its TTL"
	}
	return e
}

// Fence returns the fencing token, which grows from holder to holder.
func (l *Lock) Fence() Fence { return l.seat.fence }

// Lost returns a channel that is closed as soon as the lock may be lost: its lease was not renewed
// in time, counted by the local clocks from before a renewal was sent, or its key is gone, for example
// after a restore. If the machine was suspended for longer than the TTL, the channel is closed within a
// second. Unlock and Client.Close close it, too.
func (l *Lock) Lost() <-chan struct{} { return l.seat.life.Done() }

// Unlock releases the lock, even if ctx is canceled or has expired, so it can be deferred. It then waits for up to
// Config.Timeout. It returns NotFound if the lock was lost before. After any other error the lock is released when its
// lease expires.
func (l *Lock) Unlock(ctx context.Context) error { return l.seat.release(ctx) }

// Detach stops renewing the lock without releasing it, and returns its lease. The lock is then held until the lease
// expires or is revoked. Another process can renew it: see Keyspace.Lease, with the key of the Fence. Lost is closed,
// because this client no longer watches the lock.
func (l *Lock) Detach() *Lease {
	l.seat.stop()
	return l.seat.lease
}

// Locks and elections are fair queues. Each candidate has a key under a common prefix, attached to a
// lease that it keeps alive. The oldest key holds the lock, whatever its name. Each of the others watches
// the key created just before its own, so that only one candidate wakes up when a key is deleted (Hunt et
// al., "ZooKeeper", USENIX ATC 2010, 2.4).
//
// One put creates the key and its lease, and its answer names the key ahead. So a free lock takes one
// request. Stored queues of cluster versions 1 and 2 have keys that are named after their leases.
//
// A restore or a recovery keeps only the oldest candidate of a queue. It recognizes candidates by their names
// together with their leases (see backup.SplitWaiters), so neither may change.

// upkeepDelay is how long a place exists before it is renewed and watched. Most locks are released earlier.
const upkeepDelay = 100 * time.Millisecond

// queue is the queue of a lock or an election, in the session of one call.
type queue struct {
	k       *Keyspace
	prefix  string // of its keys
	session *Session
}

// queue returns a queue, and the context of the call with these options that waits in it.
func (k *Keyspace) queue(ctx context.Context, kind, name string, opts []Option) (context.Context, context.CancelFunc, queue, error) {
	o, err := k.writeOptions(ctx, opts)
	if err == nil && (o.write.set() || o.shard != nil) {
		err = invalidWith(hint.GoCall, "a lock or an election takes a session and a timeout, and no other option", "client.In, client.WithTimeout")
	}
	if err != nil {
		return nil, nil, queue{}, err
	}
	prefix, err := queuePrefix(kind, name)
	if err != nil {
		return nil, nil, queue{}, err
	}
	timed := usualTimeout{}.limit(ctx, o.timeout)
	return timed, timed.End, queue{k.forInternalUse(), prefix, o.session}, nil
}

// queuePrefix returns the prefix of a queue's keys. It always has a {tag}, so that all of them are in
// one group.
func queuePrefix(kind, name string) (string, error) {
	prefix := kind + "/" + name + "/"
	if !shard.Tagged(name) {
		prefix = kind + "/{" + name + "}/"
	}
	if !shard.Tagged(prefix) || name == "" {
		return "", invalid(fmt.Sprintf("the name %.60q cannot be a {tag}", name), "a name that is not empty and does not begin with a brace")
	}
	return prefix, contract.CheckKey(prefix)
}

// has reports whether a key with the prefix is a candidate of this queue. The keys of a queue with a
// nested name have the prefix, too, and another slash after it.
func (q queue) has(key string) bool { return !strings.Contains(key[len(q.prefix):], "/") }

// newKey returns a key for a new candidate. It begins with the time, so that the deleted keys of earlier
// candidates come before it, where a scan of the queue skips them at no cost.
func (q queue) newKey() string {
	const digits, base, limit = 8, 32, 1 << 40
	now, random := uint64(time.Now().UnixMilli())%limit, rand.Uint64N(limit)
	return fmt.Sprintf("%s%0*s%0*s", q.prefix, digits, strconv.FormatUint(now, base), digits, strconv.FormatUint(random, base))
}

// occupied reports whether the queue has a candidate.
func (q queue) occupied(ctx context.Context) (found bool, err error) {
	page, err := q.k.Read(ctx, store.Query{Prefix: q.prefix, Limit: 1, LastPage: true, KeysOnly: true}, In(q.session))
	if err != nil || len(page.Items) == 0 {
		return false, err
	}
	if q.has(page.Items[0].Key) {
		return true, nil
	}
	_, err = q.each(ctx, store.Query{KeysOnly: true, Level: Strong}, func(store.Item) { found = true })
	return found, err
}

// queuePlace is the place of one candidate in a queue.
type queuePlace struct {
	queue
	lease   *Lease
	fence   Fence
	life    context.Context    // ends when the place may be lost
	leave   context.CancelFunc // ends life
	upkeep  *time.Timer        // starts its goroutines
	running sync.WaitGroup     // counts them, and upkeep until that has fired or was stopped
	unhold  func()             // lets Close continue without the place
}

// standing is the position of a place in its queue. The zero value means that it is not known.
type standing struct {
	ahead    string // the key that was created just before its own; "" if it is first
	revision uint64 // at which that key existed
}

func (at standing) known() bool { return at.revision > 0 }

// acquire takes a place in a queue and waits until it is the first.
func (k *Keyspace) acquire(ctx context.Context, kind, name string, value []byte, ttl time.Duration, opts []Option) (*queuePlace, error) {
	ctx, cancel, q, err := k.queue(ctx, kind, name, opts)
	if err != nil {
		return nil, err
	}
	defer cancel()
	defer k.c.cleanups.Hold()()
	s, at, err := q.enqueueWhenAdmitted(ctx, value, ttl)
	if err != nil {
		return nil, err
	}
	if err := s.await(ctx, at); err != nil {
		s.abandon(ctx)
		return nil, k.c.forCaller(ctx, err)
	}
	return s, nil
}

// enqueueWhenAdmitted repeats enqueue while that fails with Overloaded, which applies nothing. A put has the timeout
// of one call, but a candidate waits for as long as ctx allows.
func (q queue) enqueueWhenAdmitted(ctx context.Context, value []byte, ttl time.Duration) (*queuePlace, standing, error) {
	for wait := time.Duration(0); ; {
		s, at, err := q.enqueue(ctx, value, ttl)
		if err == nil || store.AsError(err).Code != store.Overloaded {
			return s, at, err
		}
		wait = backoff(wait)
		if q.k.c.pause(ctx, max(wait, store.AsError(err).RetryAfter)) != nil {
			return nil, at, q.k.c.forCaller(ctx, err)
		}
	}
}

// enqueue takes a place at the end of the queue. The caller must release or abandon it, and have a hold on the client's
// clean-ups until then or until it returns the place to the application.
func (q queue) enqueue(ctx context.Context, value []byte, ttl time.Duration) (*queuePlace, standing, error) {
	if err := contract.CheckTTL(ttl); err != nil {
		return nil, standing{}, err
	}
	if err := q.k.c.cleanups.Admit(ctx, q.group()); err != nil {
		return nil, standing{}, q.k.c.forCaller(ctx, contract.Expired(ctx, "earlier candidates of this client to leave their queues"))
	}
	key, sent := q.newKey(), time.Now()
	put := store.Command{Op: store.Put, Key: key, Value: value, TTL: ttl, Enqueue: true}
	r, err := q.k.Write(ctx, put, Create(), In(q.session))
	if err != nil {
		if store.AsError(err).MaybeApplied() {
			q.cleanUp(ctx, ttl, func(ctx context.Context) { q.withdraw(ctx, key, ttl) })
		}
		return nil, standing{}, err
	}
	lease := q.k.granted(key, r, sent, ttl)
	if lease.untilRenewal() < 0 { // the put has waited, and the group counts the TTL from when it was applied
		_ = lease.KeepAlive(ctx, In(q.k.c.NewSession())) // checkHeld reports a lost lease
	}
	q.k = lease.k // the place does not outlive its keyspace
	s := &queuePlace{queue: q, lease: lease, fence: Fence{Key: key, Revision: r.Revision}}
	s.life, s.leave = q.k.c.whileOpen(tracing.Apart(context.WithoutCancel(ctx)))
	s.unhold = q.k.c.cleanups.Hold()
	context.AfterFunc(s.life, func() { time.AfterFunc(releaseWait, s.unhold) })
	s.running.Add(1)
	s.upkeep = time.AfterFunc(min(upkeepDelay, lease.untilRenewal()), s.startUpkeep)
	if !r.Queued {
		return s, standing{}, nil
	}
	return s, standing{r.Ahead, r.Revision}, nil
}

// startUpkeep starts the goroutines that keep the place and notice its loss.
func (s *queuePlace) startUpkeep() {
	defer s.running.Done()
	for _, f := range []func(){s.keepAlive, s.endInTime, s.keepWatch} {
		s.k.c.tasks.GoLoop(&s.running, f)
	}
}

// stop ends life, and returns when the goroutines of the place have ended.
func (s *queuePlace) stop() {
	s.leave()
	s.unhold()
	if s.upkeep.Stop() {
		s.running.Done()
	}
	s.running.Wait()
}

// keepAlive renews the lease, and ends life when that is no longer possible.
func (s *queuePlace) keepAlive() { defer s.leave(); s.lease.renewUntilLost(s.life) }

// endInTime ends life when the lease may have ended.
func (s *queuePlace) endInTime() { defer s.leave(); s.lease.awaitExpiry(s.life) }

// keepWatch ends life when the key is gone: it was deleted, with its keyspace or alone, or a restore has taken it.
func (s *queuePlace) keepWatch() {
	defer s.leave()
	for wait := time.Duration(0); ; {
		// Each attempt has a new session, because a group refuses those from before a restore.
		own := queue{s.k, s.prefix, s.k.c.NewSession()}
		if mutant.LockMissesRestore {
			own.session = s.session
		}
		err := own.awaitDeletion(s.life, s.fence)
		if err == nil || leaseEnded(err) {
			return
		}
		wait = backoff(wait)
		if s.k.c.pause(s.life, wait) != nil {
			return
		}
	}
}

// await returns when every key before this one is gone.
func (s *queuePlace) await(ctx context.Context, at standing) error {
	if at.known() && at.ahead == "" {
		return s.checkHeld()
	}
	ctx, cancel := context.WithCancel(route.PreferLeader(ctx))
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	for wait := time.Duration(0); ; {
		var err error
		at, err = s.advance(ctx, at)
		if err == nil && at.ahead == "" {
			return s.checkHeld()
		}
		if err == nil {
			wait = 0
			continue
		}
		if lost := s.checkHeld(); lost != nil {
			return lost
		}
		wait = backoff(wait)
		if (!store.AsError(err).Retryable() && store.AsError(err).Code != store.Compacted) || s.k.c.pause(ctx, wait) != nil {
			return err
		}
	}
}

// advance waits until the key ahead is gone, if that key is known, and returns the position afterwards. The
// position must be read again, because the candidate ahead may have left before its turn.
func (s *queuePlace) advance(ctx context.Context, at standing) (standing, error) {
	if !at.known() {
		return s.locate(ctx, Strong)
	}
	if err := s.awaitDeletionAfter(ctx, at.ahead, at.revision); err != nil {
		return standing{}, err
	}
	// Any state that has the own key will do, because no older key is created later.
	return s.locate(ctx, Causal)
}

// checkHeld returns an error once the place may be lost.
func (s *queuePlace) checkHeld() error {
	if s.life.Err() == nil && s.lease.Remaining() > 0 && !s.k.c.cleanups.Closed() { // life ends a moment after Close
		return nil
	}
	return &store.Error{
		Code: store.Unavailable, Keyspace: s.k.name, Msg: fmt.Sprintf("the place in the queue, %s, was lost: its lease was not renewed in time, or somebody deleted it", format.Quote(s.fence.Key)),
		Try: "again, with a longer TTL",
	}
}

// locate reads the position of the place. It returns an error if its key is gone. A node responds with two keys,
// or with the whole queue if there are too many keys under its prefix.
func (s *queuePlace) locate(ctx context.Context, level store.Level) (standing, error) {
	var ahead store.Item
	own := false
	revision, err := s.each(ctx, store.Query{KeysOnly: true, Level: level, Candidate: s.fence.Key}, func(item store.Item) {
		own = own || item.Key == s.fence.Key
		if item.Created < s.fence.Revision && item.Created > ahead.Created {
			ahead = item
		}
	})
	if err != nil {
		return standing{}, err
	}
	if !own {
		s.leave()
		return standing{}, s.checkHeld()
	}
	return standing{ahead.Key, revision}, nil
}

// each calls f for each key of the queue, as of the revision that it returns. query gives the level, and says
// whether values are read.
func (q queue) each(ctx context.Context, query store.Query, f func(store.Item)) (uint64, error) {
	query.Prefix = q.prefix
	query.Limit = pageSize(query)
	for {
		page, err := q.k.Read(ctx, query, In(q.session))
		if err != nil {
			return 0, err
		}
		for _, item := range page.Items {
			if q.has(item.Key) {
				f(item)
			}
		}
		query.Page = page.Next
		if query.Page == "" {
			return page.Revision, nil
		}
	}
}

// awaitDeletion returns nil once the key was deleted, or replaced by a new one.
func (q queue) awaitDeletion(ctx context.Context, f Fence) error {
	page, err := q.k.Read(ctx, store.Query{Key: f.Key, Level: Strong}, In(q.session))
	if err != nil {
		return err
	}
	if len(page.Items) == 0 || page.Items[0].Created != f.Revision {
		return nil
	}
	return q.awaitDeletionAfter(ctx, f.Key, page.Revision)
}

// awaitDeletionAfter returns nil once a later revision has deleted the key. It waits through outages.
func (q queue) awaitDeletionAfter(ctx context.Context, key string, revision uint64) error {
	w, err := q.k.Watch(ctx, store.WatchQuery{Key: key, From: revision + 1}, In(q.session))
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		change, err := nextChange(ctx, w)
		if err != nil && !isOutage(ctx, err) {
			return err
		}
		for _, e := range change.Events {
			if e.Deleted {
				return nil
			}
		}
	}
}

// nextChange returns the next change of a watch that lives as long as ctx.
func nextChange(ctx context.Context, w *Watch) (Change, error) {
	change, err := w.Next(ctx)
	if err != nil && ctx.Err() != nil {
		return change, expired(ctx, "a change of the queue")
	}
	return change, err
}

// isOutage reports whether an error of nextChange means that the watch reaches no node, and keeps trying.
func isOutage(ctx context.Context, err error) bool {
	return ctx.Err() == nil && store.AsError(err).Retryable()
}
