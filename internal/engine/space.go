package engine

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"github.com/dialkv/dialkv/store"
)

// Space is a part of an engine, whose keys begin with a common prefix. The users of the space do
// not see the prefix. All spaces of an engine share its commits.
type Space struct {
	e      *Engine
	prefix []byte
	hash   spaceHash
}

// Space returns a space of a group. Its prefix has eight bytes of keyspace, four of shard, and a
// kind, so that a group can have several spaces, such as log and state.
func (e *Engine) Space(group store.GroupID, kind byte) *Space {
	prefix := binary.BigEndian.AppendUint64(nil, group.Keyspace)
	prefix = binary.BigEndian.AppendUint32(prefix, group.Shard)
	own := append(prefix, kind)
	return &Space{e: e, prefix: own, hash: spaceHash{own: xxhash.Sum64(own), group: xxhash.Sum64(prefix)}}
}

// Drop deletes everything that a group has in the engine, in all its spaces.
func (e *Engine) Drop(group store.GroupID) error {
	all := e.Space(group, 0)
	all.prefix, all.hash.own = all.prefix[:len(all.prefix)-1], all.hash.group
	b := all.Batch()
	b.DeleteRange(nil, nil)
	return b.Commit(true)
}

// Engine returns the engine to which the space belongs.
func (s *Space) Engine() *Engine { return s.e }

func (s *Space) key(k []byte) []byte {
	return append(append(make([]byte, 0, len(s.prefix)+len(k)), s.prefix...), k...)
}

// bound returns the engine's key for k, or, if k is nil, the first key after the space.
func (s *Space) bound(k []byte) []byte {
	if k != nil {
		return s.key(k)
	}
	return prefixEnd(s.prefix)
}

// prefixEnd returns the first key after all keys with the prefix, or nil if there is none.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
	return nil
}

// Batch collects writes to one space. Commit applies all of them or none.
type Batch struct {
	s *Space
	b *pebble.Batch
}

// Batch returns an empty batch. It must be committed or closed.
func (s *Space) Batch() *Batch { return &Batch{s: s, b: s.e.db.NewBatch(reuseLarge)} }

// reuseLarge makes Pebble reuse the memory of the largest batches that replicas commit under load.
var reuseLarge = pebble.WithMaxRetainedSizeBytes(8 << 20)

// Set stores value under key. Both are copied.
func (b *Batch) Set(key, value []byte) {
	op := b.b.SetDeferred(len(b.s.prefix)+len(key), len(value))
	copy(op.Key[copy(op.Key, b.s.prefix):], key)
	copy(op.Value, value)
	must(op.Finish())
}

// Row adds a row and returns the room for its key and its value, of the given sizes. The caller
// must fill both before it uses the batch again.
func (b *Batch) Row(keySize, valueSize int) (key, value []byte) {
	row := b.b.SetDeferred(len(b.s.prefix)+keySize, valueSize)
	n := copy(row.Key, b.s.prefix)
	must(row.Finish()) // this batch has no index, which would need the key at this point
	return row.Key[n:], row.Value
}

// Delete removes key.
func (b *Batch) Delete(key []byte) { must(b.b.Delete(b.s.key(key), nil)) }

// DeleteRange removes the keys from lo up to, not including, hi; a nil hi is the
// end of the space.
func (b *Batch) DeleteRange(lo, hi []byte) {
	end := b.s.bound(hi)
	must(b.b.DeleteRange(b.s.key(lo), end, nil))
	b.s.e.queues.cut(end)
}

// Len returns the size of the batch in bytes.
func (b *Batch) Len() int { return b.b.Len() }

// Commit applies the batch and closes it. With sync, it returns when the batch is on disk. Without
// sync, a crash may lose the batch together with all later ones.
func (b *Batch) Commit(sync bool) error {
	defer b.Close()
	if err := b.s.e.apply(b.s.hash, b.b, sync); err != nil || !sync {
		return err
	}
	return b.s.e.checked(b.b.SyncWait())
}

// CommitAsync applies the batch as Commit(true) does, but returns while the batch is on its way to
// the disk. Readers already see the batch, but a crash may lose it. The caller must call await,
// which waits for the disk and closes the batch. If await returns an error, the engine has failed.
func (b *Batch) CommitAsync() (await func() error, err error) {
	if err := b.s.e.apply(b.s.hash, b.b, true); err != nil {
		b.Close()
		return nil, err
	}
	return sync.OnceValue(func() error {
		defer b.Close()
		return b.s.e.checked(b.b.SyncWait())
	}), nil
}

// Close drops a batch that was not committed. It may be called again.
func (b *Batch) Close() {
	if b.b != nil {
		_ = b.b.Close() // closing a batch only frees memory
		b.b = nil
	}
}

// must panics at an error that only wrong use of the batch can cause.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Get returns a copy of the current value of key, and whether there is one.
func (s *Space) Get(key []byte) ([]byte, bool, error) {
	v, closer, err := s.e.db.Get(s.key(key))
	return owned(v, closer, err)
}

// View is an immutable view of a space at one moment. It can have several holders, and ends when
// all of them have closed it.
type View struct {
	s      *Space
	snap   *pebble.Snapshot
	commit uint64 // snap includes the commits up to this one: see rowCache
	refs   atomic.Int64
}

// View returns a view of the space as it is now.
func (s *Space) View() *View {
	v := &View{s: s, commit: s.e.rows.visible.Load()}
	v.snap = s.e.db.NewSnapshot() // after commit is read, so that it includes that commit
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

// Get returns a copy of the value of key, and whether there is one.
func (v *View) Get(key []byte) ([]byte, bool, error) {
	b, closer, err := v.snap.Get(v.s.key(key))
	return owned(b, closer, err)
}

// Decode calls decode with the value of key, if there is one, and returns its error. decode must not
// keep or change the value. Rows that are read often in this way are cached.
func (v *View) Decode(key []byte, decode func(value []byte) error) (found bool, err error) {
	full := append(append(make([]byte, 0, 128), v.s.prefix...), key...)
	rows := v.s.e.rows
	commit := rows.effectiveCommit(v.s.hash, v.commit)
	if value, ok := rows.get(v.s.hash, full, commit); ok {
		return true, decode(value)
	}
	value, closer, err := v.snap.Get(bytes.Clone(full)) // so that full stays on the stack
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return false, nil
	case err != nil:
		return false, unread("get", err)
	}
	defer func() { err = cmp.Or(err, closer.Close()) }()
	rows.offer(full, value, commit)
	return true, decode(value)
}

// Scan yields the keys and values from lo up to, not including, hi, in the order of the keys. If hi
// is nil, it continues to the end of the space. The slices are valid until the next step. An error
// ends the sequence and is stored in *failed.
func (v *View) Scan(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return v.scan(lo, hi, failed, (*pebble.Iterator).First, (*pebble.Iterator).Next)
}

// ScanBack yields the same pairs as Scan, from the last to the first.
func (v *View) ScanBack(lo, hi []byte, failed *error) iter.Seq2[[]byte, []byte] {
	return v.scan(lo, hi, failed, (*pebble.Iterator).Last, (*pebble.Iterator).Prev)
}

func (v *View) scan(lo, hi []byte, failed *error, first, next func(*pebble.Iterator) bool) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		it, err := v.snap.NewIter(&pebble.IterOptions{LowerBound: v.s.key(lo), UpperBound: v.s.bound(hi)})
		if err != nil {
			*failed = unread("scan", err)
			return
		}
		defer func() { // also if the loop body panics
			if err := errors.Join(it.Error(), it.Close()); err != nil {
				*failed = unread("scan", err)
			}
		}()
		for ok := first(it); ok; ok = next(it) {
			if !yield(it.Key()[len(v.s.prefix):], it.Value()) {
				return
			}
		}
	}
}

// Last returns a copy of the greatest key below hi and its value; a nil hi is the
// end of the space.
func (v *View) Last(hi []byte) (key, value []byte, ok bool, err error) {
	it, err := v.snap.NewIter(&pebble.IterOptions{LowerBound: v.s.key(nil), UpperBound: v.s.bound(hi)})
	if err != nil {
		return nil, nil, false, unread("last", err)
	}
	if ok = it.Last(); ok {
		key = append([]byte(nil), it.Key()[len(v.s.prefix):]...)
		value = append([]byte(nil), it.Value()...)
	}
	if err := errors.Join(it.Error(), it.Close()); err != nil {
		return nil, nil, false, unread("last", err)
	}
	return key, value, ok, nil
}

// Close releases the caller's hold on the view.
func (v *View) Close() {
	if v.refs.Add(-1) == 0 {
		must(v.snap.Close())
	}
}

func owned(b []byte, closer interface{ Close() error }, err error) ([]byte, bool, error) {
	switch {
	case errors.Is(err, pebble.ErrNotFound):
		return nil, false, nil
	case err != nil:
		return nil, false, unread("get", err)
	}
	own := append([]byte{}, b...)
	return own, true, closer.Close()
}

// unread returns the error for a failed read.
func unread(op string, err error) error {
	if pebble.IsCorruptionError(err) {
		return fmt.Errorf("%w: %s: %w", ErrCorrupt, op, err)
	}
	return fmt.Errorf("engine: %s: %w", op, err)
}
