package feed

import (
	"iter"
	"math"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/sys/wake"
)

// Feed returns the changes of several ranges, each of which has an ID. It belongs to one goroutine.
type Feed struct {
	dispatcher *dispatcher
	cursor     Cursor
	ranges     rangeFilter
	byID       map[uint64]keyindex.Range
	ready      chan struct{} // has room for one

	memory Memory // may be nil
	needed int    // the size of the large row before which the cursor has stopped, or 0

	// These are guarded by the mutex of the hub.
	parked bool     // the dispatcher wakes the feed for each matching write after the cursor
	skip   Position // no write between the cursor and this position matches
}

// rangeFilter is the Filter of a feed.
type rangeFilter struct {
	keyindex.Index[uint64]
	overlapped bool
}

func (f *rangeFilter) Overlaps(prefix string) bool {
	for r := range f.Ranges() {
		f.overlapped = f.overlapped || r.Overlaps(prefix)
	}
	return f.overlapped
}

// New returns a feed without ranges at the position of w, which must not have been used and must not be used
// again. The caller must close the feed.
func New(w *Watch) (*Feed, error) {
	f := &Feed{cursor: w.cursor, memory: w.memory, byID: make(map[uint64]keyindex.Range), ready: make(chan struct{}, 1)}
	if f.memory != nil {
		f.cursor.Limit(f.postpone)
	}
	wake.Notify(f.ready)
	var err error
	if f.dispatcher, err = w.hub.register(f); err != nil {
		return nil, w.hub.annotate(err)
	}
	return f, nil
}

// Close removes the feed from its hub.
func (f *Feed) Close() { f.dispatcher.unregister(f) }

// Len returns the number of IDs.
func (f *Feed) Len() int { return len(f.byID) }

// Ranges yields each range once.
func (f *Feed) Ranges() iter.Seq[keyindex.Range] { return f.ranges.Ranges() }

// Add adds a range at the position of the feed. It replaces the range that had the ID.
func (f *Feed) Add(id uint64, r keyindex.Range) {
	f.Remove(id)
	f.byID[id] = r
	if f.ranges.Add(r, id) {
		f.dispatcher.addRange(f, r)
	}
}

// Remove removes the range with the ID, if there is one.
func (f *Feed) Remove(id uint64) {
	r, ok := f.byID[id]
	delete(f.byID, id)
	if ok && f.ranges.Remove(r, id) {
		f.dispatcher.removeRange(f, r)
	}
}

// Ready returns a channel that receives when Read may have something to return.
func (f *Feed) Ready() <-chan struct{} { return f.ready }

// Read returns the next batch of changes, which may be empty. It waits for Memory, but not for a change. An error ends
// the feed, after the changes that come with it.
func (f *Feed) Read() ([]contract.Change, error) {
	skip, err := f.dispatcher.take(f)
	if err != nil {
		return nil, f.dispatcher.hub.annotate(err)
	}
	if skip.Index > f.cursor.Index() {
		f.cursor.SkipTo(skip)
	}
	changes, next, err := f.readCursor()
	if err != nil {
		return changes, f.dispatcher.hub.annotate(err)
	}
	if next == More || !f.dispatcher.park(f, f.cursor.Index()) {
		wake.Notify(f.ready)
	}
	return changes, nil
}

// readCursor reads a batch. If that would begin with a large row, it first waits for memory.
func (f *Feed) readCursor() (changes []contract.Change, next <-chan struct{}, err error) {
	f.needed = 0
	changes, next, err = f.cursor.Read(&f.ranges, math.MaxUint64)
	if f.needed == 0 || len(changes) > 0 || err != nil {
		return changes, next, err
	}
	release, err := f.memory(f.needed)
	if err != nil {
		return nil, nil, err
	}
	f.cursor.Limit(nil)
	changes, next, err = f.cursor.Read(&f.ranges, math.MaxUint64)
	f.cursor.Limit(f.postpone)
	if len(changes) == 0 {
		release()
	}
	return changes, next, err
}

// postpone is the limit of the cursor while the feed holds no memory.
func (f *Feed) postpone(size int) bool {
	f.needed = size
	return false
}

// Overlapped reports whether the error of Read concerns only some ranges, whose keys were deleted without events.
func (f *Feed) Overlapped() bool { return f.ranges.overlapped }

// Progress returns the position as a change without events: see Cursor.
func (f *Feed) Progress() (contract.Change, error) {
	c, err := f.cursor.Progress()
	if err != nil {
		return c, f.dispatcher.hub.annotate(err)
	}
	return c, nil
}

// Reached reports whether the feed has read far enough for w to join.
func (f *Feed) Reached(w *Watch) bool {
	return f.cursor.Index() >= max(f.cursor.Opened(), w.cursor.Opened())
}

// joinBatches limits how far a watch that joins may be behind, because the feed waits for it.
const joinBatches = BatchBytes / ChangeBytes

// Join adds the range of an unused watch, and returns its changes up to the position of the feed. It returns
// false if the watch is too far behind or fails; w must not be used again in any case. The feed must have
// Reached it.
func (f *Feed) Join(id uint64, w *Watch) (changes []contract.Change, joined bool) {
	if w.hub != f.dispatcher.hub {
		return nil, false // the replica was opened again
	}
	until, size := f.cursor.Index(), 0
	for i := 0; w.cursor.Index() != until; i++ {
		if i == joinBatches || len(changes) >= BatchChanges || size >= BatchBytes {
			return nil, false
		}
		batch, _, err := w.cursor.Read(w.keys, until)
		if err != nil {
			return nil, false
		}
		for _, c := range batch {
			size += keyindex.Size(c.Events)
		}
		changes = append(changes, batch...)
	}
	f.Add(id, w.keys)
	return changes, true
}
