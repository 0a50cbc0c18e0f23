package engine

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// View is an immutable view of a space at one moment. It can have several holders, and ends when
// all of them have closed it.
type View struct {
	s      *Space
	snap   rowSnapshot
	commit uint64 // snap includes the commits up to this one: see rowCache
	epoch  *viewEpoch
	refs   atomic.Int64
}

// View returns a view of the space as it is now.
func (s *Space) View() *View {
	v := &View{s: s, commit: s.e.rows.visible.Load(), epoch: s.e.reclaim.views.enter()}
	v.snap = s.e.db.newSnapshot() // after commit is read, so that it includes that commit
	v.refs.Store(1)
	return v
}

// Retain adds a holder, who must Close the view too. It reports false if the view
// has ended already.
func (v *View) Retain() bool {
	for {
		n := v.refs.Load()
		if n == 0 {
			return false
		}
		if v.refs.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Stale returns a channel that is closed when the view keeps the engine from freeing deleted rows, of
// any space. A holder that keeps a view without a limit should then replace it.
func (v *View) Stale() <-chan struct{} { return v.epoch.stale }

// Context returns a context that ends when the engine is closed. It is for a Read that has no caller's deadline.
func (v *View) Context() context.Context { return v.s.e.ctx }

// Close releases the caller's hold on the view.
func (v *View) Close() {
	if v.refs.Add(-1) == 0 {
		must(v.snap.Close())
		v.epoch.open.Add(-1)
	}
}

// Get returns a copy of the value of key, and whether there is one.
func (v *View) Get(key []byte) ([]byte, bool, error) { return v.s.e.getCopy(v.snap, v.s.key(key)) }

// expansions holds buffers for the rows that are expanded.
var expansions = sync.Pool{New: func() any { return new([]byte) }}

// Decode calls decode with the value of key, if there is one, and returns its error. A linked row is
// expanded first. decode must not keep or change the value. Rows that are read often in this way are
// cached. A large row may fail with Overloaded.
func (v *View) Decode(key []byte, decode func(value []byte) error) (found bool, err error) {
	r := Reader{v: v}
	defer r.close()
	found, err = r.Decode(key, decode)
	if !errors.Is(err, ErrNoTurn) {
		return found, err
	}
	if err := r.awaitTurnBriefly(); err != nil {
		return false, err
	}
	return r.Decode(key, decode)
}

// Decode is View.Decode, except that a large row may fail with ErrNoTurn.
func (r *Reader) Decode(key []byte, decode func(value []byte) error) (found bool, err error) {
	v := r.v
	full := append(append(make([]byte, 0, 128), v.s.prefix...), key...)
	rows := v.s.e.rows
	commit := rows.effectiveCommit(v.s.hash, v.commit)
	row, cached := rows.get(v.s.hash, full, commit)
	if cached && !isLinked(row) {
		return true, decode(row)
	}
	decodeWhole := func(row, whole []byte) error {
		if len(full)+len(whole) <= maxCachedRow {
			row = whole
		}
		if !cached {
			rows.offer(full, row, commit)
		}
		return decode(whole)
	}
	if !cached {
		found, err = r.get(bytes.Clone(full), func(stored []byte) error { // the clone lets full stay on the stack
			if isLinked(stored) {
				row = bytes.Clone(stored)
				return nil
			}
			return decodeWhole(stored, stored)
		})
		if err != nil || !isLinked(row) {
			return found, err
		}
	}
	whole, err := r.Expand(row)
	if err != nil {
		return true, err
	}
	return true, decodeWhole(row, whole)
}

// get calls use with the value of one of the engine's keys, if there is one, and returns its error.
func (e *Engine) get(from rowGetter, key []byte, use func(value []byte) error) (found bool, err error) {
	e.reads.Add(1)
	value, closer, err := from.Get(key)
	if err == nil && len(value) == 0 {
		// If Pebble cannot read a value from a blob file, it returns an empty one, and the error from Close.
		closer, err = nil, closer.Close()
	}
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return false, nil
	case err != nil:
		return false, e.unread("get", err)
	case closer != nil:
		defer func() { err = cmp.Or(err, closer.Close()) }()
	}
	return true, use(value)
}

func (e *Engine) getCopy(from rowGetter, key []byte) (own []byte, found bool, err error) {
	found, err = e.get(from, key, func(value []byte) error {
		own = append([]byte{}, value...)
		return nil
	})
	return own, found, err
}

// unread returns the error for a failed read. Damage fails the engine: Pebble itself reports only that
// of tables.
func (e *Engine) unread(op string, err error) error {
	if err == ErrNoTurn {
		return err
	}
	if pebble.IsCorruptionError(err) {
		err = fmt.Errorf("%s: %w", op, e.locate(err))
		e.failed(err)
		return err
	}
	return fmt.Errorf("engine: %s: %w", op, err)
}
