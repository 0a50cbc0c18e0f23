package causal

import (
	"iter"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/token"
)

// History is a set of writes, like a [Vector]. It shares the actors of a list of closures, its base, with other
// histories. So operations on histories with similar bases cost the same however many actors were closed. The nil
// History is empty and can be read.
type History struct {
	base *Closures
	open Vector // only numbers above those of base
}

// NewHistory returns the writes of base and of v. It ignores IDs in v that are not actors.
func NewHistory(base *Closures, v Vector) *History {
	h := &History{base, make(Vector, len(v))}
	for a, n := range v {
		if a < token.FirstOrigin {
			h.Set(Dot{a, n})
		}
	}
	return h
}

// History returns a copy of v as a history.
func (v Vector) History() *History { return NewHistory(nil, v) }

// Base returns the closures that h is known to cover.
func (h *History) Base() *Closures {
	if h == nil {
		return nil
	}
	return h.base
}

// Open returns the writes beyond the base. The caller must not change the result.
func (h *History) Open() Vector {
	if h == nil {
		return nil
	}
	return h.open
}

// Get returns the number up to which h has the writes of an actor.
func (h *History) Get(a Actor) uint64 {
	if n, ok := h.Open()[a]; ok {
		return n
	}
	return h.Base().Get(a)
}

// Has reports whether the write d is included.
func (h *History) Has(d Dot) bool { return h.Get(d.Actor) >= d.N }

// Set makes d the last write of its actor, unless the base has a later one.
func (h *History) Set(d Dot) {
	if n, open := h.open[d.Actor]; open && d.N >= n || d.N > h.base.Get(d.Actor) {
		h.open[d.Actor] = d.N
	} else {
		delete(h.open, d.Actor)
	}
}

// Remove removes d and the later writes of its actor.
func (h *History) Remove(d Dot) {
	base := h.base
	for base.Has(d) {
		base = base.parent
	}
	h.lower(base)
	h.Set(Dot{d.Actor, min(d.N-1, h.Get(d.Actor))})
}

// Clone returns an independent copy.
func (h *History) Clone() *History { return &History{h.Base(), h.Open().Clone()} }

// ahead yields the last number of each actor of which h has more writes than other.
func (h *History) ahead(other *History) iter.Seq2[Actor, uint64] {
	return func(yield func(Actor, uint64) bool) {
		for a, n := range h.Open() {
			if n > other.Get(a) && !yield(a, n) {
				return
			}
		}
		for c := h.Base(); !other.Base().Includes(c); c = c.parent {
			for _, d := range c.added {
				if !other.Has(d) && d.N == h.Get(d.Actor) && !yield(d.Actor, d.N) {
					return
				}
			}
		}
	}
}

// Covers reports whether h includes all writes in other.
func (h *History) Covers(other *History) bool {
	for range other.ahead(h) {
		return false
	}
	return true
}

// Missing returns the dots that h lacks of want: for each such actor, the last one in want.
func (h *History) Missing(want *History) []Dot { return Vector(maps.Collect(want.ahead(h))).Dots() }

// Beyond returns the number of writes that are in h and not in other.
func (h *History) Beyond(other *History) (sum uint64) {
	for a, n := range h.ahead(other) {
		sum += n - other.Get(a)
	}
	return sum
}

// Sum returns the number of writes in h.
func (h *History) Sum() uint64 { return h.Base().Sum() + h.Beyond(&History{base: h.Base()}) }

// Since returns the writes beyond a list of closures. The caller must not change the result.
func (h *History) Since(base *Closures) Vector {
	if base == h.Base() {
		return h.Open()
	}
	return maps.Collect(h.ahead(&History{base: base}))
}

// Join adds all writes in other to h.
func (h *History) Join(other *History) {
	if base := other.Base(); base != h.base && base.Includes(h.base) {
		*h = *NewHistory(base, h.open)
	}
	maps.Insert(h.open, other.ahead(h))
}

// Meet removes all writes from h that are not in other.
func (h *History) Meet(other *History) {
	h.lower(h.base.Common(other.Base()))
	for a, n := range h.open {
		h.Set(Dot{a, min(n, other.Get(a))})
	}
}

// lower replaces the base by a prefix of it. The writes stay the same.
func (h *History) lower(base *Closures) { h.base, h.open = base, h.Since(base) }

// Rebase changes the base to the longest prefix of a list that h covers, and returns h. The writes stay the same.
func (h *History) Rebase(list *Closures) *History {
	h.lower(h.base.Common(list))
	for h.base != list {
		next := list.prefixes[h.base.Len()]
		if slices.ContainsFunc(next.added, func(d Dot) bool { return !h.open.Has(d) }) {
			break
		}
		h.base = next
		for _, d := range next.added {
			if h.open[d.Actor] == d.N {
				delete(h.open, d.Actor)
			}
		}
	}
	return h
}

// String returns all dots in actor order, in readable form.
func (h *History) String() string { return h.Since(nil).String() }
