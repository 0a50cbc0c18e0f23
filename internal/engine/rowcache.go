package engine

import (
	"bytes"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

// maxCachedRow is the size of the largest key and value that are cached. For larger ones the search
// is a small part of a read.
const maxCachedRow = 2 << 10

// maxUnread is the number of commits to a space without a read after which a commit invalidates all
// rows of the space. That is cheaper than to look at its keys.
const maxUnread = 256

// rowPlaces is the number of consecutive slots in which a row may be, beginning with the slot of its
// key. With only one, keys of the same slot would displace each other long before the cache is full.
const rowPlaces = 4

// rowCache keeps rows that views read often, because even a search in a memtable takes longer than the
// rest of a get. It serves views of all ages without a lock.
//
// Commits are numbered. A view has the number of a commit that it includes, and a row has the number
// of the view that read it. Before a commit becomes visible, it writes its number to the slots of its
// keys. A row is valid for a view if both have at least the number in the slot of the key, because
// then both include the last write of the key.
//
// Spaces share the slots, so writes to a busy space raise all their numbers. A view of an idle space
// therefore counts as including all commits: see effectiveCommit.
type rowCache struct {
	slots   []rowSlot     // by the hash of the key
	spaces  []spaceSlot   // by the hash of the prefix
	room    atomic.Int64  // bytes that further rows may take
	visible atomic.Uint64 // the last commit that new views include
}

// spaceSlot records the commits to a space. If two spaces share a slot, reads miss the cache more
// often, but are still correct.
type spaceSlot struct {
	written atomic.Uint64 // the last commit
	cleared atomic.Uint64 // the last commit that invalidated all rows
	unread  atomic.Uint64 // commits since the last read
	dropped atomic.Uint64 // the last commit that deleted a whole group; set in the slot of the group
}

// spaceHash holds the hashes of the prefixes of a space and of its group. Engine.Drop commits to
// the prefix of the group.
type spaceHash struct{ own, group uint64 }

type rowSlot struct {
	row     atomic.Pointer[cachedRow] // may belong to a key of a preceding slot: see rowPlaces
	written atomic.Uint64             // the last commit that changed a key of this slot
	missed  atomic.Uint64             // hash of the last key that was read from the database
}

// cachedRow is immutable.
type cachedRow struct {
	key, value []byte
	commit     uint64
}

func (r *cachedRow) size() int64 {
	const overhead = 64
	if r == nil {
		return 0
	}
	return int64(overhead + len(r.key) + len(r.value))
}

// newRowCache returns a cache that holds at most size bytes of rows.
func newRowCache(size int64) *rowCache {
	c := &rowCache{slots: make([]rowSlot, max(1, size/128)), spaces: make([]spaceSlot, max(1, size/2048))}
	c.room.Store(size)
	return c
}

func (c *rowCache) slot(hash uint64) *rowSlot    { return &c.slots[hash%uint64(len(c.slots))] }
func (c *rowCache) space(hash uint64) *spaceSlot { return &c.spaces[hash%uint64(len(c.spaces))] }

// beginCommit invalidates the rows that a batch changes in a space. The caller must then apply the batch
// and call endCommit, before the next commit begins.
func (c *rowCache) beginCommit(id spaceHash, b rowBatch) {
	space, commit := c.space(id.own), c.visible.Load()+1
	switch {
	case b.Count() == 0: // the batch of Engine.Sync changes no row
		return
	case id.own == id.group: // Engine.Drop deletes all spaces of the group
		space.dropped.Store(commit)
		return
	}
	space.written.Store(commit)
	if space.unread.Add(1) > maxUnread {
		space.cleared.Store(commit)
		return
	}
	for rows := b.Reader(); ; {
		kind, key, _, ok, err := rows.Next()
		must(err)
		switch {
		case !ok:
			return
		case kind == pebble.InternalKeyKindRangeDelete:
			space.cleared.Store(commit)
		default:
			c.slot(xxhash.Sum64(key)).written.Store(commit)
		}
	}
}

func (c *rowCache) endCommit() { c.visible.Add(1) }

// effectiveCommit returns the commit number that a view uses for the cache. That is the view's own
// number, commit, if its space has changed since. Otherwise it is the number of a new view.
func (c *rowCache) effectiveCommit(id spaceHash, commit uint64) uint64 {
	visible := c.visible.Load() // first, so that the slots include all commits up to it
	if c.lastWrite(id) > commit {
		return commit
	}
	return visible
}

// lastWrite returns the last commit to a space, or a later one.
func (c *rowCache) lastWrite(id spaceHash) uint64 {
	return max(c.space(id.own).written.Load(), c.space(id.group).dropped.Load())
}

// get returns the value of a key for a view that includes the commit, if it is cached.
func (c *rowCache) get(id spaceHash, key []byte, commit uint64) ([]byte, bool) {
	space, hash := c.space(id.own), xxhash.Sum64(key)
	if space.unread.Load() > 0 {
		space.unread.Store(0)
	}
	row, _ := c.find(key, hash)
	changed := max(c.slot(hash).written.Load(), space.cleared.Load(), c.space(id.group).dropped.Load())
	if row == nil || changed > min(row.commit, commit) {
		return nil, false
	}
	return row.value, true
}

// find returns the row of a key, valid or not, and its place. If there is none, it returns nil and the
// place for it: an empty one if possible.
func (c *rowCache) find(key []byte, hash uint64) (_ *cachedRow, place uint64) {
	place, empty := hash, false
	for i := range uint64(rowPlaces) {
		switch row := c.slot(hash + i).row.Load(); {
		case row != nil && bytes.Equal(row.key, key):
			return row, hash + i
		case row == nil && !empty:
			place, empty = hash+i, true
		}
	}
	return nil, place
}

// offer may cache a copy of a row that was read from a view that includes the commit. It does so only
// at the second offer, so that keys that are read once displace nothing.
func (c *rowCache) offer(key, value []byte, commit uint64) {
	hash := xxhash.Sum64(key)
	if len(key)+len(value) > maxCachedRow || c.slot(hash).missed.Swap(hash) != hash {
		return
	}
	both := append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
	row := &cachedRow{both[:len(key)], both[len(key):], commit}
	_, place := c.find(key, hash)
	room := c.room.Add(c.slot(place).row.Swap(row).size() - row.size())
	for i := uint64(1); room < 0 && i <= uint64(len(c.slots)); i++ {
		room = c.room.Add(c.slot(place + i).row.Swap(nil).size())
	}
}
