package causal

import (
	"slices"
	"sync"

	"github.com/dialkv/dialkv/internal/protocol/token"
)

// An actor ends with its process, but stays in every vector. A closure records the number of its
// last write, once no member can ever hold a later one. Closures are numbered and learned in order,
// so one number stands for all actors that were closed up to it. The end of an actor is never
// forgotten. Otherwise a merge with a replica that still has its writes would restore deleted
// values, and an old session could not be told whether its writes exist.

// Closure is one entry of a list of closures.
//
// The writes of a list can be lost, and then the list is replaced. A session that joins its old number with a newer
// one would hide that loss. So it also names a marker of each part of the list that can be lost. A marker is a random
// ID from token.FirstOrigin on.
type Closure struct {
	// Ends has the last write of each actor, or 0 if it has none. A marker in Ends begins a new list, and is called its
	// origin. Only groups in memory have one.
	Ends Vector
	// Provisional is the marker of a closure that not all members have agreed to, and 0 otherwise. Such a closure only
	// abbreviates vectors: an absent member may lack its writes, or have later ones.
	Provisional Actor
	// Dropped is the number of provisional closures that are removed from the end of the list first.
	Dropped int
}

// Closures is a list of closures. Nil is the empty list. It is immutable and may be shared. The numbers
// increase, and may have gaps.
type Closures struct {
	parent   *Closures   // the list without its last closure
	prefixes []*Closures // by length, up to the list itself
	final    *Closures   // the longest prefix that does not end with a provisional closure
	archive  *archive

	number      uint64
	added       []Dot // of the actors that have more writes than in parent
	origin      Actor
	provisional Actor
	totals      Totals
}

// Totals counts the contents of a list of closures.
type Totals struct {
	Writes  uint64
	Writers int // actors with writes
	Closed  int // actors whose end is certain
	Pending int // actors that are only in provisional closures
}

// archive indexes all lists that one replica has had, including replaced ones. It only grows.
type archive struct {
	mu      sync.RWMutex
	numbers []uint64
	lists   []*Closures // for each of the numbers
	ends    map[Actor][]end
}

// end is the number of an actor in the last closure of a list. That of a marker is 1.
type end struct {
	list *Closures
	n    uint64
}

// With returns the list after one more closure. It may be called once for each list except nil.
func (c *Closures) With(number uint64, next Closure) *Closures {
	parent, origin := c.prefix(c.Len()-next.Dropped), Actor(0)
	for a := range next.Ends {
		if token.IsOrigin(uint64(a)) {
			parent, origin = nil, a
		}
	}
	list := &Closures{origin: origin}
	if parent != nil {
		*list = *parent
	}
	if parent != c {
		list.prefixes = slices.Clip(list.prefixes) // the dropped lists keep theirs
	}
	list.parent, list.prefixes, list.added = parent, append(list.prefixes, list), nil
	if list.number, list.provisional = number, next.Provisional; next.Provisional == 0 {
		list.final = list
	}
	if c == nil {
		list.archive = &archive{ends: make(map[Actor][]end)}
	} else {
		list.archive = c.archive
	}
	list.archive.add(list, list.count(next.Ends))
	return list
}

// count adds the ends of its last closure to the totals of a new list. It returns the numbers for the archive.
func (c *Closures) count(ends Vector) Vector {
	counted := Vector{}
	if c.provisional != 0 {
		counted[c.provisional] = 1
	}
	for a, n := range ends {
		if a == c.origin {
			counted[a] = 1
			continue
		}
		if _, closed := c.parent.End(a); closed {
			continue // the first closure of an actor counts
		}
		had := c.parent.Get(a)
		if counted[a] = n; n > had {
			c.added, c.totals.Writes = append(c.added, Dot{a, n}), c.totals.Writes+n-had
		}
		if had == 0 && n > 0 {
			c.totals.Writers++
			c.totals.Pending++
		}
		if c.provisional == 0 {
			c.totals.Closed++
			c.totals.Pending -= int(min(had+n, 1))
		}
	}
	return counted
}

func (a *archive) add(list *Closures, ends Vector) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.numbers, a.lists = append(a.numbers, list.number), append(a.lists, list)
	for actor, n := range ends {
		a.ends[actor] = append(a.ends[actor], end{list, n})
	}
}

// endsOf returns what all lists in the archive say about an actor.
func (c *Closures) endsOf(a Actor) []end {
	if c == nil {
		return nil
	}
	c.archive.mu.RLock()
	defer c.archive.mu.RUnlock()
	return c.archive.ends[a]
}

// learned returns the lists in the archive up to c, and their numbers.
func (c *Closures) learned() (lists []*Closures, numbers []uint64) {
	if c == nil {
		return nil, nil
	}
	c.archive.mu.RLock()
	defer c.archive.mu.RUnlock()
	n, _ := slices.BinarySearch(c.archive.numbers, c.number+1)
	return c.archive.lists[:n], c.archive.numbers[:n:n]
}

var noClosures Closures

func (c *Closures) orEmpty() *Closures {
	if c == nil {
		return &noClosures
	}
	return c
}

// Len returns the number of closures in the list.
func (c *Closures) Len() int { return len(c.orEmpty().prefixes) }

// Number returns the number of the newest closure, or 0 if there is none.
func (c *Closures) Number() uint64 { return c.orEmpty().number }

// Origin returns the origin of the list, or 0 if it has none.
func (c *Closures) Origin() Actor { return c.orEmpty().origin }

// Provisional returns the marker of the newest closure if that is provisional, or 0.
func (c *Closures) Provisional() Actor { return c.orEmpty().provisional }

// Final returns the list without the provisional closures at its end. All members have held its writes.
func (c *Closures) Final() *Closures { return c.orEmpty().final }

// Totals counts the contents of the list.
func (c *Closures) Totals() Totals { return c.orEmpty().totals }

// Sum returns the number of writes in the list.
func (c *Closures) Sum() uint64 { return c.Totals().Writes }

func (c *Closures) prefix(length int) *Closures {
	if length <= 0 {
		return nil
	}
	return c.prefixes[length-1]
}

// Includes reports whether other is a prefix of c.
func (c *Closures) Includes(other *Closures) bool {
	return other.Len() <= c.Len() && c.prefix(other.Len()) == other
}

// Common returns the longest prefix of both lists.
func (c *Closures) Common(other *Closures) *Closures {
	common := c.prefix(min(c.Len(), other.Len()))
	for !other.Includes(common) {
		common = common.parent
	}
	return common
}

// Before returns the longest prefix that lacks at least this many of the list's writers, or nil if there is none.
func (c *Closures) Before(writers int) *Closures {
	n, _ := slices.BinarySearchFunc(c.orEmpty().prefixes, c.Totals().Writers-writers+1, func(p *Closures, want int) int {
		return p.totals.Writers - want
	})
	return c.prefix(n)
}

// Find returns the list up to a number, even if it was replaced. It returns false if the number is not known.
func (c *Closures) Find(number uint64) (*Closures, bool) {
	if number == c.Number() {
		return c, true
	}
	lists, numbers := c.learned()
	if i, ok := slices.BinarySearch(numbers, number); ok {
		return lists[i], true
	}
	return nil, number == 0
}

// Knows reports whether the number is 0 or that of a closure in the list.
func (c *Closures) Knows(number uint64) bool {
	list, ok := c.Find(number)
	return ok && c.Includes(list)
}

// Replaced reports whether a number is that of a closure that is no longer in the list, because writes were lost.
func (c *Closures) Replaced(number uint64) bool {
	list, ok := c.Find(number)
	return !c.Includes(list) || !ok && c.Origin() != 0 && number < c.prefixes[0].number
}

// Since returns the numbers of the closures after the given one, including replaced ones.
func (c *Closures) Since(number uint64) []uint64 {
	_, numbers := c.learned()
	i, found := slices.BinarySearch(numbers, number)
	if found {
		i++
	}
	return numbers[i:]
}

// Get returns the number up to which the list has the writes of an actor. It returns 1 for a marker in the list.
func (c *Closures) Get(a Actor) (n uint64) {
	for _, e := range c.endsOf(a) {
		if c.Includes(e.list) {
			n = max(n, e.n)
		}
	}
	return n
}

// Has reports whether the list includes the write d.
func (c *Closures) Has(d Dot) bool { return c.Get(d.Actor) >= d.N }

// End returns the number of the last write of an actor, if that is certain. A replaced marker has the end 0.
func (c *Closures) End(a Actor) (n uint64, closed bool) {
	for _, e := range c.endsOf(a) {
		if token.IsOrigin(uint64(a)) {
			return 0, e.list.number < c.number && !c.Includes(e.list)
		}
		if e.list.provisional == 0 && c.Includes(e.list) {
			return e.n, true
		}
	}
	return 0, false
}

// IsClosed reports whether the end of an actor is certain.
func (c *Closures) IsClosed(a Actor) bool {
	_, closed := c.End(a)
	return closed
}

// Pending returns the actors that are only in provisional closures.
func (c *Closures) Pending() (actors []Actor) {
	for list := c; list.Totals().Pending > 0; list = list.parent {
		for _, d := range list.added {
			if !c.IsClosed(d.Actor) {
				actors = append(actors, d.Actor)
			}
		}
	}
	return actors
}

// Beyond returns the dots in v that are after the end of their closed actor: the last one of each
// such actor. These writes are lost or never existed.
func (c *Closures) Beyond(v Vector) []Dot {
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(v.Dots(), func(d Dot) bool {
		n, closed := c.End(d.Actor)
		return !closed || d.N <= n
	})
}
