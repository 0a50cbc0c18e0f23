package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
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
// one renews it three times as often.
//
// The lock NAME is in the group of the keys with the tag {NAME}, or of the {tag} in its name.
// Writes that are Fenced by it must be in the same group. Its keys begin with "lock/". NAME and
// {NAME} are the same lock; {NAME}/more is another one. cp only.
func (k *Keyspace) Lock(ctx context.Context, name string, ttl time.Duration, opts ...Option) (*Lock, error) {
	s, err := k.acquire(ctx, "lock", name, nil, ttl, opts)
	if err != nil {
		return nil, asCall(err, "lock")
	}
	return &Lock{seat: s}, nil
}

// TryLock is Lock without waiting. It returns Conflict if the lock is held, or if others wait for it.
func (k *Keyspace) TryLock(ctx context.Context, name string, ttl time.Duration, opts ...Option) (*Lock, error) {
	ctx, cancel, q, err := k.queue(ctx, "lock", name, opts)
	if err != nil {
		return nil, asCall(err, "lock")
	}
	defer cancel()
	if held, err := q.occupied(ctx); err != nil || held {
		return nil, asCall(taken(name, err), "lock")
	}
	s, err := q.enqueue(ctx, nil, ttl)
	if err != nil {
		return nil, asCall(err, "lock")
	}
	before, err := s.predecessor(ctx)
	if err != nil || before.Revision > 0 {
		s.abandon(ctx)
		return nil, asCall(taken(name, k.c.forCaller(ctx, err)), "lock")
	}
	return &Lock{seat: s}, nil
}

func taken(name string, err error) error {
	if err != nil {
		return err
	}
	return &store.Error{Code: store.Conflict, Msg: fmt.Sprintf("the lock %.60q is held", name), Try: "Lock, which waits for it"}
}

// asCall sets the operation of an error to the call that the application has made.
func asCall(err error, op string) error {
	e := *store.AsError(err)
	e.Op = op
	return &e
}

// Fence returns the fencing token, which grows from holder to holder.
func (l *Lock) Fence() Fence { return l.seat.fence }

// Lost returns a channel that is closed as soon as the lock may be lost: its lease was not renewed
// in time, counted by the local clocks from before a renewal was sent, or its key is gone, for example
// after a restore. If the machine was suspended for longer than the TTL, the channel is closed within a
// second. Unlock and Client.Close close it, too.
func (l *Lock) Lost() <-chan struct{} { return l.seat.life.Done() }

// Unlock releases the lock. It returns NotFound if the lock was lost before. After any other error
// the lock is released when its lease ends.
func (l *Lock) Unlock(ctx context.Context) error { return l.seat.release(ctx) }

// Detach stops renewing the lock without releasing it, and returns its lease. The lock is then held until the
// lease ends or is revoked. Another process can renew it: see Keyspace.Lease, with the key of the Fence. Lost is
// closed, because this client no longer watches the lock.
func (l *Lock) Detach() *Lease {
	l.seat.leave()
	l.seat.running.Wait()
	return l.seat.lease
}

// Locks and elections are fair queues. They use only exported calls, so that an application can
// copy and change them. Each candidate has a key under a common prefix, attached to a lease that it
// keeps alive. The oldest key holds the lock. Each of the others watches the key created just
// before its own, so that only one candidate wakes up when a key is deleted (Hunt et al.,
// "ZooKeeper", USENIX ATC 2010, 2.4). A restore or a recovery keeps only the oldest key of a queue. It
// recognizes the keys by their names, so their format must not change.

// queue is the queue of a lock or an election, in the session of one call.
type queue struct {
	k       *Keyspace
	prefix  string // of its keys
	session *Session
}

// queue returns a queue, and the context of the call with these options that waits in it.
func (k *Keyspace) queue(ctx context.Context, kind, name string, opts []Option) (context.Context, context.CancelFunc, queue, error) {
	o, err := k.c.writeOptions(ctx, opts)
	if err == nil && (o.write.set() || o.shard != nil) {
		err = invalid("a lock or an election takes a session and a timeout, and no other option", "client.In, client.WithTimeout")
	}
	if err != nil {
		return nil, nil, queue{}, err
	}
	prefix, err := queuePrefix(kind, name)
	if err != nil {
		return nil, nil, queue{}, err
	}
	ctx, cancel := limited(ctx, o.timeout, 0)
	return ctx, cancel, queue{k, prefix, o.session}, nil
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
	return prefix, store.CheckKey(prefix)
}

// has reports whether a key with the prefix is a candidate of this queue. The keys of a queue with a
// nested name have the prefix, too, and another slash after it.
func (q queue) has(key string) bool { return !strings.Contains(key[len(q.prefix):], "/") }

// occupied reports whether the queue has a candidate.
func (q queue) occupied(ctx context.Context) (found bool, err error) {
	if n, err := q.k.Count(ctx, store.Query{Prefix: q.prefix}, In(q.session)); err != nil || n == 0 {
		return false, err
	}
	_, err = q.each(ctx, true, func(store.Item) { found = true })
	return found, err
}

// next returns the next change of a watch that lives as long as ctx. It waits through outages.
func (q queue) next(ctx context.Context, w *Watch) (Change, error) {
	for {
		change, err := w.Next(ctx)
		switch {
		case err != nil && ctx.Err() != nil:
			return change, expired(ctx, "a change of the queue")
		case err == nil || !store.AsError(err).Retryable():
			return change, err
		}
	}
}

// queuePlace is the place of one candidate in a queue.
type queuePlace struct {
	queue
	lease   *Lease
	fence   Fence
	life    context.Context    // ends when the place may be lost
	leave   context.CancelFunc // ends life
	running sync.WaitGroup     // its goroutines
}

// acquire takes a place in a queue and waits until it is the first.
func (k *Keyspace) acquire(ctx context.Context, kind, name string, value []byte, ttl time.Duration, opts []Option) (*queuePlace, error) {
	ctx, cancel, q, err := k.queue(ctx, kind, name, opts)
	if err != nil {
		return nil, err
	}
	defer cancel()
	s, err := q.enqueue(ctx, value, ttl)
	if err != nil {
		return nil, err
	}
	if err := s.await(ctx); err != nil {
		s.abandon(ctx)
		return nil, k.c.forCaller(ctx, err)
	}
	return s, nil
}

// enqueue takes a place at the end of the queue. The caller must release or abandon it.
func (q queue) enqueue(ctx context.Context, value []byte, ttl time.Duration) (*queuePlace, error) {
	lease, err := q.k.Grant(ctx, q.prefix, ttl, In(q.session))
	if err != nil {
		return nil, err
	}
	q.k = lease.k // the place does not outlive its keyspace
	key := fmt.Sprintf("%s%016x", q.prefix, lease.ID())
	r, err := q.k.Put(ctx, key, value, Create(), WithLease(lease), In(q.session))
	s := &queuePlace{queue: q, lease: lease, fence: Fence{Key: key, Revision: r.Revision}}
	s.life, s.leave = q.k.c.whileOpen(tracing.Apart(context.WithoutCancel(ctx)))
	if err != nil {
		s.abandon(ctx)
		return nil, err
	}
	for _, f := range []func(){s.keepAlive, s.endInTime, s.keepWatch} {
		q.k.c.tasks.GoLoop(&s.running, f)
	}
	return s, nil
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
func (s *queuePlace) await(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	for wait := time.Duration(0); ; {
		before, err := s.predecessor(ctx)
		if err == nil && before.Revision == 0 {
			return s.checkHeld()
		}
		if err == nil {
			wait, err = 0, s.awaitDeletion(ctx, before)
		}
		if err == nil {
			continue
		}
		if lost := s.checkHeld(); lost != nil {
			return lost
		}
		wait = backoff(wait)
		if !store.AsError(err).Retryable() && store.AsError(err).Code != store.Compacted || s.k.c.pause(ctx, wait) != nil {
			return err
		}
	}
}

// checkHeld returns an error once the place may be lost.
func (s *queuePlace) checkHeld() error {
	if s.life.Err() == nil {
		return nil
	}
	return &store.Error{
		Code: store.Unavailable, Keyspace: s.k.name, Msg: fmt.Sprintf("the place in the queue, %s, was lost: its lease was not renewed in time, or somebody deleted it", s.fence.Key),
		Try: "again, with a longer TTL",
	}
}

// predecessor returns the key that was created just before this one, or the zero Fence if this one is
// first.
func (s *queuePlace) predecessor(ctx context.Context) (Fence, error) {
	var last Fence
	own := false
	_, err := s.each(ctx, true, func(item store.Item) {
		own = own || item.Key == s.fence.Key
		if item.Created < s.fence.Revision && item.Created > last.Revision {
			last = Fence{Key: item.Key, Revision: item.Created}
		}
	})
	if err == nil && !own {
		s.leave()
		err = s.checkHeld()
	}
	return last, err
}

// each calls f for each key of the queue, as of the revision that it returns.
func (q queue) each(ctx context.Context, keysOnly bool, f func(store.Item)) (uint64, error) {
	query := store.Query{Prefix: q.prefix, KeysOnly: keysOnly, Level: Strong}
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
		if query.Page = page.Next; query.Page == "" {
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
	w, err := q.k.Watch(ctx, store.WatchQuery{Key: f.Key, From: page.Revision + 1}, In(q.session))
	if err != nil {
		return err
	}
	defer w.Close()
	for {
		change, err := q.next(ctx, w)
		if err != nil {
			return err
		}
		for _, e := range change.Events {
			if e.Deleted {
				return nil
			}
		}
	}
}

// release gives up the place. Its lease is no longer renewed, even if release fails.
func (s *queuePlace) release(ctx context.Context) error {
	s.leave()
	s.running.Wait()
	err := s.lease.Revoke(ctx, In(s.k.c.NewSession()))
	if errors.Is(err, store.SessionExpired) { // after a restore; the client opens another write session
		err = s.lease.Revoke(ctx, In(s.k.c.NewSession()))
	}
	return err
}

// abandon releases the place after an error, even if ctx has ended. If the group cannot be reached,
// the place remains until its lease ends.
func (s *queuePlace) abandon(ctx context.Context) {
	gone := make(chan struct{})
	if !s.k.c.tasks.TryGo(func() {
		defer close(gone)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(s.lease.TTL(), s.k.c.cfg.Timeout))
		defer cancel()
		_ = s.release(ctx)
	}) {
		s.leave()
		return
	}
	select {
	case <-gone:
	case <-ctx.Done():
	}
}
