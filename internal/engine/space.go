package engine

import (
	"bytes"
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/dialkv/dialkv/store"
)

// Space is a part of an engine, whose keys begin with a common prefix. The users of the space do
// not see the prefix. All spaces of an engine share its commits.
type Space struct {
	e      *Engine
	group  store.GroupID
	prefix []byte
	hash   spaceHash

	searches atomic.Uint64 // of its views, that the reclaimer has not been told of
	// hasLargeRows is set once a get has found a stored row above LargeRow.
	hasLargeRows atomic.Bool
}

// groupPrefixSize is the length of the prefix that all spaces of a group share.
const groupPrefixSize = 8 + 4

// Space returns a space of a group. Its prefix has eight bytes of keyspace, four of shard, and a
// kind, so that a group can have several spaces, such as log and state.
func (e *Engine) Space(group store.GroupID, kind byte) *Space {
	prefix := binary.BigEndian.AppendUint64(nil, group.Keyspace)
	prefix = binary.BigEndian.AppendUint32(prefix, group.Shard)
	own := append(prefix, kind)
	return &Space{e: e, group: group, prefix: own, hash: spaceHash{own: xxhash.Sum64(own), group: xxhash.Sum64(prefix)}}
}

// Drop deletes everything that a group has in the engine, in all its spaces.
func (e *Engine) Drop(group store.GroupID) error {
	all := e.Space(group, 0)
	all.prefix, all.hash.own = all.prefix[:len(all.prefix)-1], all.hash.group
	b := all.Batch()
	b.DeleteRange(nil, nil)
	return b.Commit(true)
}

// GroupSize estimates how many bytes the rows of a group take on disk. It leaves out the newest rows,
// and includes deleted ones that are not compacted yet.
func (e *Engine) GroupSize(group store.GroupID) uint64 {
	e.life.RLock()
	defer e.life.RUnlock()
	if e.closed {
		return 0
	}
	prefix := e.Space(group, 0).prefix[:groupPrefixSize]
	size, _ := e.db.EstimateDiskUsage(prefix, prefixEnd(prefix)) // fails only for an empty range
	return size
}

// noteSearches counts searches of a view in the tables.
func (s *Space) noteSearches(n uint64) {
	const step = 1024
	if s.searches.Add(n) >= step {
		s.e.reclaim.noteSearches(s.prefix, s.searches.Swap(0))
	}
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
	s       *Space
	b       rowBatch
	deleted []garbage
	hasTurn bool
}

// Batch returns an empty batch. It must be committed or closed.
func (s *Space) Batch() *Batch { return &Batch{s: s, b: s.e.db.newBatch()} }

// Set stores value under key. Both are copied.
func (b *Batch) Set(key, value []byte) {
	k, v := b.b.addRow(len(b.s.prefix)+len(key), len(value))
	copy(k[copy(k, b.s.prefix):], key)
	copy(v, value)
}

// set takes a key of the engine, which may be in another space of the group.
func (b *Batch) set(key, value []byte) {
	k, v := b.b.addRow(len(key), len(value))
	copy(k, key)
	copy(v, value)
}

// Row adds a row and returns the room for its key and its value, of the given sizes. The caller
// must fill both before it uses the batch again.
func (b *Batch) Row(keySize, valueSize int) (key, value []byte) {
	key, value = b.b.addRow(len(b.s.prefix)+keySize, valueSize)
	return key[copy(key, b.s.prefix):], value
}

// Delete removes key.
func (b *Batch) Delete(key []byte) {
	k := b.b.addDeletion(len(b.s.prefix) + len(key))
	copy(k[copy(k, b.s.prefix):], key)
}

// DeleteSized removes key, whose value has about the given size. The engine gives the space of such
// rows back within seconds, also if no further writes come.
func (b *Batch) DeleteSized(key []byte, size int) { b.deleteSized(b.s.key(key), size) }

// deleteSized takes a key of the engine, which may be in another space of the group.
func (b *Batch) deleteSized(key []byte, size int) {
	must(b.b.DeleteSized(key, uint32(size), nil))
	space, freed := key[:groupPrefixSize+1], uint64(len(key)+size)
	for i := range b.deleted {
		if g := &b.deleted[i]; g.bytes > 0 && bytes.Equal(g.lo, space) {
			g.bytes += freed
			return
		}
	}
	b.deleted = append(b.deleted, garbage{lo: space, hi: prefixEnd(space), bytes: freed})
}

// DeleteRange removes the keys from lo up to, not including, hi; a nil hi is the
// end of the space. Their space is given back as with DeleteSized.
func (b *Batch) DeleteRange(lo, hi []byte) { b.deleteRange(b.s.key(lo), b.s.bound(hi)) }

func (b *Batch) deleteRange(lo, hi []byte) {
	must(b.b.DeleteRange(lo, hi, nil))
	b.s.e.queues.cut(hi)
	if bytes.Compare(lo, hi) < 0 {
		b.deleted = append(b.deleted, garbage{lo: lo, hi: hi})
	}
}

// Len returns the size of the batch in bytes.
func (b *Batch) Len() int { return b.b.Len() }

// Commit applies the batch and closes it. With sync, it returns when the batch is on disk. Without
// sync, a crash may lose the batch together with all later ones.
func (b *Batch) Commit(sync bool) error {
	defer b.Close()
	if err := b.apply(sync); err != nil || !sync {
		return err
	}
	return b.s.e.checked(b.b.SyncWait())
}

// CommitAsync applies the batch as Commit(true) does, but returns while the batch is on its way to
// the disk. Readers already see the batch, but a crash may lose it. The caller must call await,
// which waits for the disk and closes the batch. If await returns an error, the engine has failed.
func (b *Batch) CommitAsync() (await func() error, err error) {
	if err := b.apply(true); err != nil {
		b.Close()
		return nil, err
	}
	return sync.OnceValue(func() error {
		defer b.Close()
		return b.s.e.checked(b.b.SyncWait())
	}), nil
}

func (b *Batch) apply(sync bool) error {
	err := b.s.e.apply(b.s.hash, b.b, sync)
	b.s.e.reclaim.note(b.deleted)
	return err
}

// Close drops a batch that was not committed. It may be called again.
func (b *Batch) Close() {
	if b.b != nil {
		b.b.release()
		b.b = nil
	}
	if b.hasTurn {
		b.hasTurn = false
		<-b.s.e.largeBatches
	}
}

// must panics at an error that only wrong use of the batch can cause.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// Get returns a copy of the current value of key, and whether there is one.
func (s *Space) Get(key []byte) ([]byte, bool, error) { return s.e.getCopy(s.e.db, s.key(key)) }
