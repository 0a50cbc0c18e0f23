package kvstate

import (
	"fmt"
	"hash/maphash"
	"math/bits"
	"unsafe"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/sys/recent"
)

// keyIndex holds the metadata of records in memory, because a write needs that of the record it replaces, and a
// search in the engine costs more than the write. It belongs to one replica, and changes no result.
//
// A key is identified by 127 bits of two hashes whose seeds are drawn by the process. The slots have no pointers,
// so the garbage collector does not read them.
//
// Invariant: each slot describes the committed record of its key. A key without a slot has no record, unless its
// part is lossy, or the key is not loaded yet.
type keyIndex struct {
	memory recent.Account
	parts  [indexParts]indexPart
	loaded bool   // all keys were loaded, or all parts are lossy
	next   string // the keys before this one were loaded
	misses int    // since the last step of loading
}

// indexParts is the number of hash tables in an index. Each grows by itself, so no write waits for a copy of all.
const indexParts = 16

// indexPart is a hash table with linear probing.
type indexPart struct {
	slots []indexSlot
	used  int
	lossy bool // a key was dropped for lack of memory
}

// keyHash identifies a key. It is never zero.
type keyHash [2]uint64

// indexSlot is a recordMeta in 64 bytes. It is empty if its hash is zero.
type indexSlot struct {
	hash                              keyHash
	created, modified, version, lease uint64
	valueIndex                        uint64
	valueN, size                      uint32
}

const slotBytes = int64(unsafe.Sizeof(indexSlot{}))

var hashSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func hashOf(key string) keyHash {
	return keyHash{maphash.String(hashSeeds[0], key), maphash.String(hashSeeds[1], key) | 1}
}

func (x *keyIndex) partOf(h keyHash) *indexPart { return &x.parts[h[0]%indexParts] }

// get returns the metadata of a key's record, or false if the index does not know it.
func (x *keyIndex) get(key string) (recordMeta, bool) {
	h := hashOf(key)
	p := x.partOf(h)
	if i, found := p.find(h); found {
		s := &p.slots[i]
		return recordMeta{s.created, s.modified, s.version, s.lease, int(s.size), engine.ValueID{Index: s.valueIndex, N: s.valueN}}, true
	}
	return recordMeta{}, x.isComplete(p, key)
}

// isComplete reports whether p would have the key if it existed.
func (x *keyIndex) isComplete(p *indexPart, key string) bool {
	return !p.lossy && (x.loaded || key < x.next)
}

// set records the metadata of a key's record. If memory is short, the key replaces another one.
func (x *keyIndex) set(key string, m recordMeta) {
	h := hashOf(key)
	p := x.partOf(h)
	i, found := p.find(h)
	switch needless := !m.exists() && x.isComplete(p, key); {
	case needless && found:
		p.remove(i)
	case needless:
	case found:
		p.slots[i] = slotOf(h, m)
	case x.makeRoom(p) || p.evict(h):
		p.insert(slotOf(h, m))
	}
}

// forget records that a key has no record, and takes no slot for that.
func (x *keyIndex) forget(key string) {
	h := hashOf(key)
	p := x.partOf(h)
	if i, found := p.find(h); found {
		p.remove(i)
	}
}

// offer records the metadata of a key that is being loaded, unless it would replace another one.
func (x *keyIndex) offer(key string, m recordMeta) {
	h := hashOf(key)
	p := x.partOf(h)
	if _, found := p.find(h); !found && x.makeRoom(p) {
		p.insert(slotOf(h, m))
	}
}

func slotOf(h keyHash, m recordMeta) indexSlot {
	return indexSlot{h, m.created, m.modified, m.version, m.lease, m.value.Index, m.value.N, uint32(m.size)}
}

// makeRoom lets p grow by a quarter if four fifths of it are used. If the memory does not allow that, it marks p as
// lossy and returns false.
func (x *keyIndex) makeRoom(p *indexPart) bool {
	size := len(p.slots)
	if 5*(p.used+1) <= 4*size {
		return true
	}
	more := max(size/4, 2)
	if !x.memory.Grow(int64(more) * slotBytes) {
		p.lossy = true
		return false
	}
	old := p.slots
	p.slots, p.used = make([]indexSlot, size+more), 0
	for i := range old {
		if old[i].hash != (keyHash{}) {
			p.insert(old[i])
		}
	}
	return true
}

// reset empties the index and frees its memory.
func (x *keyIndex) reset() {
	x.memory.Free()
	*x = keyIndex{memory: x.memory}
}

// home returns the slot at which the search for a hash begins.
func (p *indexPart) home(h keyHash) int {
	i, _ := bits.Mul64(h[0], uint64(len(p.slots)))
	return int(i)
}

func (p *indexPart) after(i int) int {
	if i+1 == len(p.slots) {
		return 0
	}
	return i + 1
}

// find returns the slot of a hash, or else the empty slot for it.
func (p *indexPart) find(h keyHash) (i int, found bool) {
	if len(p.slots) == 0 {
		return 0, false
	}
	for i = p.home(h); p.slots[i].hash != h; i = p.after(i) {
		if p.slots[i].hash == (keyHash{}) {
			return i, false
		}
	}
	return i, true
}

func (p *indexPart) insert(s indexSlot) {
	i, _ := p.find(s.hash)
	p.slots[i] = s
	p.used++
}

// evict removes a key near the home of a hash. It returns false if p has none.
func (p *indexPart) evict(h keyHash) bool {
	if p.used == 0 {
		return false
	}
	i := p.home(h)
	for p.slots[i].hash == (keyHash{}) {
		i = p.after(i)
	}
	p.remove(i)
	return true
}

// remove empties a slot, and moves later keys back that could not be found otherwise (Knuth, "The Art of Computer
// Programming", 6.4, algorithm R).
func (p *indexPart) remove(hole int) {
	distance := func(from, to int) int { return (to - from + len(p.slots)) % len(p.slots) }
	for i := p.after(hole); p.slots[i].hash != (keyHash{}); i = p.after(i) {
		if distance(p.home(p.slots[i].hash), i) >= distance(hole, i) {
			p.slots[hole], hole = p.slots[i], i
		}
	}
	p.slots[hole] = indexSlot{}
	p.used--
}

// The index is empty after a start. Each search in the engine pays for loading further keys, which take about as
// long, so a group that is hardly written reads little. A step is limited, because the next entry waits for it.
const (
	keysPerMiss   = 64
	maxLoadedKeys = 4096
	maxLoadedSize = 2 << 20
)

// loadIndex does the step of loading that the misses since the last one have paid for.
func (s *state) loadIndex() (err error) {
	x := &s.index
	keys, size := min(x.misses*keysPerMiss, maxLoadedKeys), maxLoadedSize
	if x.misses = 0; keys == 0 || x.loaded {
		return nil
	}
	skip := len(s.key(keyRecord, nil))
	for key, row := range s.scan(s.key(keyRecord, []byte(x.next)), s.key(keyRecord+1, nil), &err) {
		if keys <= 0 || size <= 0 {
			x.next, x.loaded = string(key[skip:]), x.isFull()
			return nil
		}
		m, err := decodeMeta(row)
		if err != nil {
			return err
		}
		x.offer(string(key[skip:]), m)
		keys, size = keys-1, size-m.size
	}
	x.loaded = err == nil
	return err
}

// hasAll reports whether no key has to be searched in the engine.
func (x *keyIndex) hasAll() bool {
	for i := range x.parts {
		if x.parts[i].lossy {
			return false
		}
	}
	return x.loaded
}

// isFull reports whether all parts are lossy.
func (x *keyIndex) isFull() bool {
	for i := range x.parts {
		if !x.parts[i].lossy {
			return false
		}
	}
	return true
}

// indexedMeta returns the metadata of a key's committed record, or false if the index does not know it.
func (s *state) indexedMeta(key string) (m recordMeta, known bool, err error) {
	if m, known = s.index.get(key); !known || !s.space.Engine().ChecksCaches() {
		return m, known, nil
	}
	stored, err := s.storedMeta(key)
	if err == nil && stored != m {
		err = s.space.Engine().FailWrongCache(fmt.Sprintf("the index has %+v for the key %q, and its record %+v", m, key, stored))
	}
	return m, true, err
}

// committedMeta returns the metadata of a key's committed record.
func (s *state) committedMeta(key string) (recordMeta, error) {
	m, known, err := s.indexedMeta(key)
	if known {
		return m, err
	}
	s.index.misses++
	if m, err = s.storedMeta(key); err == nil {
		s.index.set(key, m) // a transaction asks again
	}
	return m, err
}

// storedMeta reads the metadata of a key's record from the engine.
func (s *state) storedMeta(key string) (recordMeta, error) {
	row, found, err := s.row(keyRecord, []byte(key))
	if err != nil || !found {
		return recordMeta{}, err
	}
	return decodeMeta(row)
}
