package cp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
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
	if err != nil {
		return nil, r.opError(err, "watch")
	}
	return w, nil
}

func (r *Replica) watch(ctx context.Context, q store.WatchQuery) (*changes, error) {
	if err := q.Check(); err != nil {
		return nil, err
	}
	if q.Since != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a watch of a cp keyspace goes on behind a revision, not an entry", Try: "from the revision behind the last that was seen"}
	}
	ctx, cancel := context.WithTimeout(ctx, watchOpen)
	defer cancel()
	if _, err := r.awaitRaft(ctx); err != nil {
		return nil, err
	}
	if !r.readers.enter() {
		return nil, r.stopping()
	}
	defer r.readers.leave()
	// A replica without connections receives no changes. This must not look as if there were none.
	v, err := r.acquireView(ctx, store.Query{Level: store.Bounded, Bound: r.watchLimit(), After: q.After}, time.Now())
	if errors.Is(err, store.TooStale) {
		return nil, r.noProof()
	}
	if err != nil {
		return nil, err
	}
	if q.From > v.revision+1 {
		// This replica may lag. Only a strong read shows whether the group has reached the
		// revision.
		v.Close()
		if v, err = r.acquireView(ctx, store.Query{Level: store.Strong, After: q.After}, time.Now()); err != nil {
			return nil, err
		}
	}
	defer v.Close()
	w := &changes{r: r, q: q, next: q.From, epoch: v.epoch}
	switch {
	case q.From == 0:
		w.next = v.revision + 1
	case q.From > v.revision+1:
		return nil, &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the watch begins at revision %d, the group is at %d", q.From, v.revision),
			Try: "a revision that was read or watched before, plus one",
		}
	case q.From < v.history:
		return nil, compacted(q.From, v.history)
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
	if !r.readers.enter() {
		return nil, nil, r.stopping()
	}
	defer r.readers.leave()
	v, err := r.wait(ctx, func(*view) bool { return true })
	if err != nil {
		return nil, nil, err
	}
	defer v.Close()
	if after.epoch != v.epoch || after.revision+1 < v.history || v.revision-after.revision > watchBatch {
		return nil, nil, compacted(after.revision+1, v.history)
	}
	w := changes{q: store.WatchQuery{All: true}, next: after.revision + 1}
	for c, err := range v.changesFrom(w.next) {
		if err != nil {
			return nil, nil, err
		}
		w.take(v, c)
	}
	return w.queue, v.entry, nil
}

// watchLimit returns how old the proof of freshness of a replica with watches may be.
func (r *Replica) watchLimit() time.Duration { return watchProofs * r.cfg.Timing.Proof }

func (r *Replica) noProof() *store.Error {
	return &store.Error{
		Code: store.Unavailable, Msg: fmt.Sprintf("this replica has had no proof for %v that it hears of changes", r.watchLimit()), Try: "another node",
	}
}

func compacted(from, oldest uint64) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("the changes of revision %d are not kept any more, the oldest are of %d", from, oldest),
		Try: "read what there is now, and watch from behind its revision",
	}
}

// changes is one watch.
type changes struct {
	r     *Replica
	q     store.WatchQuery
	next  uint64 // the first revision not looked at yet
	epoch uint64
	queue []store.Change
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
		v := w.r.machine.views.Load()
		if v == nil {
			return store.Change{}, w.r.opError(w.r.stopping(), "watch")
		}
		if v.epoch != w.epoch || v.revision >= w.next {
			if err := w.look(v); err != nil {
				return store.Change{}, w.r.opError(err, "watch")
			}
			continue
		}
		select {
		case <-v.next:
		case <-silence.C:
			return w.progress(v)
		case <-ctx.Done():
			return store.Change{}, w.r.opError(store.Expired(ctx, "a change"), "watch")
		}
	}
}

// progress returns the revision up to which the watch has seen all changes. It returns an error if
// this replica has no recent proof of freshness.
func (w *changes) progress(v *view) (store.Change, error) {
	if proof := w.r.proof.Load(); proof == nil || time.Since(*proof) > w.r.watchLimit() {
		return store.Change{}, w.r.opError(w.r.noProof(), "watch")
	}
	return store.Change{Revision: w.next - 1, Entry: entryOf(v.epoch, w.next-1)}, nil
}

// look queues the changes in a view that the watch has not seen yet.
func (w *changes) look(v *view) error {
	if !w.r.readers.enter() {
		return w.r.stopping()
	}
	defer w.r.readers.leave()
	if !v.Retain() {
		return nil // replaced meanwhile
	}
	defer v.Close()
	switch {
	case v.epoch != w.epoch:
		return &store.Error{Code: store.Compacted, Msg: "the group was restored from a snapshot", Try: "read what there is now, and watch from behind its revision"}
	case w.next < v.history:
		return compacted(w.next, v.history)
	case w.next > v.since:
		for _, c := range v.changes {
			w.take(v, c)
		}
	default:
		n := 0
		for c, err := range v.changesFrom(w.next) {
			if err != nil {
				w.r.fail(err)
				return err
			}
			w.take(v, c)
			w.next = c.revision + 1
			if n++; n == watchBatch {
				return nil
			}
		}
	}
	w.next = v.revision + 1
	return nil
}

// take queues those parts of a change that match the watch.
func (w *changes) take(v *view, c change) {
	if c.revision < w.next {
		return
	}
	var events []store.Event
	for _, e := range c.Events {
		if w.q.Matches(e.Key) {
			events = append(events, eventOf(e))
		}
	}
	if events != nil {
		change := store.Change{Revision: c.revision, Events: events, Entry: entryOf(v.epoch, c.revision)}
		if news := v.deps.Beyond(w.told); !news.Empty() {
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
