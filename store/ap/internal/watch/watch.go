// Package watch follows the log of a replica of an ap group. A watch is a cursor: it has no goroutine, and
// holds no view between two calls, so a slow watcher delays nothing.
package watch

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

const (
	watchBatch    = 256             // changes that are queued for the client
	watchBytes    = 1 << 20         // size of the log entries read at a time; a single one may be larger
	watchProgress = time.Second     // without a change, until Next reports progress
	watchDeaf     = 5 * time.Second // a watch ends if no peer was heard for this time
)

// Config is what a watch needs of its replica.
type Config struct {
	Views   *state.Views
	Tracker *tracker.Tracker
	// Show presents the siblings of a key.
	Show func(key string, siblings []causal.Sibling, dots bool) store.Item
	// Annotate adds the operation and the names of the replica to an error. It returns nil for nil.
	Annotate func(op string, err error) error
}

// Changes is one watch. One goroutine at a time may use it.
type Changes struct {
	cfg    Config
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

// Open starts a watch after since, which the current view must cover, or at the present if since is not
// given. It returns Compacted if the log lacks writes after since.
func Open(cfg Config, q store.WatchQuery, since codec.Need, given bool) (*Changes, error) {
	v, _, err := cfg.Views.Acquire()
	if err != nil {
		return nil, err
	}
	defer cfg.Views.Release(v)
	w := &Changes{cfg: cfg, q: q, opened: time.Now()}
	if given {
		all, _ := v.Closures.Up(since.Closed)
		all.Join(since.Vector)
		return w, w.resume(v, all)
	}
	w.seen, w.count, w.cursor = v.Vector.Clone(), v.Vector.Sum(), v.Position
	w.updateClosures(v)
	return w, nil
}

// Close does nothing: a watch holds no resources between two calls of Next.
func (w *Changes) Close() {}

// Next returns the next change. After a second without any, it returns the progress of the watch.
func (w *Changes) Next(ctx context.Context) (store.Change, error) {
	silent := time.NewTimer(watchProgress)
	defer silent.Stop()
	for {
		if len(w.queue) > 0 {
			c := w.queue[0]
			w.queue = w.queue[1:]
			return c, nil
		}
		v, changed, err := w.cfg.Views.Acquire()
		if err != nil {
			return store.Change{}, w.cfg.Annotate("watch", err)
		}
		more := v.Position > w.cursor
		if more {
			err = w.look(v)
		}
		w.cfg.Views.Release(v)
		if err != nil {
			return store.Change{}, w.cfg.Annotate("watch", codec.Unreadable(err))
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
func (w *Changes) progress() (store.Change, error) {
	if time.Since(w.opened) > watchDeaf && w.cfg.Tracker.IsolatedFor(watchDeaf) {
		return store.Change{}, w.cfg.Annotate("watch", &store.Error{
			Code: store.Unavailable, Msg: fmt.Sprintf("this replica has heard of none of the others for %v", watchDeaf), Try: "another node, or this one again",
		})
	}
	v, _, err := w.cfg.Views.Latest()
	if err != nil {
		return store.Change{}, w.cfg.Annotate("watch", err)
	}
	w.updateClosures(v) // closures arrive without a log entry
	return w.change(nil), nil
}

func (w *Changes) change(events []store.Event) store.Change {
	return store.Change{Revision: w.count, Events: events, Entry: codec.EncodeDots(codec.Shortened(w.seen, w.known, w.closed).EntryDots(w.known))}
}

// updateClosures updates the closures from a view, so that returned entries can name a closure
// number in place of actors.
func (w *Changes) updateClosures(v *state.View) {
	w.known = v.Closures
	w.closed = w.known.Covered(w.seen, w.closed)
}

// Passed returns the number of writes that the watch has passed, including those before its start.
func (w *Changes) Passed() uint64 { return w.count }

// look reads the next part of the log after the cursor and queues its changes.
func (w *Changes) look(v *state.View) error {
	w.updateClosures(v)
	var ok bool
	if w.cursor, ok = v.SkipCut(w.cursor, w.seen); !ok {
		return compacted(v)
	}
	size := 0
	var failed error
	for position, raw := range v.Entries(w.cursor+1, &failed) {
		d, merged, err := codec.NameOf(raw)
		switch {
		case err != nil:
			return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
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
func (w *Changes) take(v *state.View, position uint64, raw []byte) error {
	e, err := codec.DecodeEntry(raw)
	if err != nil {
		return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
	}
	w.seen[e.Dot.Actor] = e.Dot.N
	w.count++
	if !w.q.Matches(e.Key) || e.Delete && len(e.Supersedes) == 0 {
		return nil // a delete without siblings changes nothing at any replica
	}
	e.Value = bytes.Clone(e.Value) // the caller owns the event, and raw is shared
	siblings, err := v.SiblingsAfter(position, &e)
	if err != nil {
		return err
	}
	if siblings, err = w.bridge.over(v, position, e.Key, siblings); err != nil {
		return err
	}
	event := store.Event{Key: e.Key, Dot: e.Dot.String(), Deleted: true, Expired: e.Expired}
	if alive := causal.Alive(siblings); len(alive) > 0 {
		item := w.cfg.Show(e.Key, alive, false)
		event.Deleted, event.Values, event.Fields = false, item.Values, item.Fields
	}
	if len(event.Values) == 1 {
		event.Value = event.Values[0]
	}
	change := w.change([]store.Event{event})
	if news := v.Deps.Beyond(w.told); !news.Empty() {
		change.Deps, w.told = news.Encode(), w.told.Join(news)
	}
	w.queue = append(w.queue, change)
	return nil
}

// resume sets the cursor so that all writes that since lacks lie after it. The view must cover
// since.
func (w *Changes) resume(v *state.View, since causal.Vector) error {
	if !v.Reaches(since) {
		return compacted(v)
	}
	at, had := v.CutBefore(since)
	w.seen, w.count, w.cursor = since.Clone(), since.Sum(), at
	have, n := had.Clone(), 0
	unseen := false // the log had a write that the watch has not seen
	var failed error
	for position, raw := range v.Entries(at+1, &failed) {
		if have.Covers(since) {
			break
		}
		d, merged, err := codec.NameOf(raw)
		if err != nil {
			return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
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

// remember records the position of a write that the watch has seen and that comes after unseen
// ones.
func (w *Changes) remember(position uint64, raw []byte) error {
	e, err := codec.DecodeEntry(raw)
	if err != nil {
		return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
	}
	if !w.q.Matches(e.Key) {
		return nil
	}
	if w.bridge.seen == nil {
		w.bridge.seen = map[string][]uint64{}
	}
	w.bridge.seen[e.Key] = append(w.bridge.seen[e.Key], position)
	return nil
}

func compacted(v *state.View) error {
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("the writes that come next are not in the log any more; the state includes %.300s", v.Text()),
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
func (b *bridge) over(v *state.View, position uint64, key string, siblings []causal.Sibling) ([]causal.Sibling, error) {
	if position > b.until {
		b.seen = nil
	}
	for _, p := range b.seen[key] {
		if p < position {
			continue
		}
		row, found, err := v.EntryAt(p)
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, compacted(v)
		}
		e, err := codec.DecodeEntry(row)
		if err != nil {
			return nil, codec.Corrupt(fmt.Sprintf("entry %d of the log", p), err)
		}
		siblings = causal.Apply(siblings, e.Write)
	}
	return siblings, nil
}

var _ store.Changes = (*Changes)(nil)
