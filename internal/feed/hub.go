package feed

import (
	"errors"
	"math"
	"sync"

	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Hub wakes the feeds of one replica. It has a goroutine while there are feeds, which also ends with the replica.
type Hub struct {
	latest   func() (Cursor, error)
	annotate func(error) error

	mu      sync.Mutex // guards the dispatchers too; it is never held while the disk is read
	current *dispatcher
}

// NewHub returns the hub of a replica. latest opens a cursor at the latest entry, without reading the disk.
// annotate adds the names of the replica to an error.
func NewHub(latest func() (Cursor, error), annotate func(error) error) *Hub {
	return &Hub{latest: latest, annotate: annotate}
}

// dispatcher is one run of a hub, from its first feed to its last.
type dispatcher struct {
	hub    *Hub
	feeds  map[*Feed]struct{}
	ranges keyindex.Index[*Feed]
	at     Position      // the feeds were woken for all writes up to here
	stop   chan struct{} // closed when the last feed has left
	err    error         // that has ended it before
}

// register adds a feed to the running dispatcher, or starts one.
func (h *Hub) register(f *Feed) (*dispatcher, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current == nil {
		cursor, err := h.latest()
		if err != nil {
			return nil, err
		}
		h.current = &dispatcher{hub: h, feeds: make(map[*Feed]struct{}), at: cursor.Position(), stop: make(chan struct{})}
		go h.current.run(cursor)
	}
	h.current.feeds[f] = struct{}{}
	return h.current, nil
}

// unregister removes a feed and its ranges.
func (d *dispatcher) unregister(f *Feed) {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	for r := range f.ranges.Ranges() {
		d.ranges.Remove(r, f)
	}
	delete(d.feeds, f)
	if len(d.feeds) == 0 && d.err == nil {
		d.hub.current = nil
		close(d.stop)
	}
}

// written is a Filter that collects all keys, and lets none pass.
type written struct {
	keys    []string
	unknown bool // other keys may have changed too
}

func (w *written) Matches(key string) bool {
	w.keys = append(w.keys, key)
	return false
}

func (w *written) Overlaps(string) bool {
	w.unknown = true
	return false
}

// run follows the log until the last feed has left, or the replica fails or stops.
func (d *dispatcher) run(cursor Cursor) {
	var w written
	for {
		w = written{keys: w.keys[:0]}
		_, next, err := cursor.Read(&w, math.MaxUint64)
		if errors.Is(err, store.Compacted) { // each feed finds out whether it can go on
			w.unknown, next = true, More
			cursor, err = d.hub.latest()
		}
		if err != nil {
			d.fail(err)
			return
		}
		d.wake(&w, cursor.Position())
		select {
		case <-next:
		case <-d.stop:
			return
		}
	}
}

// wake wakes the feeds of the keys that were written between d.at and to.
func (d *dispatcher) wake(w *written, to Position) {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	if w.unknown {
		d.wakeAll()
	}
	if mutant.WakeForLastKeyOnly && len(w.keys) > 1 {
		w.keys = w.keys[len(w.keys)-1:]
	}
	for _, key := range w.keys {
		for f := range d.ranges.Match(key) {
			d.unpark(f)
		}
	}
	d.at = to
}

func (d *dispatcher) fail(err error) {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	d.err = err
	d.wakeAll()
	if d.hub.current == d {
		d.hub.current = nil
	}
}

func (d *dispatcher) wakeAll() {
	for f := range d.feeds {
		d.unpark(f)
	}
}

// unpark wakes a parked feed. None of its keys was written between its cursor and d.at. The caller holds mu.
func (d *dispatcher) unpark(f *Feed) {
	if f.parked {
		f.parked, f.skip = false, d.at
		wake.Notify(f.ready)
	}
}

// take unparks a feed that is about to read or to change its ranges. It returns how far the feed may skip.
func (d *dispatcher) take(f *Feed) (Position, error) {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	if f.parked {
		f.parked, f.skip = false, d.at
	}
	return f.skip, d.err
}

// park reports whether the dispatcher will wake the feed for each write after the index. It will not if it has
// passed some of them already.
func (d *dispatcher) park(f *Feed, index uint64) bool {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	f.parked = d.at.Index <= index && d.err == nil
	return f.parked
}

// addRange adds a range at the cursor of the feed. It may have been written since, so the feed must not skip.
func (d *dispatcher) addRange(f *Feed, r keyindex.Range) {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	f.parked, f.skip = false, Position{}
	wake.Notify(f.ready)
	d.ranges.Add(r, f)
}

func (d *dispatcher) removeRange(f *Feed, r keyindex.Range) {
	d.hub.mu.Lock()
	defer d.hub.mu.Unlock()
	d.ranges.Remove(r, f)
}
