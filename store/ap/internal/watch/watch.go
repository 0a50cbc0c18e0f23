// Package watch follows the log of a replica of an ap group, for the watches of package feed.
package watch

import (
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/feed"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
	"github.com/dialkv/dialkv/store/ap/internal/state"
	"github.com/dialkv/dialkv/store/ap/internal/tracker"
)

// watchDeaf is the time after which a watch ends if no peer was heard.
const watchDeaf = 5 * time.Second

// Config is what a cursor needs of its replica.
type Config struct {
	Views   *state.Views
	Tracker *tracker.Tracker
	// Show presents the siblings of a key.
	Show func(key string, siblings []causal.Sibling, dots bool) store.Item
}

// Cursor is a feed.Cursor whose index is the position in the log.
type Cursor struct {
	cfg    Config
	seen   *causal.History  // all writes that were returned or skipped, and those before the start
	count  uint64           // number of writes in seen
	cursor uint64           // last log position that was read
	known  *causal.Closures // that entries may name
	bridge bridge
	told   token.Deps // the dependencies of the group at the last change
	allow  func(size int) bool

	opened   uint64 // the latest position at that time
	openedAt time.Time
}

var _ feed.Cursor = (*Cursor)(nil)

// Latest returns a cursor after the latest write.
func Latest(cfg Config) (*Cursor, error) {
	v, _, err := cfg.Views.Latest()
	if err != nil {
		return nil, err
	}
	w := &Cursor{cfg: cfg, seen: v.Vector.Clone(), count: v.Vector.Sum(), cursor: v.Position, opened: v.Position, openedAt: time.Now()}
	w.known = v.Covered
	return w, nil
}

// After returns a cursor after since, which the current view must cover. Its reads may ask only for keys
// that match q. It returns Compacted if the log lacks writes after since.
func After(cfg Config, q store.WatchQuery, since codec.Need) (*Cursor, error) {
	v, _, err := cfg.Views.Acquire()
	if err != nil {
		return nil, err
	}
	defer cfg.Views.Release(v)
	w := &Cursor{cfg: cfg, opened: v.Position, openedAt: time.Now()}
	return w, w.resume(v, q, since.History(v.Closures))
}

// Limit is that of feed.Cursor.
func (w *Cursor) Limit(allow func(size int) bool) { w.allow = allow }

// Index returns the last log position that was read.
func (w *Cursor) Index() uint64 { return w.cursor }

// Opened returns the latest log position when the cursor was opened.
func (w *Cursor) Opened() uint64 { return w.opened }

// Passed returns the number of writes that the cursor has passed, including those before its start.
func (w *Cursor) Passed() uint64 { return w.count }

// Position returns the log position with the writes up to there.
func (w *Cursor) Position() feed.Position {
	return feed.Position{Index: w.cursor, State: w.seen.Clone()}
}

// SkipTo moves to a position.
func (w *Cursor) SkipTo(m feed.Position) {
	w.seen.Join(m.State.(*causal.History))
	w.cursor, w.count = m.Index, w.seen.Sum()
}

// Progress returns a change without events, with the current entry of the cursor. It returns
// Unavailable if no peer was heard for too long.
func (w *Cursor) Progress() (contract.Change, error) {
	if time.Since(w.openedAt) > watchDeaf && w.cfg.Tracker.IsolatedFor(watchDeaf) {
		return contract.Change{}, &store.Error{
			Code: store.Unavailable, Msg: fmt.Sprintf("this replica has heard of none of the others for %v", watchDeaf), Try: "another node, or this one again",
		}
	}
	v, _, err := w.cfg.Views.Latest()
	if err != nil {
		return contract.Change{}, err
	}
	w.known = v.Covered // closures arrive without a log entry
	return w.change(nil), nil
}

func (w *Cursor) change(events []store.Event) contract.Change {
	return contract.Change{Revision: w.count, Events: events, Entry: codec.EncodeDots(codec.Shortened(w.seen.Rebase(w.known), w.known).EntryDots(w.known))}
}

// Read returns the changes in the next part of the log: see feed.Cursor.
func (w *Cursor) Read(f feed.Filter, until uint64) (changes []contract.Change, next <-chan struct{}, err error) {
	v, next, err := w.cfg.Views.Acquire()
	if err != nil {
		return nil, nil, err
	}
	defer w.cfg.Views.Release(v)
	if v.Position <= w.cursor {
		return nil, next, nil
	}
	if changes, err = w.readView(v, f, until); err != nil {
		return changes, nil, codec.Unreadable(err)
	}
	if v.Position > w.cursor {
		next = feed.More
	}
	return changes, next, nil
}

// readView returns one batch of the changes up to a position.
func (w *Cursor) readView(v *state.View, f feed.Filter, until uint64) ([]contract.Change, error) {
	w.known = v.Covered
	var ok bool
	if w.cursor, ok = v.SkipCut(w.cursor, w.seen); !ok {
		return nil, compacted(v, w.seen, v.Base())
	}
	var batch feed.Batch
	err := v.Read(v.Context(), func(r state.Reader) error {
		r.Limit(w.allow)
		err := w.collect(&batch, r, f, until)
		if errors.Is(err, engine.ErrNoTurn) && len(batch.Changes) > 0 {
			return nil // the next Read waits
		}
		return err
	})
	return batch.Changes, err
}

// collect moves through the log until the batch is full.
func (w *Cursor) collect(batch *feed.Batch, r state.Reader, f feed.Filter, until uint64) (failed error) {
	v := r.View
	if min(until, v.Position) > w.cursor+feed.FarBehind {
		if err := r.TakeTurn(); err != nil {
			return err
		}
	}
	for position, entry := range v.Entries(w.cursor+1, &failed) {
		if position > until {
			break
		}
		d, merged, err := codec.NameOf(entry.Raw, v.Closures)
		switch {
		case err != nil:
			return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
		case merged != nil && !w.seen.Covers(merged):
			return compacted(v, w.seen, merged)
		case merged == nil && !w.seen.Has(d):
			events, err := w.eventsOf(batch, r, position, entry, f)
			if err != nil || (events != nil && !batch.Fits(events)) {
				return err
			}
			w.seen.Set(d)
			w.count++
			if events != nil {
				change := w.change(events)
				change.Deps, change.AllDeps = v.Deps.Since(w.told)
				w.told = v.Deps
				batch.Add(change)
			}
		}
		w.cursor = position
		batch.Pass(len(entry.Raw))
		if batch.Full() {
			break
		}
	}
	return failed
}

// eventsOf returns the event of the write at a position, or nil unless it passes the filter. It counts what it reads
// beside the entry in the batch.
func (w *Cursor) eventsOf(batch *feed.Batch, r state.Reader, position uint64, entry state.Outline, f feed.Filter) ([]store.Event, error) {
	e, err := state.DecodeEntryAt(position, entry.Raw)
	if err != nil || !f.Matches(e.Key) || (e.Delete && len(e.Supersedes) == 0) {
		return nil, err // a delete without siblings changes nothing at any replica
	}
	siblings, err := r.SiblingsAfter(position, entry, e)
	if err != nil {
		return nil, err
	}
	for i := range siblings {
		batch.Pass(len(siblings[i].Value)) // an event may hide most of them
	}
	if siblings, err = w.bridge.over(batch, r, position, e.Key, siblings); err != nil {
		return nil, err
	}
	event := store.Event{Key: e.Key, Dot: e.Dot.String(), Deleted: true, Expired: e.Expired}
	if alive := causal.Alive(siblings); len(alive) > 0 {
		item := w.cfg.Show(e.Key, alive, false)
		event.Deleted, event.Values, event.Fields = false, item.Values, item.Fields
	}
	if len(event.Values) == 1 {
		event.Value = event.Values[0]
	}
	return []store.Event{event}, nil
}

// resume sets the cursor so that all writes that since lacks lie after it. The view must cover
// since.
func (w *Cursor) resume(v *state.View, q store.WatchQuery, since *causal.History) error {
	if !v.Reaches(since) {
		return compacted(v, since, v.Base())
	}
	at, had := v.PositionBefore(since)
	w.seen, w.count, w.cursor = since.Clone(), since.Sum(), at
	have, n := had.Clone(), 0
	unseen := false // the log had a write that the watch has not seen
	var failed error
	for position, entry := range v.Entries(at+1, &failed) {
		if have.Covers(since) {
			break
		}
		d, merged, err := codec.NameOf(entry.Raw, v.Closures)
		if err != nil {
			return codec.Corrupt(fmt.Sprintf("entry %d of the log", position), err)
		}
		at = position
		switch {
		case merged != nil && (unseen || !since.Covers(merged)) || n > maxBridge:
			return compacted(v, since, have, merged) // the log does not have the writes of a snapshot
		case merged != nil:
			have.Join(merged)
		default:
			have.Set(d)
		}
		switch {
		case merged == nil && !since.Has(d):
			unseen = true
		case merged == nil && unseen:
			n++
			if err := w.remember(q, at, entry.Raw); err != nil {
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
func (w *Cursor) remember(q store.WatchQuery, position uint64, raw []byte) error {
	e, err := state.DecodeEntryAt(position, raw)
	if err != nil || !q.Matches(e.Key) {
		return err
	}
	if w.bridge.seen == nil {
		w.bridge.seen = map[string][]uint64{}
	}
	w.bridge.seen[e.Key] = append(w.bridge.seen[e.Key], position)
	return nil
}

// compacted returns the error of a watch that can continue only after the writes of all the vectors.
func compacted(v *state.View, vectors ...*causal.History) error {
	after := Cursor{seen: causal.NewHistory(nil, nil), known: v.Covered}
	for _, vector := range vectors {
		after.seen.Join(vector)
	}
	return &store.Error{
		Code: store.Compacted, Msg: fmt.Sprintf("the writes that come next are not in the log any more; the state includes %.300s", v.Text()),
		Cause: &token.Gap{Revision: after.seen.Sum(), Entry: after.change(nil).Entry}, Try: "read what there is now, and watch from behind that",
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
// at the position. It counts them in the batch.
func (b *bridge) over(batch *feed.Batch, r state.Reader, position uint64, key string, siblings []causal.Sibling) ([]causal.Sibling, error) {
	if position > b.until {
		b.seen = nil
	}
	for _, p := range b.seen[key] {
		if p < position {
			continue
		}
		e, found, err := r.EntryAt(p)
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, compacted(r.View, r.View.Vector)
		}
		batch.Pass(len(e.Raw))
		siblings = causal.Apply(siblings, e.Write)
	}
	return siblings, nil
}
