package client

import (
	"cmp"
	"context"
	"errors"

	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/watch"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// Change holds the changes of one revision of a group, or of one write on ap, that match a Watch.
type Change struct {
	Group    store.GroupID // revisions of different groups cannot be compared
	Revision uint64        // ap: how many writes of the group the watch has passed
	Events   []store.Event // empty: a progress notice, which only Progress asks for
	// Resume is set on ap. Another Watch continues after this change with Since(Resume). It covers
	// all groups of the watch.
	Resume string
}

// Watch is a watch in progress. Only Close may be called concurrently.
type Watch struct {
	k       *Keyspace
	call    store.Call
	watcher *watch.Watcher
	session *Session
	// keep is the ID of an ap keyspace, and 0 on cp. Its entries stay in the session when that is shortened,
	// because the token may be the Since of another watch.
	keep     uint64
	progress bool  // Next returns progress notices
	err      error // that has ended it

	parent context.Context // given to Keyspace.Watch
	life   context.Context // ends with parent, with the client, and by end
	end    context.CancelFunc
}

// Watch follows the changes of a key, of a prefix, or of the whole keyspace, until ctx is done or Close is called. So a
// start-up context with a timeout stops the watch: use [WithTimeout] to limit only the start.
//
// When it returns, the watch is established: every change that is acknowledged afterwards is returned exactly once.
// With q.From it begins at that revision. With a session it begins no earlier than what the session has seen.
//
// It reads from the nearest replica that has caught up. It fails over when the stream
// breaks, when the replica is silent, or when it can no longer prove that it learns of changes. It
// continues after the last change that was returned, without a gap or a duplicate.
//
// In a keyspace with several groups the changes are ordered within each group only, and q.From is rejected, because
// revisions belong to groups. A key, a prefix with a {tag} and InGroup select one group.
//
// On ap each write is returned once, in the order in which the replica has applied it. Replicas
// have different orders, but none has a write before another that it depends on. A later watch can
// continue this one: see Since and Change.Resume. q.From is 0, or 1 for everything in the log of
// the replica. If the keyspace was ever cp, 1 is Invalid, and Since("") takes its place.
func (k *Keyspace) Watch(ctx context.Context, q store.WatchQuery, opts ...Option) (_ *Watch, err error) {
	call := store.Call{Name: "watch", Key: keyOrPrefix(q.Key, q.Prefix)}
	defer k.describe(&err, call)
	o, err := k.watchOptions(ctx, opts)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(contract.CheckWatch(q), checkBounds(q.Key, q.Prefix)); err != nil {
		return nil, err
	}
	if q.Since != nil || o.since != nil && q.From > 0 {
		return nil, invalidWith(hint.GoCall, "a watch can resume from a token or from a revision, but not from both", "client.Since")
	}
	k.recorder.Skip(k.name, "a Watch")
	w := &Watch{k: k.forInternalUse(), call: call, session: o.session, progress: o.progress, parent: ctx}
	w.life, w.end = k.c.whileOpen(ctx)
	if err := w.establish(q, o); err != nil {
		w.end()
		if o.since == nil {
			o.session.noteError(err)
		}
		return nil, err
	}
	if err := w.watcher.Run(w.life); err != nil {
		w.end()
		return nil, err
	}
	return w, nil
}

// establish creates the watcher, and connects it to each group. It is the part of a watch that is traced. What
// follows belongs to no call.
func (w *Watch) establish(q store.WatchQuery, o options) (err error) {
	k := w.k
	timed := k.c.timeout.limit(w.life, o.timeout)
	defer timed.End()
	ctx, traced := k.begin(timed, "watch")
	defer func() { tracing.End(traced, err) }()
	return k.explain(protocol.AsOldPosition(k.routed(ctx, func(ks *shard.Keyspace) error {
		err := w.connect(ctx, ks, q, o)
		switch {
		case q.From > 1 && misfitsMigrated(ks, err):
			return protocol.OldPosition()
		case q.From == 0 && o.since == nil && errors.Is(err, store.KeyspaceMigrated):
			// The caller gave no position, so ks is out of date. This error makes routed wait for the new groups.
			return route.Migrated().WithCall("watch", ks.Name, store.GroupID{}, store.AsError(err).Node)
		}
		return err
	})))
}

func (w *Watch) connect(ctx context.Context, ks *shard.Keyspace, q store.WatchQuery, o options) error {
	k := w.k
	groups, err := watched(ks, q, o.shard)
	if err != nil {
		return err
	}
	watcher := k.c.watches.NewWatcher(watch.Options{
		Keyspace: ks, Query: q, Session: watchSession{o.session},
		Progress: o.progress, NoticeInterval: protocol.NoticeIntervalOf(ctx), Memory: protocol.WatchMemoryOf(ctx),
	})
	err = parallel(len(groups), func(i int) error {
		start, err := k.watchStart(ctx, ks, groups[i], q, o)
		if err != nil {
			return err
		}
		return watcher.Add(w.life, ctx, start)
	})
	if err != nil {
		watcher.Abort()
		return err
	}
	w.watcher = watcher
	if ks.Mode == store.AP {
		w.keep = ks.ID
	}
	return nil
}

// Next returns the next change, which the session of the watch covers from then on. It returns Unavailable at the
// deadline of ctx, and about every ten seconds while no node serves one of the groups. So a loop that continues after
// Unavailable must check ctx.Err, or it spins once the deadline has passed.
//
// It returns Canceled if ctx is canceled. In these cases the watch continues without a gap. On ap, Unavailable also
// matches SessionUnreachable if the watch waits for a replica that has its last change.
//
// Any other error stops the watch, is not retryable, and is returned by all later calls: Canceled, if the watch or the
// client was closed (ErrClosed) or the context of the watch is done; Compacted, if the group no longer has the next
// changes, with the reason KeyspaceMigrated if the groups or the mode have changed; WritesLost, if a crash has lost ap
// writes that the watch has passed; NoSuchKeyspace; TokenMismatch; ClusterReplaced; Denied; Invalid.
func (w *Watch) Next(ctx context.Context) (Change, error) {
	for !w.ended() {
		u, outage := w.watcher.Take()
		if outage != nil {
			w.k.describe(&outage, w.call)
			return Change{}, outage
		}
		if u == nil {
			var delayed <-chan struct{}
			if deadline.HasSoft(ctx) {
				delayed = w.k.c.pool.WatchDelayed.Next()
			}
			select {
			case <-w.watcher.Ready():
			case <-delayed:
				deadline.Extend(ctx)
			case <-ctx.Done():
				if !w.ended() { // ctx may be that of the watch
					return Change{}, expired(ctx, "the next change")
				}
			}
			continue
		}
		if w.ended() { // u.Err may be a consequence of that
			break
		}
		resume, err := w.consume(ctx, u)
		if err != nil {
			w.k.describe(&err, w.call)
			w.err = err
			w.end()
			break
		}
		if revision := w.watcher.Revision(u); len(u.Events) > 0 || w.progress {
			return Change{Group: u.Group, Revision: revision, Events: u.CloneEvents(), Resume: resume}, nil
		}
	}
	return Change{}, w.err
}

// ended reports whether the watch has ended. If so, w.err is the reason.
func (w *Watch) ended() bool {
	switch {
	case w.err != nil:
	case w.parent.Err() != nil:
		w.err = &store.Error{Code: store.Canceled, Op: "watch", Cause: causeOf(w.parent)}
	case w.k.c.cleanups.Closed():
		w.err = w.k.c.endedError().WithCall("watch", "", store.GroupID{}, "")
	case w.life.Err() != nil:
		w.err = &store.Error{Code: store.Canceled, Op: "watch", Cause: errWatchClosed}
	}
	return w.err != nil
}

// consume adds an update to the session, and returns its Resume. An error ends the watch.
func (w *Watch) consume(ctx context.Context, u *watch.Update) (resume string, err error) {
	if u.Err != nil {
		return "", w.k.explain(w.k.c.forCaller(w.life, protocol.AsOldPosition(u.Err)))
	}
	resume, err = w.watcher.Consume(u)
	if err != nil {
		return "", err
	}
	w.k.c.compactIfDue(ctx, w.session, w.keep)
	return resume, nil
}

// Close stops the watch and waits for its goroutines to exit.
func (w *Watch) Close() {
	w.end()
	w.watcher.Wait()
}
