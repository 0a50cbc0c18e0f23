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
	watchDeaf     = 5 * time.Second // a watch ends if no peer was heard for this time
)

// watchOpen limits the wait for this replica to cover the start of a watch.
const watchOpen = 5 * time.Second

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
	if err := cmp.Or(q.Check(), r.tracker.checkServing()); err != nil {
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
	return openWatch(watchConfig{Views: r.views, Tracker: r.tracker, Show: r.present.shown, Annotate: r.annotate}, q, since, given)
}

// openWatch starts a watch after since, which the current view must cover, or at the present if since is not
// given. It returns Compacted if the log lacks writes after since.
func openWatch(cfg watchConfig, q store.WatchQuery, since need, given bool) (*changes, error) {
	v, _, err := cfg.Views.acquire()
	if err != nil {
		return nil, err
	}
	defer cfg.Views.release(v)
	w := &changes{cfg: cfg, q: q, opened: time.Now()}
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

// watchConfig is what a watch needs of its replica.
type watchConfig struct {
	Views   *views
	Tracker *tracker
	// Show presents the siblings of a key.
	Show func(key string, siblings []causal.Sibling, dots bool) store.Item
	// Annotate adds the operation and the names of the replica to an error. It returns nil for nil.
	Annotate func(op string, err error) error
}

// changes is one watch. One goroutine at a time may use it.
type changes struct {
	cfg    watchConfig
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
		v, changed, err := w.cfg.Views.acquire()
		if err != nil {
			return store.Change{}, w.cfg.Annotate("watch", err)
		}
		more := v.position > w.cursor
		if more {
			err = w.look(v)
		}
		w.cfg.Views.release(v)
		if err != nil {
			return store.Change{}, w.cfg.Annotate("watch", unreadable(err))
		}
		if more {
			continue
		}
		select {
		case <-changed:
		case <-silent.C:
			return w.progress()
		case <-ctx.Done():
			return store.Change{}, w.cfg.Annotate("watch", store.Expired(ctx, "a change"))
		}
	}
}

// progress returns a change without events, with the current entry of the watch. It returns
// Unavailable if no peer was heard for too long.
func (w *changes) progress() (store.Change, error) {
	if time.Since(w.opened) > watchDeaf && w.cfg.Tracker.isolatedFor(watchDeaf) {
		return store.Change{}, w.cfg.Annotate("watch", &store.Error{
			Code: store.Unavailable, Msg: fmt.Sprintf("this replica has heard of none of the others for %v", watchDeaf), Try: "another node, or this one again",
		})
	}
	v, _, err := w.cfg.Views.latest()
	if err != nil {
		return store.Change{}, w.cfg.Annotate("watch", err)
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

// look reads the next part of the log after the cursor and queues its changes.
func (w *changes) look(v *view) error {
	w.updateClosures(v)
	var ok bool
	if w.cursor, ok = v.skipCut(w.cursor, w.seen); !ok {
		return compacted(v)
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
	siblings, err := v.siblingsAfter(position, &e)
	if err != nil {
		return err
	}
	if siblings, err = w.bridge.over(v, position, e.key, siblings); err != nil {
		return err
	}
	event := store.Event{Key: e.key, Dot: e.Dot.String(), Deleted: true, Expired: e.expired}
	if alive := causal.Alive(siblings); len(alive) > 0 {
		item := w.cfg.Show(e.key, alive, false)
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
		row, found, err := v.entryAt(p)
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
	if !v.reaches(since) {
		return compacted(v)
	}
	at, had, err := v.cutBefore(since)
	if err != nil {
		return err
	}
	w.seen, w.count, w.cursor = since.Clone(), since.Sum(), at
	have, n := had.Clone(), 0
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

// cutBefore returns the position and the vector of the last place in the log, among those where it can be cut,
// that since covers. since must cover the beginning of the log.
func (v *view) cutBefore(since causal.Vector) (uint64, causal.Vector, error) {
	place := v.base
	var failed error
	for key, row := range v.snap.Scan([]byte{rowCut}, []byte{rowCut + 1}, &failed) {
		c, err := decodeCut(row)
		if err != nil {
			return 0, nil, corrupt(fmt.Sprintf("the place %x of the log", key), err)
		}
		if !since.Covers(c.vector) {
			break
		}
		place = c
	}
	return place.position, place.vector, failed
}

// entryAt returns the encoded entry at a position of the log.
func (v *view) entryAt(position uint64) (raw []byte, found bool, err error) {
	return v.snap.Get(numbered(rowLog, position))
}

// skipCut returns the cursor from which a reader that has the writes in have continues: the given one, or the
// beginning of the log if that is later. It returns false if the reader lacks writes that were cut off.
func (v *view) skipCut(cursor uint64, have causal.Vector) (uint64, bool) {
	if cursor < v.base.position && !v.reaches(have) {
		return cursor, false
	}
	return max(cursor, v.base.position), true
}

// reaches reports whether the log has all writes of the view that have lacks, apart from those of snapshots.
func (v *view) reaches(have causal.Vector) bool { return have.Covers(v.base.vector) }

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
