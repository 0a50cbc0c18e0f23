package client

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/shard"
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

// Watch is a watch in progress. It belongs to one goroutine, but for Close.
type Watch struct {
	c        *Client
	session  *Session
	since    *Session // ap: covers all changes that were returned or skipped, and those before the watch
	oneGroup bool     // then the entry of each change replaces since
	inbox    *inbox
	err      error // that has ended it

	parent  context.Context // given to Keyspace.Watch
	life    context.Context // ends with parent, with the client, and by end
	end     context.CancelFunc
	running sync.WaitGroup
}

// Watch follows the changes of a key, of a prefix, or of the whole keyspace. When it returns, the
// watch is established: every change that is acknowledged afterwards is returned exactly once. With
// q.From it begins at that revision. With a session it begins no earlier than what the session has
// seen.
//
// It reads from the nearest replica that has caught up. It changes to another one when the stream
// breaks, when the replica is silent, or when it can no longer prove that it learns of changes. It
// continues after the last change that was returned, without a gap or a duplicate. It ends with
// ctx, or by Close.
//
// In a keyspace with several groups the changes are ordered within each group only, and q.From is
// refused, because revisions belong to groups. A key, a prefix with a {tag} and InGroup select one
// group.
//
// On ap each write is returned once, in the order in which the replica has applied it. Replicas
// have different orders, but none has a write before another that it depends on. A later watch can
// continue this one: see Since and Change.Resume. q.From is 0, or 1 for everything in the log of
// the replica.
func (k *Keyspace) Watch(ctx context.Context, q store.WatchQuery, opts ...Option) (*Watch, error) {
	o, err := k.c.watchOptions(ctx, opts)
	if err != nil {
		return nil, err
	}
	if err := cmp.Or(q.Check(), checkBounds(q.Key, q.Prefix)); err != nil {
		return nil, err
	}
	if q.Since != nil || o.since != nil && q.From > 0 {
		return nil, invalid("a watch goes on behind a token, and then from no revision", "client.Since")
	}
	life, end := k.c.whileOpen(ctx)
	followers, err := k.establish(life, q, o)
	if err != nil {
		end()
		if o.since == nil {
			o.session.noteError(err)
		}
		return nil, err
	}
	w := &Watch{c: k.c, session: o.session, inbox: followers[0].inbox, oneGroup: len(followers) == 1}
	context.AfterFunc(life, w.inbox.signal)
	w.parent, w.life, w.end = ctx, life, end
	if err := w.begin(followers); err != nil {
		end()
		closeAll(followers)
		return nil, k.explain(err)
	}
	for _, f := range followers {
		k.c.tasks.GoLoop(&w.running, func() { f.run(life) })
	}
	return w, nil
}

// begin notes, on ap, what the watch of each group begins after.
func (w *Watch) begin(followers []*follower) error {
	for _, f := range followers {
		if f.since == nil {
			return nil
		}
		if w.since == nil {
			w.since = &Session{}
		}
		if err := w.since.Join(f.since.Token()); err != nil {
			return err
		}
	}
	return nil
}

// establish begins a watch of each group, which goes on as long as life. It is the part of a watch that is
// traced. What follows belongs to no call.
func (k *Keyspace) establish(life context.Context, q store.WatchQuery, o options) (list []*follower, err error) {
	ctx, cancel := k.c.bounded(life, o.timeout)
	defer cancel()
	ctx, traced := k.begin(ctx, "watch")
	defer func() { tracing.End(traced, err) }()
	err = k.routed(ctx, func(ks shard.Keyspace) error {
		groups, err := watched(ks, q, o.shard)
		if err != nil {
			return err
		}
		list = make([]*follower, len(groups))
		in := newInbox(o.progress, protocol.NoticeIntervalOf(ctx))
		err = parallel(len(groups), func(i int) (err error) {
			list[i], err = k.follow(life, ctx, ks, groups[i], q, o, in)
			return err
		})
		if err != nil {
			closeAll(list)
		}
		return err
	})
	return list, err
}

// closeAll closes followers that do not run. Some may be nil.
func closeAll(list []*follower) {
	for _, f := range list {
		if f != nil {
			f.close()
		}
	}
}

// watched returns the groups of a watch.
func watched(ks shard.Keyspace, q store.WatchQuery, only *uint32) ([]uint32, error) {
	if q.Key != "" {
		if n := ks.Shard(q.Key); only == nil || *only == n {
			return []uint32{n}, nil
		}
		return nil, invalid(fmt.Sprintf("the key is in shard %d, not %d", ks.Shard(q.Key), *only), "")
	}
	list, err := shards(ks, q.Prefix, only)
	if err == nil && q.From > 0 && len(list) > 1 && ks.Mode == store.CP {
		err = invalid(fmt.Sprintf("the watch begins at revision %d, and it is of %d groups, each with revisions of its own", q.From, len(list)),
			"client.InGroup, or a prefix with a {tag}")
	}
	return list, err
}

// Next returns the next change, which the session of the watch covers from then on.
//
// It returns Unavailable at the deadline of ctx, and about every ten seconds while no node serves one
// of the groups. It returns Canceled if ctx is canceled. In these cases the watch goes on without a gap.
//
// Any other error ends the watch, is not retryable, and is returned by all later calls: Canceled, if
// the watch or the client was closed (ErrClosed) or the context of the watch has ended; Compacted, if
// the group no longer has the next changes; NoSuchKeyspace; TokenMismatch; ClusterReplaced; Denied; Invalid.
func (w *Watch) Next(ctx context.Context) (Change, error) {
	for w.checkEnded(); w.err == nil; w.checkEnded() {
		u, outage := w.inbox.take()
		if outage != nil {
			return Change{}, outage
		}
		if u != nil {
			resume := w.take(ctx, u)
			if w.err == nil && (len(u.Events) > 0 || w.inbox.progress) {
				return Change{Group: u.Group, Revision: u.Revision, Events: u.ownEvents(), Resume: resume}, nil
			}
			continue
		}
		select {
		case <-w.inbox.filled:
		case <-ctx.Done():
			if w.checkEnded(); w.err == nil { // ctx may be that of the watch
				return Change{}, expired(ctx, "the next change")
			}
		}
	}
	return Change{}, w.err
}

// checkEnded sets err if the watch was ended from outside.
func (w *Watch) checkEnded() {
	var cause error
	switch {
	case w.err != nil:
		return
	case w.parent.Err() != nil:
		cause = causeOf(w.parent)
	case w.c.tasks.Closed():
		w.err = w.c.endedError().WithCall("watch", "", store.GroupID{}, "")
		return
	case w.life.Err() != nil:
		cause = errWatchClosed
	default:
		return
	}
	w.err = &store.Error{Code: store.Canceled, Op: "watch", Cause: cause}
}

// take adds an update to the sessions of the watch, and returns its Resume. It sets err if the watch ends.
func (w *Watch) take(ctx context.Context, u *update) (resume string) {
	if w.checkEnded(); w.err != nil {
		return "" // u.err may be a consequence of that
	}
	if w.err = u.err; w.err == nil {
		w.err = u.addTo(w.c, w.session)
	}
	var keep uint64
	if w.err == nil && w.since != nil {
		keep = u.Group.Keyspace // on ap the token of the session may be the Since of another watch
		if w.oneGroup && len(u.entry) > 0 {
			resume, w.err = u.resumeToken(w.c)
		} else {
			resume, w.err = w.since.resumeAfter(w.c, u)
		}
	}
	if w.err != nil {
		w.end()
		return ""
	}
	w.c.compactIfDue(ctx, w.session, keep)
	return resume
}

// Close ends the watch and returns when its goroutines have ended.
func (w *Watch) Close() {
	w.end()
	w.running.Wait()
}
