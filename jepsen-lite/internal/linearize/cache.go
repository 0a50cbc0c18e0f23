package linearize

const (
	generationBytes = 48 << 20 // a cache holds two generations
	entryBytes      = 96       // estimated size of an entry without the bytes that its state refers to
)

// fingerprint identifies a set of operations by the XOR of 128 pseudo-random bits for each member
// (Zobrist, 1970). Its size does not depend on the length of the history. A collision is less likely
// than a hardware error, and could only hide an order, never invent one.
type fingerprint [2]uint64

// toggle adds the operation to the set, or removes it.
func (f *fingerprint) toggle(op int32) {
	f[0] ^= splitMix(2*uint64(op) + 1)
	f[1] ^= splitMix(2*uint64(op) + 2)
}

// splitMix returns the nth output of the generator SplitMix64.
func splitMix(n uint64) uint64 {
	x := n * 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// position is a set of placed operations, without the open ones, and the state after them.
type position[S comparable] struct {
	placed fingerprint
	state  S
}

// openList is a list of placed open operations, the last one first. Lists share their tails.
type openList struct {
	op      int32
	current bool // the list is a tail of the list of the search's current order
	rest    *openList
}

// deadEnd records that no order continues from a position after some open operations were used.
// Then no order continues from it after a superset of them was used either.
type deadEnd struct {
	used *openList
	next *deadEnd // of the same position
}

// cache remembers dead ends in bounded memory. When the young generation is full, it replaces the
// old one. A forgotten dead end costs time and does not change the verdict.
type cache[S comparable] struct {
	young, old map[position[S]]*deadEnd
	bytes      int // in young
}

// get returns the dead ends at a position, the latest one first.
func (c *cache[S]) get(p position[S]) *deadEnd {
	if d, ok := c.young[p]; ok {
		return d
	}
	return c.old[p]
}

// add records a dead end. stateBytes is the number of bytes that the state refers to.
func (c *cache[S]) add(p position[S], used *openList, stateBytes int) {
	if c.young == nil || c.bytes > generationBytes {
		c.young, c.old, c.bytes = map[position[S]]*deadEnd{}, c.young, 0
	}
	c.young[p] = &deadEnd{used: used, next: c.young[p]}
	c.bytes += entryBytes + stateBytes
}
