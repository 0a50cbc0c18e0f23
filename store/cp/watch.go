package cp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/kvstate"
	"github.com/dialkv/dialkv/store/cp/internal/raftgroup"
)

const (
	watchProofs = 5               // times Timing.Proof without a proof of freshness end a watch
	watchOpen   = 5 * time.Second // for a replica to reach the revision a watch begins at
)

// Watch returns the changes of a key or a range. Any replica that has caught up can serve it. The
// changes come from the replicated history, so a client can continue at any replica, from the
// revision after the last one that it received. If a replica cannot prove for some seconds that it
// receives changes, the watch ends with Unavailable, and the client should continue at another
// node.
func (r *Replica) Watch(ctx context.Context, q store.WatchQuery) (contract.Changes, error) {
	w, err := r.watch(ctx, q)
	return w, r.opError(err, "watch")
}

func (r *Replica) watch(ctx context.Context, q store.WatchQuery) (contract.Changes, error) {
	if err := contract.CheckWatch(q); err != nil {
		return nil, err
	}
	if q.Since != nil {
		return nil, &store.Error{Code: store.Invalid, Msg: "a watch of a cp keyspace resumes from a revision, not from a token", Try: "from the last seen revision plus one"}
	}
	ctx, cancel := context.WithTimeout(ctx, watchOpen)
	defer cancel()
	if err := r.enter(ctx); err != nil {
		return nil, err
	}
	defer r.machine.Leave()
	// A replica without connections receives no changes. This must not look as if there were none.
	r.fresh.awaitRenewal(ctx, r.fresh.watchLimit())
	v, err := r.acquireView(ctx, &store.Query{Level: store.Bounded, Bound: r.fresh.watchLimit(), After: q.After}, time.Now())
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
		if v, err = r.acquireView(ctx, &store.Query{Level: store.Strong, After: q.After}, time.Now()); err != nil {
			return nil, err
		}
	}
	defer v.Close()
	next := q.From
	switch {
	case q.From == 0:
		next = v.Revision + 1
	case q.From > v.Revision+1:
		return nil, &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the watch begins at revision %d, the group is at %d", q.From, v.Revision),
			Try: "a revision that was read or watched before, plus one",
		}
	case q.From == 1 && v.History == r.cfg.FirstRevision+1: // all changes, wherever the revisions began
		next = v.History
	case q.From < v.History:
		return nil, compacted(q.From, v.History)
	}
	// A key that has not changed needs no search of the history. Otherwise each of many watches that
	// begin together would read all writes that were made while it waited to be opened.
	if q.Key != "" && next <= v.Revision {
		items, err := keysAt(v.View, q.Key)
		if err != nil {
			return nil, err
		}
		if len(items) == 1 && items[0].Revision < next {
			next = v.Revision + 1
		}
	}
	return r.watches.Watch(r.cursorAt(v.View, next), q), nil
}

// ChangesAfter returns the changes after the state that the entry names, and the entry of the current
// state. Unlike Watch it needs no contact with the group. It returns Compacted if the history does not
// reach back that far, or if there are more than feed.BatchChanges changes.
func (r *Replica) ChangesAfter(ctx context.Context, e store.Entry) (list []contract.Change, current store.Entry, err error) {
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
	if after.epoch != v.Epoch || after.revision+1 < v.History || v.Revision-after.revision > feed.BatchChanges {
		return nil, nil, compacted(after.revision+1, v.History)
	}
	for c := r.cursorAt(v, after.revision+1); c.next <= v.Revision; {
		batch, err := c.readView(v, keyindex.Range{Prefix: true}, v.Revision)
		if err != nil {
			return nil, nil, err
		}
		list = append(list, batch...)
	}
	return list, v.Entry, nil
}

// watchLimit returns how old the proof of freshness of a replica with watches may be.
func (f *freshness) watchLimit() time.Duration { return watchProofs * f.every }

func (f *freshness) noProof() *store.Error {
	return &store.Error{
		Code: store.Unavailable, Msg: fmt.Sprintf("this replica has been unable to confirm for %v that it receives changes", f.watchLimit()), Try: "another node",
	}
}

func compacted(from, oldest uint64) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("the changes of revision %d are not kept any more", from),
		Cause: &token.Gap{Revision: oldest - 1}, Try: "read the current state, and watch from its revision plus one",
	}
}

// deletedWithoutEvents returns the error of a watch whose keys may be among those of a large
// DeletePrefix. It does not name the prefix, which the watcher may have no right to read.
func deletedWithoutEvents(revision uint64) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("revision %d has deleted a prefix with too many keys to list them", revision),
		Cause: &token.Gap{Revision: revision}, Try: "read the current state, and watch from its revision plus one",
	}
}

// latestCursor returns a cursor after the latest revision.
func (r *Replica) latestCursor() (feed.Cursor, error) {
	v := r.machine.Current()
	if v == nil {
		return nil, r.stopping()
	}
	return r.cursorAt(v, v.Revision+1), nil
}

// cursorAt returns a cursor before the revision next, in the epoch of the view.
func (r *Replica) cursorAt(v *kvstate.View, next uint64) *cursor {
	return &cursor{group: r.group, machine: r.machine, fresh: r.fresh, stopping: r.stopping, next: next, opened: v.Revision, epoch: v.Epoch}
}

// cursor is a feed.Cursor in the history of changes. Its index is the revision.
type cursor struct {
	group    *raftgroup.Group
	machine  *kvstate.Machine
	fresh    *freshness
	stopping func() *store.Error

	next   uint64 // the first revision not looked at yet
	opened uint64
	epoch  uint64
	told   token.Deps // the dependencies of the group at the last change
	allow  func(size int) bool
}

func (c *cursor) Limit(allow func(size int) bool) { c.allow = allow }

func (c *cursor) Index() uint64           { return c.next - 1 }
func (c *cursor) Passed() uint64          { return c.next - 1 }
func (c *cursor) Opened() uint64          { return c.opened }
func (c *cursor) Position() feed.Position { return feed.Position{Index: c.Index()} }
func (c *cursor) SkipTo(m feed.Position)  { c.next = m.Index + 1 }

func (c *cursor) Progress() (contract.Change, error) {
	if proof := c.fresh.proof(); proof == nil || time.Since(*proof) > c.fresh.watchLimit() {
		return contract.Change{}, c.fresh.noProof()
	}
	return contract.Change{Revision: c.Index(), Entry: kvstate.EntryOf(c.epoch, c.Index())}, nil
}

func (c *cursor) Read(f feed.Filter, until uint64) ([]contract.Change, <-chan struct{}, error) {
	v := c.machine.Current()
	switch {
	case v == nil:
		return nil, nil, c.stopping()
	case v.Epoch != c.epoch:
		return nil, nil, &store.Error{
			Code: store.Compacted, Msg: "the group was restored from a snapshot", Try: "read the current state, and watch from its revision plus one",
		}
	case c.next > v.Revision:
		return nil, v.Next, nil
	case c.next < v.History:
		return nil, nil, compacted(c.next, v.History)
	}
	if err := c.machine.Enter(); err != nil {
		return nil, nil, err
	}
	defer c.machine.Leave()
	if !v.Retain() {
		return nil, feed.More, nil // replaced meanwhile
	}
	defer v.Close()
	changes, err := c.readView(v, f, min(until, v.Revision))
	if c.next <= v.Revision {
		return changes, feed.More, err
	}
	return changes, v.Next, err
}

// readView returns one batch of the changes up to a revision of the view.
func (c *cursor) readView(v *kvstate.View, f feed.Filter, until uint64) ([]contract.Change, error) {
	var batch feed.Batch
	err := v.Read(v.Context(), func(r *engine.Reader) error {
		r.Limit(c.allow)
		err := c.collect(&batch, v, r, f, until)
		if errors.Is(err, engine.ErrNoTurn) && len(batch.Changes) > 0 {
			return nil // the next Read waits
		}
		return err
	})
	return batch.Changes, err
}

// collect moves through the history until the batch is full.
func (c *cursor) collect(batch *feed.Batch, v *kvstate.View, r *engine.Reader, f feed.Filter, until uint64) error {
	if until > c.Index()+feed.FarBehind {
		if err := r.TakeTurn(); err != nil {
			return err
		}
	}
	history := recentFrom(v, c.next)
	if c.next <= v.Since {
		history = v.ChangesOf(r, f.Matches, c.next)
	}
	count := 0
	for row, err := range history {
		if err != nil {
			if !errors.Is(err, engine.ErrNoTurn) {
				c.group.Fail(err)
			}
			return err
		}
		if row.Revision > until {
			break
		}
		events, err := eventsOf(r, row, f)
		if err != nil {
			return err
		}
		if events != nil {
			if !batch.Fits(events) {
				return nil
			}
			batch.Add(c.changeOf(v, row.Revision, events))
		}
		for _, e := range row.Events {
			batch.Pass(len(e.Key) + len(e.Value))
		}
		c.next, count = row.Revision+1, count+1
		if count == feed.BatchChanges || batch.Full() {
			return nil
		}
	}
	c.next = until + 1
	return nil
}

// recentFrom is like ChangesFrom, for the changes that the view has in memory.
func recentFrom(v *kvstate.View, revision uint64) iter.Seq2[kvstate.Change, error] {
	return func(yield func(kvstate.Change, error) bool) {
		for _, c := range v.Recent {
			if c.Revision >= revision && !yield(c, nil) {
				return
			}
		}
	}
}

// eventsOf returns the events of a change that pass the filter. It counts them in r, because thousands of watches
// may copy the same change.
func eventsOf(r *engine.Reader, row kvstate.Change, f feed.Filter) (events []store.Event, _ error) {
	for _, e := range row.Events {
		switch {
		case e.Prefix && f.Overlaps(e.Key):
			return nil, deletedWithoutEvents(row.Revision)
		case !e.Prefix && f.Matches(e.Key):
			if err := r.Count(len(e.Key) + len(e.Value)); err != nil {
				return nil, err
			}
			events = append(events, eventOf(e))
		}
	}
	return events, nil
}

// changeOf returns the next change of the cursor.
func (c *cursor) changeOf(v *kvstate.View, revision uint64, events []store.Event) contract.Change {
	change := contract.Change{Revision: revision, Events: events, Entry: kvstate.EntryOf(v.Epoch, revision)}
	change.Deps, change.AllDeps = v.Deps.Since(c.told)
	c.told = v.Deps
	return change
}

func eventOf(e *logpb.ChangeEvent) store.Event {
	return store.Event{
		Key: e.Key, Deleted: e.Deleted, Expired: e.Expired, Value: bytes.Clone(e.Value),
		Replaced: e.Replaced, Version: e.Version, Lease: e.Lease,
	}
}
