// Package recent caches values of recently written keys.
package recent

import "sync/atomic"

const (
	maxBytes  = 4 << 20 // of one of the two halves, about
	entryCost = 100     // what an entry takes beside its key and value, about
)

// Budget divides half of its memory equally among maps and accounts. The other half goes to the accounts that
// ask first. It is safe for concurrent use. With a nil Budget, each takes up to 8 MiB, which is also the largest share.
type Budget struct {
	bytes int64 // of each half
	maps  atomic.Int64
	owned atomic.Int64 // by accounts, within their shares; an account keeps its bytes when the shares shrink
	lent  atomic.Int64 // to accounts, beyond their shares
}

// NewBudget returns a budget of so many bytes, or nil if bytes is 0.
func NewBudget(bytes int64) *Budget {
	if bytes == 0 {
		return nil
	}
	return &Budget{bytes: bytes / 2}
}

// Divide sets the number of maps that share the budget. A map that exceeds its new share shrinks as
// keys are put.
func (b *Budget) Divide(maps int) {
	if b != nil {
		b.maps.Store(int64(maps))
	}
}

// half returns how many bytes one half of a map may take.
func (b *Budget) half() int {
	if b == nil {
		return maxBytes
	}
	return int(min(maxBytes, b.bytes/max(1, b.maps.Load())/2))
}

// Account is the memory of a cache that is not a Map. It is not safe for concurrent use.
type Account struct {
	Budget *Budget // optional

	own, borrowed int64
}

// Grow adds so many bytes to the account, or returns false if the budget does not allow it.
func (a *Account) Grow(bytes int64) bool {
	b := a.Budget
	switch {
	case a.own+bytes <= 2*int64(b.half()) && (b == nil || b.take(&b.owned, bytes)):
		a.own += bytes
	case b != nil && b.take(&b.lent, bytes):
		a.borrowed += bytes
	default:
		return false
	}
	return true
}

// take adds bytes to the counter of one half of the budget, or returns false if they do not fit.
func (b *Budget) take(used *atomic.Int64, bytes int64) bool {
	if used.Add(bytes) > b.bytes {
		used.Add(-bytes)
		return false
	}
	return true
}

// Free gives all memory of the account back.
func (a *Account) Free() {
	if a.Budget != nil {
		a.Budget.owned.Add(-a.own)
		a.Budget.lent.Add(-a.borrowed)
	}
	a.own, a.borrowed = 0, 0
}

// Map caches the values of the keys that were written last, because they are the most likely to be
// written again. It has two halves: when the newer one is full, the older one is dropped.
type Map[V any] struct {
	Budget *Budget // optional

	young, old map[string]entry[V]
	bytes      int // of young
	dropped    bool
}

type entry[V any] struct {
	value V
	size  int
}

// Get returns the value of a key, if it is cached.
func (m *Map[V]) Get(key string) (V, bool) {
	e, ok := m.young[key]
	if !ok {
		e, ok = m.old[key]
	}
	return e.value, ok
}

// Put caches the value of a key. size is the number of bytes that it takes besides V itself.
func (m *Map[V]) Put(key string, v V, size int) {
	if m.young == nil {
		m.young = make(map[string]entry[V])
	}
	was, ok := m.young[key]
	if !ok {
		m.bytes += entryCost + len(key)
	}
	m.bytes += size - was.size
	m.young[key] = entry[V]{v, size}
	if m.bytes > m.Budget.half() {
		m.turn()
	}
}

// Fits reports whether a value of so many bytes is within the share of the map. Put keeps a larger one all the same.
func (m *Map[V]) Fits(size int) bool { return size <= m.Budget.half() }

func (m *Map[V]) turn() {
	m.dropped = m.dropped || m.old != nil
	m.young, m.old, m.bytes = nil, m.young, 0
}

// Reset empties the map, and keeps its budget.
func (m *Map[V]) Reset() { *m = Map[V]{Budget: m.Budget} }

// Complete reports whether the map still has every key that was ever put.
func (m *Map[V]) Complete() bool { return !m.dropped }
