package ap

import (
	"fmt"
	"sync"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// view is the state as of one commit. It is immutable.
type view struct {
	snap     *engine.View
	vector   causal.Vector
	position uint64       // of the last entry in the log
	base     cut          // where the log begins
	remote   uint64       // number of writes from peers since Run began
	recent   []logged     // the end of the log, for peers and watches that keep up
	deps     token.Deps   // dependencies of its writes in other groups
	stamp    causal.Stamp // not below the stamp of any write in the view
	closures *causal.Closures
	covered  uint64 // vector includes all closures up to this number

	// The vector in the forms that answers need. Each is computed once and shared, and must not be
	// changed.
	entry   func() store.Entry // for sessions
	others  func() store.Deps  // dependencies in other groups, for sessions
	context func() store.Entry // context of a reader of this view
	text    func() string      // in readable form

	removals func() []causal.Dot // state.removed, as the dots of an entry

	holders int // guarded by views.mu
}

func newView(snap *engine.View, s *state) *view {
	s.covered = s.closures.Covered(s.vector, s.covered)
	v := &view{
		snap: snap, vector: s.vector.Clone(), position: s.position, base: s.base, remote: s.remote, recent: s.recent,
		deps: s.deps, stamp: s.clock.Last(), closures: s.closures, covered: s.covered, holders: 1,
	}
	seen := sync.OnceValue(func() need { return shortened(v.vector, v.closures, v.covered) })
	v.entry = sync.OnceValue(func() store.Entry { return encodeDots(seen().dots(v.closures)) })
	v.context = sync.OnceValue(func() store.Entry { return encodeContext(seen(), v.closures) })
	v.others = sync.OnceValue(v.deps.Encode)
	removed := s.removed
	s.removedShared = true
	v.removals = sync.OnceValue(func() []causal.Dot { return shortened(removed, v.closures, v.covered).dots(v.closures) })
	v.text = sync.OnceValue(func() string { return seen().text() })
	return v
}

// siblings returns the siblings of the key, in dot order.
func (v *view) siblings(key string) (siblings []causal.Sibling, err error) {
	_, err = v.snap.Decode(keyRow(key), func(row []byte) (err error) {
		if siblings, err = decodeSiblings(row); err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		return nil
	})
	return siblings, err
}

// keyEntry returns the entry that covers the state of a key with these siblings. A replica that has
// applied them has applied all that they superseded. A delete leaves no trace at its key, so the entry
// covers the deletes of all keys.
func (v *view) keyEntry(siblings []causal.Sibling) store.Entry {
	components := make([]token.Component, 0, 8)
	for _, d := range v.removals() {
		components = append(components, token.Component{ID: uint64(d.Actor), N: d.N})
	}
	for _, s := range siblings {
		components = append(components, token.Component{ID: uint64(s.Dot.Actor), N: s.Dot.N})
	}
	if len(components) == 0 {
		return token.None()
	}
	return token.EncodeEntry(components)
}

// views holds the current view, and closes each view when its last holder releases it. The mutex
// guards only counters and pointers, and is never held while waiting.
type views struct {
	mu      sync.Mutex
	current *view         // nil before the first publish and after close
	changed chan struct{} // closed at the next publish, or at close
	open    int           // number of views that are not closed yet
	closed  bool
	drained chan struct{} // closed when closed is set and open is zero
}

func newViews() *views {
	return &views{changed: make(chan struct{}), drained: make(chan struct{})}
}

var errStopped = &store.Error{Code: store.Unavailable, Msg: "the replica has stopped", Try: "another replica"}

// peek returns the current vector, which must not be changed, and a channel that is closed when
// there is a newer one. The vector is nil before the first publish.
func (vs *views) peek() (causal.Vector, <-chan struct{}, error) {
	vector, _, changed, err := vs.seen()
	return vector, changed, err
}

// seen returns the same as peek, and the closures of the view.
func (vs *views) seen() (causal.Vector, *causal.Closures, <-chan struct{}, error) {
	v, changed, err := vs.latest()
	if v == nil {
		return nil, nil, changed, err
	}
	return v.vector, v.closures, changed, nil
}

// latest returns the current view without holding it, for callers that use only its fields and not
// the engine. It is nil before the first publish.
func (vs *views) latest() (*view, <-chan struct{}, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.closed {
		return nil, nil, errStopped
	}
	return vs.current, vs.changed, nil
}

// acquire returns the current view, which the caller must release, and a channel
// that is closed when there is a newer one. It must not be called before the
// first publish.
func (vs *views) acquire() (*view, <-chan struct{}, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if vs.closed {
		return nil, nil, errStopped
	}
	vs.current.holders++
	return vs.current, vs.changed, nil
}

func (vs *views) publish(v *view) {
	vs.mu.Lock()
	old := vs.current
	vs.current = v
	vs.open++
	close(vs.changed)
	vs.changed = make(chan struct{})
	vs.mu.Unlock()
	if old != nil {
		vs.release(old)
	}
}

// retain adds a holder to a view. It returns false if the view is closed already.
func (vs *views) retain(v *view) bool {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if v.holders == 0 {
		return false
	}
	v.holders++
	return true
}

func (vs *views) release(v *view) {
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
func (vs *views) close() {
	vs.mu.Lock()
	last := vs.current
	vs.current, vs.closed = nil, true
	close(vs.changed)
	vs.mu.Unlock()
	vs.release(last)
	<-vs.drained
}
