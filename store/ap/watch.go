package ap

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

const (
	watchBatch    = 256             // changes that are queued for the client
	watchBytes    = 1 << 20         // size of the log entries read at a time; a single one may be larger
	watchProgress = time.Second     // without a change, until Next reports progress
	watchOpen     = 5 * time.Second // wait for this replica to cover the start of the watch
	watchDeaf     = 5 * time.Second // a watch ends if no peer was heard for this time
)

// Watch follows the writes to a key or a range, in the order in which this replica applied them,
// each once. A write is returned after all matching writes that it depends on.
//
// A watch can be continued at any member, after the entry of the last change that was returned. If
// that member does not cover the entry within some seconds, Watch returns SessionUnreachable. It
// returns Compacted if the log of this replica lacks writes after the entry, because the log was
// cut or they came with a snapshot.
//
// If a replica has received nothing from any peer for some seconds, it ends the watch with
// Unavailable, so that the client tries another node. It accepts the watch again if the client
// returns.
func (r *Replica) Watch(ctx context.Context, q store.WatchQuery) (store.Changes, error) {
	w, err := r.watch(ctx, q)
	if err != nil {
		return nil, r.annotate("watch", err)
	}
	return w, nil
}

func (r *Replica) watch(ctx context.Context, q store.WatchQuery) (*changes, error) {
	if err := cmp.Or(q.Check(), r.checkServing("watch")); err != nil {
		return nil, err
	}
	since, given, err := sinceOf(q)
	if err != nil {
		return nil, err
	}
	needed, err := decodeNeed(q.After)
	if err != nil {
		return nil, err
	}
	needed.join(since)
	ctx, cancel := context.WithTimeout(ctx, watchOpen)
	defer cancel()
	if _, err := r.await(ctx, "watch", needed); err != nil {
		return nil, err
	}
	v, _, err := r.views.acquire()
	if err != nil {
		return nil, err
	}
	defer r.views.release(v)
	w := &changes{r: r, q: q, opened: time.Now()}
	if given {
		all, _ := v.closures.Up(since.closed)
		all.Join(since.Vector)
		return w, w.resume(v, all)
	}
	w.seen, w.count, w.cursor = v.vector.Clone(), v.vector.Sum(), v.position
	w.updateClosures(v)
	return w, nil
}

// sinceOf returns the state after which a watch starts. given is false if the watch starts at the
// present.
func sinceOf(q store.WatchQuery) (since need, given bool, err error) {
	switch {
	case q.Since != nil:
		since, err := decodeNeed(q.Since)
		return since, true, err
	case q.From > 1:
		return since, false, &store.Error{
			Code: store.Invalid, Msg: fmt.Sprintf("the watch begins at revision %d, and an ap keyspace has no revisions", q.From),
			Try: "behind an entry that was read or watched, or from 1: all that the log holds",
		}
	}
	return since, q.From == 1, nil
}

// changes is one watch.
type changes struct {
	r      *Replica
	q      store.WatchQuery
	seen   causal.Vector // all writes that were returned or skipped, and those before the start
	count  uint64        // number of writes in seen
	cursor uint64        // last log position that was read
	known  *causal.Closures
	closed uint64 // seen includes all closures up to this number
	bridge bridge
	queue  []store.Change
	opened time.Time
	told   token.Deps // dependencies that were returned already
}

// Close does nothing: a watch holds no resources between two calls of Next.
func (w *changes) Close() {}

// Next returns the next change. After a second without any, it returns the progress of the watch.
func (w *changes) Next(ctx context.Context) (store.Change, error) {
	silent := time.NewTimer(watchProgress)
	defer silent.Stop()
	for {
		if len(w.queue) > 0 {
			c := w.queue[0]
			w.queue = w.queue[1:]
			return c, nil
		}
		v, changed, err := w.r.views.acquire()
		if err != nil {
			return store.Change{}, w.r.annotate("watch", err)
		}
		more := v.position > w.cursor
		if more {
			err = w.look(v)
		}
		w.r.views.release(v)
		if err != nil {
			return store.Change{}, w.r.annotate("watch", unreadable(err))
		}
		if more {
			continue
		}
		select {
		case <-changed:
		case <-silent.C:
			return w.progress()
		case <-ctx.Done():
			return store.Change{}, w.r.annotate("watch", store.Expired(ctx, "a change"))
		}
	}
}

// progress returns a change without events, with the current entry of the watch. It returns
// Unavailable if no peer was heard for too long.
func (w *changes) progress() (store.Change, error) {
	since := w.opened
	if heard := w.r.heard.Load(); heard != nil && heard.After(since) {
		since = *heard
	}
	if len(w.r.placed.Load().peers) > 0 && time.Since(since) > watchDeaf {
		return store.Change{}, w.r.annotate("watch", &store.Error{
			Code: store.Unavailable, Msg: fmt.Sprintf("this replica has heard of none of the others for %v", watchDeaf), Try: "another node, or this one again",
		})
	}
	v, _, err := w.r.views.latest()
	if err != nil {
		return store.Change{}, w.r.annotate("watch", err)
	}
	w.updateClosures(v) // closures arrive without a log entry
	return w.change(nil), nil
}

func (w *changes) change(events []store.Event) store.Change {
	return store.Change{Revision: w.count, Events: events, Entry: encodeDots(shortened(w.seen, w.known, w.closed).dots(w.known))}
}

// updateClosures updates the closures from a view, so that returned entries can name a closure
// number in place of actors.
func (w *changes) updateClosures(v *view) {
	w.known = v.closures
	w.closed = w.known.Covered(w.seen, w.closed)
}

// Passed returns the number of writes that the watch has passed, including those before its start.
func (w *changes) Passed() uint64 { return w.count }

// lacks reports whether the log of v no longer has all writes that seen does not include.
func lacks(v *view, seen causal.Vector) bool { return !seen.Covers(v.base.vector) }

// look reads the next part of the log after the cursor and queues its changes.
func (w *changes) look(v *view) error {
	w.updateClosures(v)
	if w.cursor < v.base.position {
		if lacks(v, w.seen) {
			return compacted(v)
		}
		w.cursor = v.base.position
	}
	size := 0
	var failed error
	for position, raw := range v.entries(w.cursor+1, &failed) {
		d, merged, err := nameOf(raw)
		switch {
		case err != nil:
			return corrupt(fmt.Sprintf("entry %d of the log", position), err)
		case merged != nil && !w.seen.Covers(merged) && len(w.queue) > 0:
			return nil // return the changes from before the snapshot first
		case merged != nil && !w.seen.Covers(merged):
			return compacted(v)
		case merged == nil && !w.seen.Has(d):
			if err := w.take(v, position, raw); err != nil {
				return err
			}
		}
		w.cursor = position
		if size += len(raw); len(w.queue) >= watchBatch || size >= watchBytes {
			break
		}
	}
	return failed
}

// take queues the change of the write at a position, if it matches the watch.
func (w *changes) take(v *view, position uint64, raw []byte) error {
	e, err := decodeEntry(raw)
	if err != nil {
		return corrupt(fmt.Sprintf("entry %d of the log", position), err)
	}
	w.seen[e.Dot.Actor] = e.Dot.N
	w.count++
	if !w.q.Matches(e.key) || e.Delete && len(e.Supersedes) == 0 {
		return nil // a delete without siblings changes nothing at any replica
	}
	e.Value = bytes.Clone(e.Value) // the caller owns the event, and raw is shared
	siblings, err := siblingsAfter(v, position, &e)
	if err != nil {
		return err
	}
	if siblings, err = w.bridge.over(v, position, e.key, siblings); err != nil {
		return err
	}
	event := store.Event{Key: e.key, Dot: e.Dot.String(), Deleted: true, Expired: e.expired}
	if alive := causal.Alive(siblings); len(alive) > 0 {
		item := w.r.shown(e.key, alive, false)
		event.Deleted, event.Values, event.Fields = false, item.Values, item.Fields
	}
	if len(event.Values) == 1 {
		event.Value = event.Values[0]
	}
	change := w.change([]store.Event{event})
	if news := v.deps.Beyond(w.told); !news.Empty() {
		change.Deps, w.told = news.Encode(), w.told.Join(news)
	}
	w.queue = append(w.queue, change)
	return nil
}

func compacted(v *view) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("the writes that come next are not in the log any more; the state includes %.300s", v.text()),
		Try: "read what there is now, and watch from behind that",
	}
}

// maxBridge limits the writes that a bridge remembers.
const maxBridge = 1 << 16

// bridge continues a watch that began at another replica, where the log had another order. In this
// log, writes that the watch has seen may come after writes that it has not seen. Until the log
// position covers everything seen, the watch must show the state after both: the log up to the
// position, and the later writes that were seen. The siblings of a key are a function of the
// applied writes. So it is enough to apply to the siblings at a position those later writes to the
// key.
type bridge struct {
	until uint64              // the log position from which the bridge is not needed
	seen  map[string][]uint64 // positions of the writes that were seen and come after unseen ones, by key
}

// over applies the writes that the watch has seen, and that lie after the position, to the siblings
// at the position.
func (b *bridge) over(v *view, position uint64, key string, siblings []causal.Sibling) ([]causal.Sibling, error) {
	if position > b.until {
		b.seen = nil
	}
	for _, p := range b.seen[key] {
		if p < position {
			continue
		}
		row, found, err := v.snap.Get(numbered(rowLog, p))
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, compacted(v)
		}
		e, err := decodeEntry(row)
		if err != nil {
			return nil, corrupt(fmt.Sprintf("entry %d of the log", p), err)
		}
		siblings = causal.Apply(siblings, e.Write)
	}
	return siblings, nil
}

// resume sets the cursor so that all writes that since lacks lie after it. The view must cover
// since.
func (w *changes) resume(v *view, since causal.Vector) error {
	place, err := placeOf(v, since)
	if err != nil {
		return err
	}
	w.seen, w.count, w.cursor = since.Clone(), since.Sum(), place.position
	have, at, n := place.vector.Clone(), place.position, 0
	unseen := false // the log had a write that the watch has not seen
	var failed error
	for position, raw := range v.entries(at+1, &failed) {
		if have.Covers(since) {
			break
		}
		d, merged, err := nameOf(raw)
		if err != nil {
			return corrupt(fmt.Sprintf("entry %d of the log", position), err)
		}
		at = position
		switch {
		case merged != nil && (unseen || !since.Covers(merged)) || n > maxBridge:
			return compacted(v) // the log does not have the writes of a snapshot
		case merged != nil:
			have.Join(merged)
		default:
			have[d.Actor] = d.N
		}
		switch {
		case merged == nil && !since.Has(d):
			unseen = true
		case merged == nil && unseen:
			n++
			if err := w.remember(at, raw); err != nil {
				return err
			}
		}
		if !unseen || mutant.M42 {
			w.cursor = at
		}
	}
	w.bridge.until = at
	return failed
}

// placeOf returns the last place in the log, among those where it can be cut, that since covers.
func placeOf(v *view, since causal.Vector) (cut, error) {
	if lacks(v, since) {
		return cut{}, compacted(v)
	}
	place := v.base
	var failed error
	for key, row := range v.snap.Scan([]byte{rowCut}, []byte{rowCut + 1}, &failed) {
		c, err := decodeCut(row)
		if err != nil {
			return cut{}, corrupt(fmt.Sprintf("the place %x of the log", key), err)
		}
		if !since.Covers(c.vector) {
			break
		}
		place = c
	}
	return place, failed
}

// remember records the position of a write that the watch has seen and that comes after unseen
// ones.
func (w *changes) remember(position uint64, raw []byte) error {
	e, err := decodeEntry(raw)
	if err != nil {
		return corrupt(fmt.Sprintf("entry %d of the log", position), err)
	}
	if !w.q.Matches(e.key) {
		return nil
	}
	if w.bridge.seen == nil {
		w.bridge.seen = map[string][]uint64{}
	}
	w.bridge.seen[e.key] = append(w.bridge.seen[e.key], position)
	return nil
}

var _ store.Changes = (*changes)(nil)
