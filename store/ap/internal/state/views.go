package state

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
	"github.com/dialkv/dialkv/store/ap/internal/codec"
)

// View is the state as of one commit. It is immutable.
type View struct {
	snap     *engine.View
	Vector   *causal.History
	Position uint64       // of the last entry in the log
	base     cut          // where the log begins
	cuts     []cut        // places where it can be cut
	Remote   uint64       // number of writes from peers since Run began
	recent   []logged     // the end of the log, for peers and watches that keep up
	Deps     token.Deps   // dependencies of its writes in other groups
	Stamp    causal.Stamp // not below the stamp of any write in the view
	Closures *causal.Closures
	Covered  *causal.Closures // the part of Closures that responses name; Vector includes it

	// The vector in the forms that answers need. Each is computed once and shared, and must not be
	// changed.
	Entry       func() store.Entry // for sessions
	EncodedDeps func() store.Deps  // dependencies in other groups, for sessions
	context     func() store.Entry // context of a reader of this view
	Text        func() string      // in readable form

	removals func() []causal.Dot // state.removed, as the dots of an entry

	holders int // guarded by views.mu
}

func newView(snap *engine.View, s *state) *View {
	covered := s.vector.Rebase(s.closures).Base()
	if covered.Origin() != 0 && !covered.Includes(s.closures.Final()) {
		covered = nil // the list may be about to be replaced, and new sessions have lost nothing
	}
	v := &View{
		snap: snap, Vector: s.vector.Clone(), Position: s.position, base: s.base, cuts: s.cuts, Remote: s.remote, recent: s.recent,
		Deps: s.deps, Stamp: s.clock.Last(), Closures: s.closures, Covered: covered, holders: 1,
	}
	seen := sync.OnceValue(func() codec.Need { return codec.Shortened(v.Vector, v.Covered) })
	v.Entry = sync.OnceValue(func() store.Entry { return codec.EncodeDots(seen().EntryDots(v.Closures)) })
	v.context = sync.OnceValue(func() store.Entry { return codec.EncodeContext(seen(), v.Closures) })
	v.EncodedDeps = sync.OnceValue(v.Deps.Encode)
	if s.removed.Base() != covered {
		s.removed = causal.NewHistory(covered, s.removed.Since(covered))
	}
	removed := s.removed
	s.removedShared = true
	v.removals = sync.OnceValue(func() []causal.Dot { return codec.Shortened(removed, v.Covered).EntryDots(v.Closures) })
	v.Text = sync.OnceValue(func() string { return seen().Text() })
	return v
}

// Siblings returns the siblings of the key, in dot order.
func (v *View) Siblings(key string) (siblings []causal.Sibling, err error) {
	_, err = v.snap.Decode(keyRow(key), func(row []byte) (err error) {
		if siblings, err = codec.DecodeSiblings(row); err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		return nil
	})
	return siblings, err
}

// Rows returns the rows of the keys in a range in ascending order. It takes no turn of the engine: see Reader.
func (v *View) Rows(keys scan.Range) scan.Rows {
	lo, hi := keyBounds(keys)
	return func(failed *error) iter.Seq2[[]byte, []byte] {
		return func(yield func(key, row []byte) bool) {
			for key, row := range v.snap.ExpandAll(v.snap.Scan(lo, hi, failed), failed) {
				if !yield(key[1:], row) {
					return
				}
			}
		}
	}
}

// Keys returns the keys in a range in ascending order, without reading their rows.
func (v *View) Keys(keys scan.Range) scan.Rows {
	lo, hi := keyBounds(keys)
	return scan.Keys(v.snap.Keys, lo, hi, 1)
}

// keyBounds returns a range as keys of the engine.
func keyBounds(keys scan.Range) (lo, hi []byte) {
	if keys.To == "" {
		return keyRow(keys.From), []byte{rowKey + 1}
	}
	return keyRow(keys.From), keyRow(keys.To)
}

// KeyEntry returns the entry that covers the state of a key with these siblings. A replica that has
// applied them has applied all that they superseded. A delete leaves no trace at its key, so the entry
// covers the deletes of all keys.
func (v *View) KeyEntry(siblings []causal.Sibling) store.Entry {
	components := make([]token.Component, 0, 8)
	for _, d := range v.removals() {
		components = append(components, token.Component{ID: uint64(d.Actor), N: d.N})
	}
	for _, s := range siblings {
		if !v.Covered.Has(s.Dot) {
			components = append(components, token.Component{ID: uint64(s.Dot.Actor), N: s.Dot.N})
		}
	}
	if len(components) == 0 {
		return token.None()
	}
	return token.EncodeEntry(components)
}

// Sign adds to an answer from the view what the session must remember, about this group and others.
func (v *View) Sign(page *store.Page, found bool) {
	page.Entry, page.Context, page.Deps = v.Entry(), v.context(), v.EncodedDeps()
	if mutant.M37 && !found {
		page.Deps = nil // as if each value kept its own dependencies
	}
}

// Covers reports whether a view covers n.
func (v *View) Covers(n codec.Need) bool {
	for a, count := range n.Vector {
		if !v.Includes(token.Component{ID: uint64(a), N: count}) {
			return false
		}
	}
	return v.Covered.Knows(n.Closed)
}

// Includes reports whether the view covers one component of an entry.
func (v *View) Includes(c token.Component) bool {
	switch {
	case c.ID == token.ClosedID:
		return v.Covered.Knows(c.N)
	case c.ID == token.ClosedSum:
		return c.N <= v.Covered.Sum()
	case c.OfClosures():
		return c.N <= v.Covered.Get(causal.Actor(c.ID))
	}
	return c.N <= v.Vector.Get(causal.Actor(c.ID))
}

// Base returns the writes before the beginning of the log. The caller must not change it.
func (v *View) Base() *causal.History { return v.base.vector }

// Reaches reports whether the log has all writes of the view that have lacks, apart from those of snapshots.
func (v *View) Reaches(have *causal.History) bool { return have.Covers(v.base.vector) }

// SkipCut returns the cursor from which a reader that has the writes in have continues: the given one, or the
// beginning of the log if that is later. It returns false if the reader lacks writes that were cut off.
func (v *View) SkipCut(cursor uint64, have *causal.History) (uint64, bool) {
	if cursor < v.base.position && !v.Reaches(have) {
		return cursor, false
	}
	return max(cursor, v.base.position), true
}

// CursorOf returns a log position after which all writes lie that have lacks. It looks up the last
// milestone before the first missing write of each actor, and returns the earliest of these
// positions. If a milestone is missing, that write came with a snapshot, and CursorOf returns the
// beginning of the log. It returns 0 if have lacks writes that were cut off.
func (v *View) CursorOf(have *causal.History) (uint64, error) {
	if !v.Reaches(have) {
		return 0, nil
	}
	cursor := v.Position
	for _, last := range have.Missing(v.Vector) {
		n := have.Get(last.Actor)/milestone*milestone + 1
		row, found, err := v.snap.Get(numbered(rowMilestone, uint64(last.Actor), n))
		switch {
		case err != nil:
			return 0, err
		case !found:
			return v.base.position, nil
		case len(row) != 8:
			return 0, codec.Corrupt(fmt.Sprintf("the position of %s", causal.Dot{Actor: last.Actor, N: n}), nil)
		}
		cursor = min(cursor, binary.BigEndian.Uint64(row)-1)
	}
	return max(cursor, v.base.position), nil
}

// PositionBefore returns a late position in the log whose vector since covers, and that vector. since must cover
// the beginning of the log.
func (v *View) PositionBefore(since *causal.History) (uint64, *causal.History) {
	if position, vector, ok := v.recentBefore(since); ok {
		return position, vector
	}
	place := v.base
	for _, c := range v.cuts {
		if !since.Covers(c.vector) {
			break
		}
		place = c
	}
	return place.position, place.vector
}

// recentBefore is PositionBefore for the part of the log that is in memory. It goes back until it has passed
// all writes that since lacks.
func (v *View) recentBefore(since *causal.History) (position uint64, vector *causal.History, ok bool) {
	lacking := v.Vector.Beyond(since)
	if lacking > uint64(len(v.recent)) {
		return 0, nil, false
	}
	position, vector = v.Position, v.Vector.Clone()
	for _, l := range slices.Backward(v.recent) {
		if lacking == 0 {
			break
		}
		d, merged, err := codec.NameOf(l.raw, v.Closures)
		if err != nil || merged != nil {
			return 0, nil, false
		}
		if !since.Has(d) {
			lacking--
		}
		position = l.position - 1
		vector.Remove(d)
	}
	return position, vector, lacking == 0 && position >= v.base.position
}

// recently returns the log from a position on. It returns false if that part is not in memory.
func (v *View) recently(position uint64) ([]logged, bool) {
	if len(v.recent) == 0 || position < v.recent[0].position {
		return nil, false
	}
	return v.recent[min(position-v.recent[0].position, uint64(len(v.recent))):], true
}

// Outline is an entry of the log whose large value may not have been read.
type Outline struct {
	Raw    []byte // the entry; if linked is set, with other bytes in place of the value
	linked []byte // the stored row, if it links to the value
}

// Entries yields the log from a position on, without reading large values. An entry is valid until the next step, and
// the caller must not change it. An error ends the sequence and is stored in *failed.
func (v *View) Entries(from uint64, failed *error) iter.Seq2[uint64, Outline] {
	recent, all := v.recently(from)
	if !all {
		return peekLog(v.snap, from, failed)
	}
	return func(yield func(uint64, Outline) bool) {
		for _, l := range recent {
			if !yield(l.position, Outline{Raw: l.raw}) {
				return
			}
		}
	}
}

// peekLog is Entries for the log in the engine.
func peekLog(view *engine.View, from uint64, failed *error) iter.Seq2[uint64, Outline] {
	return func(yield func(uint64, Outline) bool) {
		for key, row := range view.Scan(numbered(rowLog, from), []byte{rowLog + 1}, failed) {
			more := false
			err := engine.Peek(row, func(raw []byte, links []engine.Link) error {
				o := Outline{Raw: raw}
				if len(links) > 0 {
					o.linked = row
				}
				more = yield(binary.BigEndian.Uint64(key[1:]), o)
				return nil
			})
			if err != nil {
				*failed = err
			}
			if !more {
				return
			}
		}
	}
}

// Outlines is like Entries, but the entries stay valid. Fill returns those that the caller needs.
func (v *View) Outlines(from uint64, failed *error) iter.Seq2[uint64, Outline] {
	if _, all := v.recently(from); all {
		return v.Entries(from, failed)
	}
	return func(yield func(uint64, Outline) bool) {
		for position, o := range v.Entries(from, failed) {
			if !yield(position, Outline{slices.Clone(o.Raw), slices.Clone(o.linked)}) {
				return
			}
		}
	}
}

// Fill returns the whole entries for outlines of this view. The caller must not change the bytes.
func (v *View) Fill(outlines []Outline) (entries [][]byte, err error) {
	entries = make([][]byte, len(outlines))
	for i, o := range outlines {
		entries[i] = o.Raw
		if o.linked == nil {
			continue
		}
		if entries[i], err = v.snap.Expand(o.linked); err != nil {
			return nil, err
		}
	}
	return entries, nil
}

// Views holds the current view, and closes each view when its last holder releases it. The mutex
// guards only counters and pointers, and is never held while waiting.
type Views struct {
	mu      sync.Mutex
	current *View          // nil before the first publish and after close
	changed wake.Broadcast // at each publish, and at close
	open    int            // number of views that are not closed yet
	closed  bool
	drained chan struct{} // closed when closed is set and open is zero
}

func newViews() *Views {
	return &Views{drained: make(chan struct{})}
}

// ErrStopped is the error of all calls after Run has ended.
var ErrStopped = &store.Error{Code: store.Unavailable, Msg: "the replica has stopped", Try: "another replica"}

// Peek returns the current vector, which must not be changed, and a channel that is closed when
// there is a newer one. The vector is nil before the first publish.
func (vs *Views) Peek() (*causal.History, <-chan struct{}, error) {
	vector, _, changed, err := vs.Seen()
	return vector, changed, err
}

// Seen returns the same as Peek, and the closures of the view.
func (vs *Views) Seen() (*causal.History, *causal.Closures, <-chan struct{}, error) {
	v, changed, err := vs.Latest()
	if v == nil {
		return nil, nil, changed, err
	}
	return v.Vector, v.Closures, changed, nil
}

// Latest returns the current view without holding it, for callers that use only its fields and not
// the engine. It is nil before the first publish.
func (vs *Views) Latest() (*View, <-chan struct{}, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.closed {
		return nil, nil, ErrStopped
	}
	return vs.current, vs.changed.Next(), nil
}

// Acquire returns the current view, which the caller must release, and a channel
// that is closed when there is a newer one. It must not be called before the
// first publish.
func (vs *Views) Acquire() (*View, <-chan struct{}, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.closed {
		return nil, nil, ErrStopped
	}
	vs.current.holders++
	return vs.current, vs.changed.Next(), nil
}

func (vs *Views) publish(v *View) {
	vs.mu.Lock()
	old := vs.current
	vs.current = v
	vs.open++
	vs.changed.All()
	vs.mu.Unlock()
	if old != nil {
		vs.Release(old)
	}
}

// Retain adds a holder to a view. It returns false if the view is closed already.
func (vs *Views) Retain(v *View) bool {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if v.holders == 0 {
		return false
	}
	v.holders++
	return true
}

// Release ends a hold from Acquire or Retain.
func (vs *Views) Release(v *View) {
	vs.mu.Lock()
	v.holders--
	last := v.holders == 0
	vs.mu.Unlock()
	if !last {
		return
	}
	v.snap.Close()
	vs.mu.Lock()
	defer vs.mu.Unlock()
	vs.open--
	if vs.closed && vs.open == 0 {
		close(vs.drained)
	}
}

// close stops handing out views, wakes all waiters, and returns when the last holder has released
// its view.
func (vs *Views) close() {
	vs.mu.Lock()
	last := vs.current
	vs.current, vs.closed = nil, true
	vs.changed.All()
	vs.mu.Unlock()
	vs.Release(last)
	<-vs.drained
}
