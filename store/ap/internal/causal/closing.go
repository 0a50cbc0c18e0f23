package causal

import (
	"maps"
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/token"
)

// An actor ends with its process, but stays in every vector. A closure records the number of its
// last write, once no member can ever hold a later one. Closures are numbered and learned in order,
// so one number stands for all actors that were closed up to it. The end of an actor is never
// forgotten. Otherwise a merge with a replica that still has its writes would restore deleted
// values.

// A group in memory loses its closed writes if all members are emptied. It then begins a new list of closures.
// The first closure of each list has an origin, which is a random ID: see token.FirstOrigin.

// Report is the answer of one member to the question which actors have ended.
type Report struct {
	Node  string
	Epoch uint64 // number of the placement that the member has confirmed
	Actor Actor  // the member's current actor
	Holds Vector // all writes that the member holds durably
	// Hears has the current actor of each other member whose log this member receives. No more
	// writes can arrive from earlier lives of those members.
	Hears map[string]Actor
	Known uint64 // number of the newest closure that the member has learned
}

// Ended returns the actors that have ended, each with the number of its last write. It needs the
// reports of all members of the placement, and returns nil if one is missing or does not match the
// others. The actors must have been known before the first member was asked, because an actor that
// started after its member's report is still running.
//
// The reports may be from different moments. Proof: suppose that after its report, some member
// receives a write of an ended actor that no report includes, and that it is the first member to do
// so. The write does not come from the actor, because no member runs as it any more. It does not
// come from a node outside the placement, because all members have confirmed the placement. So
// another member has sent it. That member did not send it in the life of its report or a later one,
// because then it would have received the write first. Nor did it send it in an earlier life,
// because nothing more arrives from those.
func Ended(actors []Actor, members []string, placement uint64, reports []Report) Vector {
	by := make(map[string]Report, len(reports))
	for _, r := range reports {
		by[r.Node] = r
	}
	for _, node := range members {
		r, reported := by[node]
		if !reported || r.Epoch != placement {
			return nil
		}
		for _, other := range members {
			if other != node && r.Hears[other] != by[other].Actor {
				return nil
			}
		}
	}
	ends := Vector{}
	for _, a := range actors {
		n := by[members[0]].Holds[a]
		open := slices.ContainsFunc(members, func(node string) bool { return by[node].Actor == a || by[node].Holds[a] != n })
		if !open {
			ends[a] = n
		}
	}
	return ends
}

// Closures is the list of all closures up to some number. Nil is the empty list. It is immutable
// and may be shared. The numbers increase, and may have gaps.
type Closures struct {
	ends    Vector   // of all closures; zero for an actor without writes
	each    []Vector // the closures in order
	numbers []uint64
	sums    []uint64 // number of writes up to each closure
	origin  Actor    // 0 unless the group is in memory; ends has the earlier ones
}

// Number returns the number of the newest closure, or 0 if there is none.
func (c *Closures) Number() uint64 {
	if c == nil {
		return 0
	}
	return c.numbers[len(c.numbers)-1]
}

// Origin returns the origin of the list, or 0 if it has none.
func (c *Closures) Origin() Actor {
	if c == nil {
		return 0
	}
	return c.origin
}

// Replaced reports whether a number is that of a closure in an earlier list.
func (c *Closures) Replaced(number uint64) bool {
	return c.Origin() != 0 && 0 < number && number < c.numbers[0]
}

// beginWith returns a new list. The origins of the earlier ones count as closed actors without writes, so that
// Beyond finds them in an entry.
func (c *Closures) beginWith(origin Actor, number uint64, first Vector) *Closures {
	list := &Closures{maps.Clone(first), []Vector{first}, []uint64{number}, []uint64{first.Sum()}, origin}
	delete(list.ends, origin)
	if c.Origin() == 0 {
		return list
	}
	list.ends[c.origin] = 0
	for a := range c.ends {
		if token.IsOrigin(uint64(a)) {
			list.ends[a] = 0
		}
	}
	return list
}

// With returns the list with one more closure, or a new list if the closure has an origin.
func (c *Closures) With(number uint64, next Vector) *Closures {
	for a := range next {
		if token.IsOrigin(uint64(a)) {
			return c.beginWith(a, number, next)
		}
	}
	more := &Closures{ends: maps.Clone(next)}
	if c != nil {
		*more = Closures{more.ends, slices.Clip(c.each), slices.Clip(c.numbers), slices.Clip(c.sums), c.origin}
		maps.Copy(more.ends, c.ends) // the first closure of an actor counts
	}
	more.each, more.numbers = append(more.each, next), append(more.numbers, number)
	more.sums = append(more.sums, c.Sum(c.Number())+next.Sum())
	return more
}

// upTo returns how many closures there are up to a number, and whether the number is known: 0 or
// the number of a closure.
func (c *Closures) upTo(number uint64) (n int, known bool) {
	if c == nil || number == 0 {
		return 0, number == 0
	}
	n, known = slices.BinarySearch(c.numbers, number)
	if known {
		n++
	}
	return n, known
}

// Knows reports whether the number is 0 or the number of a closure in the list.
func (c *Closures) Knows(number uint64) bool {
	_, known := c.upTo(number)
	return known
}

// Since returns the numbers of the closures after the given one.
func (c *Closures) Since(number uint64) []uint64 {
	n, _ := c.upTo(number)
	if c == nil {
		return nil
	}
	return c.numbers[n:]
}

// Sum returns the number of writes of all actors that were closed up to a number.
func (c *Closures) Sum(number uint64) uint64 {
	if n, _ := c.upTo(number); n > 0 {
		return c.sums[n-1]
	}
	return 0
}

// Count returns the number of closed actors.
func (c *Closures) Count() int {
	if c == nil {
		return 0
	}
	return len(c.ends)
}

// End returns the number of the last write of a closed actor.
func (c *Closures) End(a Actor) (n uint64, closed bool) {
	if c == nil {
		return 0, false
	}
	n, closed = c.ends[a]
	return n, closed
}

// Beyond returns the dots in v that are after the end of their closed actor: the last one of each
// such actor. These writes are lost or never existed.
func (c *Closures) Beyond(v Vector) []Dot {
	if c == nil {
		return nil
	}
	return slices.DeleteFunc(v.Dots(), func(d Dot) bool {
		n, closed := c.ends[d.Actor]
		return !closed || d.N <= n
	})
}

// Covered returns the number of the last closure up to which v includes all closed writes. The
// caller knows that v includes them up to from.
func (c *Closures) Covered(v Vector, from uint64) uint64 {
	n, _ := c.upTo(from)
	for c != nil && n < len(c.each) && v.Covers(c.each[n]) {
		from = c.numbers[n]
		n++
	}
	return from
}

// Open returns v without the actors that were closed up to a number. v must include all their
// writes.
func (c *Closures) Open(v Vector, number uint64) Vector {
	open := v.Clone()
	for n, _ := c.upTo(number); n > 0; n-- {
		for a := range c.each[n-1] {
			delete(open, a)
		}
	}
	return open
}

// Up returns the ends of all actors that were closed up to a number. It returns false if the number
// is not known.
func (c *Closures) Up(number uint64) (Vector, bool) {
	n, known := c.upTo(number)
	if !known {
		return nil, false
	}
	all := Vector{}
	for ; n > 0; n-- {
		for a, end := range c.each[n-1] {
			if end > 0 {
				all[a] = end
			}
		}
	}
	return all, true
}
