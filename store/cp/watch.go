package cp

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

const (
	watchBatch    = 256             // that a watch reads at once
	watchProgress = time.Second     // without changes, after which Next reports how far the watch is
	watchProofs   = 5               // times Timing.Proof without a proof of freshness end a watch
	watchOpen     = 5 * time.Second // for a replica to reach the revision a watch begins at
)

// Watch returns the changes of a key or a range. Any replica that has caught up can serve it. The
// changes come from the replicated history, so a client can continue at any replica, from the
// revision after the last one that it received. If a replica cannot prove for some seconds that it
// receives changes, the watch ends with Unavailable, and the client should continue at another
// node.
func (r *Replica) Watch(ctx context.Context, q store.WatchQuery) (store.Changes, error) {
	w, err := r.watch(ctx, q)
	return w, r.opError(err, "watch")
}

func (r *Replica) watch(ctx context.Context, q store.WatchQuery) (store.Changes, error) {
	if err := q.Check(); err != nil {
		return nil, err
	}
	if q.Since != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a watch of a cp keyspace goes on behind a revision, not an entry", Try: "from the revision behind the last that was seen"}
	}
	ctx, cancel := context.WithTimeout(ctx, watchOpen)
	defer cancel()
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	defer r.machine.Leave()
	// A replica without connections receives no changes. This must not look as if there were none.
	v, err := r.acquireView(ctx, store.Query{Level: store.Bounded, Bound: r.fresh.watchLimit(), After: q.After}, time.Now())
	if errors.Is(err, store.TooStale) {
		return nil, r.fresh.noProof()
	}
	if err != nil {
		return nil, err
	}
	if q.From > v.Revision+1 {
		// This replica may lag. Only a strong read shows whether the group has reached the
		// revision.
		v.Close()
		if v, err = r.acquireView(ctx, store.Query{Level: store.Strong, After: q.After}, time.Now()); err != nil {
			return nil, err
		}
	}
	defer v.Close()
	w := &changes{group: r.group, machine: r.machine, fresh: r.fresh, opError: r.opError, stopping: r.stopping(), q: q, next: q.From, epoch: v.Epoch}
	switch {
	case q.From == 0:
		w.next = v.Revision + 1
	case q.From > v.Revision+1:
		return nil, &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the watch begins at revision %d, the group is at %d", q.From, v.Revision),
			Try: "a revision that was read or watched before, plus one",
		}
	case q.From == 1 && v.History == r.cfg.FirstRevision+1: // all changes, wherever the revisions began
		w.next = v.History
	case q.From < v.History:
		return nil, compacted(q.From, v.History)
	}
	return w, nil
}

// ChangesAfter returns the changes after the state that the entry names, and the entry of the current
// state. Unlike Watch it needs no contact with the group. It returns Compacted if the history does not
// reach back that far, or if there are more than watchBatch changes.
func (r *Replica) ChangesAfter(ctx context.Context, e store.Entry) (list []store.Change, current store.Entry, err error) {
	after, err := seenIn(e)
	if err != nil {
		return nil, nil, err
	}
	if err := r.machine.Enter(); err != nil {
		return nil, nil, err
	}
	defer r.machine.Leave()
	v, err := r.machine.Latest()
	if err != nil {
		return nil, nil, err
	}
	defer v.Close()
	if after.epoch != v.Epoch || after.revision+1 < v.History || v.Revision-after.revision > watchBatch {
		return nil, nil, compacted(after.revision+1, v.History)
	}
	w := changes{q: store.WatchQuery{All: true}, next: after.revision + 1}
	for c, err := range v.ChangesFrom(w.next) {
		if err != nil {
			return nil, nil, err
		}
		if w.take(v, c); w.gap != nil {
			return nil, nil, w.gap
		}
	}
	return w.queue, v.Entry, nil
}

// watchLimit returns how old the proof of freshness of a replica with watches may be.
func (f *freshness) watchLimit() time.Duration { return watchProofs * f.every }

func (f *freshness) noProof() *store.Error {
	return &store.Error{
		Code: store.Unavailable, Msg: fmt.Sprintf("this replica has had no proof for %v that it hears of changes", f.watchLimit()), Try: "another node",
	}
}

func compacted(from, oldest uint64) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("the changes of revision %d are not kept any more, the oldest are of %d", from, oldest),
		Try: "read what there is now, and watch from behind its revision",
	}
}

// deletedWithoutEvents returns the error of a watch whose keys may be among those of a large
// DeletePrefix. It does not name the prefix, which the watcher may have no right to read.
func deletedWithoutEvents(revision uint64) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("revision %d has deleted a prefix with too many keys to list them", revision),
		Try: "read what there is now, and watch from behind its revision",
	}
}

// changes is one watch.
type changes struct {
	group    *raftgroup.Group
	machine  *kvstate.Machine
	fresh    *freshness
	opError  func(err error, op string) error
	stopping error

	q     store.WatchQuery
	next  uint64 // the first revision not looked at yet
	epoch uint64
	queue []store.Change
	gap   error      // ends the watch after the queue, because the history lacks events that match it
	told  token.Deps // the dependencies that were returned last
}

// Close does nothing, because a watch holds no resources between two calls of Next.
func (w *changes) Close() {}

// Next returns the next change. After a second without any, it returns the revision up to which the
// watch has seen all changes.
func (w *changes) Next(ctx context.Context) (store.Change, error) {
	silence := time.NewTimer(watchProgress)
	defer silence.Stop()
	for {
		if len(w.queue) > 0 {
			c := w.queue[0]
			w.queue = w.queue[1:]
			return c, nil
		}
		if w.gap != nil {
			return store.Change{}, w.opError(w.gap, "watch")
		}
		v := w.machine.Current()
		if v == nil {
			return store.Change{}, w.opError(w.stopping, "watch")
		}
		if v.Epoch != w.epoch || v.Revision >= w.next {
			if err := w.look(v); err != nil {
				return store.Change{}, w.opError(err, "watch")
			}
			continue
		}
		select {
		case <-v.Next:
		case <-silence.C:
			return w.progress(v)
		case <-ctx.Done():
			return store.Change{}, w.opError(store.Expired(ctx, "a change"), "watch")
		}
	}
}

// progress returns the revision up to which the watch has seen all changes. It returns an error if
// this replica has no recent proof of freshness.
func (w *changes) progress(v *kvstate.View) (store.Change, error) {
	if proof := w.fresh.proof(); proof == nil || time.Since(*proof) > w.fresh.watchLimit() {
		return store.Change{}, w.opError(w.fresh.noProof(), "watch")
	}
	return store.Change{Revision: w.next - 1, Entry: kvstate.EntryOf(v.Epoch, w.next-1)}, nil
}

// look queues the changes in a view that the watch has not seen yet.
func (w *changes) look(v *kvstate.View) error {
	if err := w.machine.Enter(); err != nil {
		return err
	}
	defer w.machine.Leave()
	if !v.Retain() {
		return nil // replaced meanwhile
	}
	defer v.Close()
	switch {
	case v.Epoch != w.epoch:
		return &store.Error{Code: store.Compacted, Msg: "the group was restored from a snapshot", Try: "read what there is now, and watch from behind its revision"}
	case w.next < v.History:
		return compacted(w.next, v.History)
	case w.next > v.Since:
		for _, c := range v.Recent {
			w.take(v, c)
		}
	default:
		n := 0
		for c, err := range v.ChangesFrom(w.next) {
			if err != nil {
				w.group.Fail(err)
				return err
			}
			w.take(v, c)
			w.next = c.Revision + 1
			if n++; n == watchBatch {
				return nil
			}
		}
	}
	w.next = v.Revision + 1
	return nil
}

// take queues those parts of a change that match the watch.
func (w *changes) take(v *kvstate.View, c kvstate.Change) {
	if c.Revision < w.next || w.gap != nil {
		return
	}
	var events []store.Event
	for _, e := range c.Events {
		switch {
		case e.Prefix && (w.q.Matches(e.Key) || strings.HasPrefix(cmp.Or(w.q.Key, w.q.Prefix), e.Key)):
			w.gap = deletedWithoutEvents(c.Revision)
			return
		case w.q.Matches(e.Key):
			events = append(events, eventOf(e))
		}
	}
	if events != nil {
		change := store.Change{Revision: c.Revision, Events: events, Entry: kvstate.EntryOf(v.Epoch, c.Revision)}
		if news := v.Deps.Beyond(w.told); !news.Empty() {
			change.Deps, w.told = news.Encode(), w.told.Join(news)
		}
		w.queue = append(w.queue, change)
	}
}

func eventOf(e *logpb.ChangeEvent) store.Event {
	return store.Event{
		Key: e.Key, Deleted: e.Deleted, Expired: e.Expired, Value: bytes.Clone(e.Value),
		Replaced: e.Replaced, Version: e.Version, Lease: e.Lease,
	}
}
