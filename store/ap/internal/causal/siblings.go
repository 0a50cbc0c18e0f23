package causal

import (
	"cmp"
	"slices"
	"sort"
)

// Sibling is one value of a key that no applied write has superseded.
type Sibling struct {
	Dot   Dot
	Stamp Stamp
	Field string // the member of a set or the field of a map to which the value belongs
	Value []byte
	Sum   *Sum // of a counter, in place of a value; immutable
	// Deadline is the time at which the value is deleted, in milliseconds since 1970, or 0 for
	// never. This package only copies it.
	Deadline uint64
}

// Write is the effect of one write on its key. Every replica applies it once.
type Write struct {
	Dot        Dot
	Stamp      Stamp
	Supersedes []Dot // siblings that the coordinator held and the context covered
	Delete     bool  // removes siblings and adds none
	Field      string
	Value      []byte
	Count      *Count // set for a counter
	Deadline   uint64 // of the sibling that the write adds
}

// DotSet is a list of dots in dot order.
type DotSet []Dot

// SetOf returns the set of the dots. It may share memory with them.
func SetOf(dots []Dot) DotSet {
	if slices.IsSortedFunc(dots, Dot.Compare) {
		return dots
	}
	return slices.SortedFunc(slices.Values(dots), Dot.Compare)
}

// Has reports whether d is in the set.
func (set DotSet) Has(d Dot) bool {
	_, found := slices.BinarySearchFunc(set, d, Dot.Compare)
	return found
}

// Apply returns the siblings after w, in dot order. It does not change its arguments. The result
// shares values with them.
func Apply(siblings []Sibling, w Write) []Sibling {
	if w.Count != nil { // counters have a rule of their own
		return count(siblings, w)
	}
	next := make([]Sibling, 0, max(1, len(siblings)+1-len(w.Supersedes)))
	superseded := SetOf(w.Supersedes)
	for _, s := range siblings {
		if !superseded.Has(s.Dot) {
			next = append(next, s)
		}
	}
	if w.Delete {
		return next
	}
	return insert(next, &w)
}

// insert adds the value of w to siblings that are in dot order.
func insert(siblings []Sibling, w *Write) []Sibling {
	at := search(siblings, w.Dot)
	return slices.Insert(siblings, at, Sibling{Dot: w.Dot, Stamp: w.Stamp, Field: w.Field, Value: w.Value, Deadline: w.Deadline})
}

// Supersedes returns the dots of the siblings that the writer has read. The coordinator,
// which is the replica that accepts the write, calls it. The others get only this list.
//
// The list is enough for them. The coordinator waits until it has all writes of the
// context. So a sibling that the writer has read is either in the list, or was removed
// by an earlier write, which every replica applies before this one.
func (c Context) Supersedes(siblings []Sibling) []Dot {
	var dots []Dot
	for _, s := range siblings {
		if c.Covers(s.Dot) {
			dots = append(dots, s.Dot)
		}
	}
	return dots
}

// Winner returns the sibling that a last-writer-wins reader sees: the highest by stamp, then actor,
// then number. This respects causality, because superseded values are no longer siblings and the
// remaining ones are concurrent. ok is false if there are no siblings.
func Winner(siblings []Sibling) (winner Sibling, ok bool) {
	if len(siblings) == 0 {
		return Sibling{}, false
	}
	return slices.MaxFunc(siblings, func(a, b Sibling) int {
		return cmp.Or(cmp.Compare(a.Stamp, b.Stamp), a.Dot.Compare(b.Dot))
	}), true
}

// LastDeadline returns the latest deadline of the siblings, or 0 if one of them has none.
func LastDeadline(siblings []Sibling) (last uint64) {
	for _, s := range siblings {
		if s.Deadline == 0 {
			return 0
		}
		last = max(last, s.Deadline)
	}
	return last
}

// Context is what a writer has read of one key, and so what its write supersedes. A session's token
// is not a context. It combines the reads of many keys, so a write with it would supersede siblings
// that the writer has not read.
//
// The context of a read is a vector: everything in the view that was read. The context of a write
// is one exact dot: its own. A vector up to that dot would also cover earlier writes of the same
// actor, among them siblings of other writers that this writer has not read. The siblings that the
// write superseded need not be in the context, because they are gone wherever the write has been
// applied.
type Context struct {
	Seen   Vector
	Closed *Closures // whose writes were read too
	Exact  bool      // Seen holds single dots, without the writes before them
}

// Covers reports whether the writer has read the write d.
func (c Context) Covers(d Dot) bool {
	if c.Exact {
		return c.Seen[d.Actor] == d.N
	}
	return c.Seen.Has(d) || c.Closed.Has(d)
}

// exactly identifies an exact context in its encoding. No replica has the actor zero.
var exactly = Dot{Actor: 0, N: 1}

// Dots returns the context in a form that ContextOf reads. The result is never empty, because
// having read an empty key differs from not having read it.
func (c Context) Dots() []Dot {
	dots := c.Seen.Dots()
	if c.Exact || len(dots) == 0 {
		return append([]Dot{exactly}, dots...)
	}
	return dots
}

// Wrote returns the dots of a writer that has read nothing but its own write d.
func Wrote(d Dot) []Dot { return []Dot{exactly, d} }

// ContextOf decodes the result of Dots.
func ContextOf(dots []Dot) Context {
	c := Context{Seen: VectorOf(dots...)}
	if n, exact := c.Seen[exactly.Actor]; exact {
		c.Exact = n == exactly.N
		delete(c.Seen, exactly.Actor)
	}
	return c
}

// Writes is a [Vector] or a [History].
type Writes interface{ Has(Dot) bool }

// Merge returns the siblings of a key after the writes of two replicas. This replica holds local and has
// applied have. The other one holds remote and has applied theirs. All siblings are in dot order.
//
// Merge needs no log. If only one side has a sibling, there are two cases. If the other side's
// vector includes the sibling's write, the sibling was superseded there, and is dropped. If not,
// its write has not arrived there yet, and the sibling is kept. So no tombstones are needed,
// however long a replica was away (the rule of optimized OR-sets, Bieniusa et al., 2012, and of
// DottedDB, Gonçalves et al., SRDS 2017).
//
// Merge is commutative, and idempotent while have does not change. It does not change its
// arguments. A sibling that both sides hold is taken from local.
func Merge[W Writes](local []Sibling, have W, remote []Sibling, theirs W) []Sibling {
	if counter(local) || counter(remote) {
		return mergeCounter(local, have, remote, theirs)
	}
	merged := make([]Sibling, 0, len(local)+len(remote))
	for _, s := range local {
		if Holds(remote, s.Dot) || !theirs.Has(s.Dot) {
			merged = append(merged, s)
		}
	}
	for _, s := range remote {
		if !have.Has(s.Dot) && !Holds(local, s.Dot) {
			merged = append(merged, s)
		}
	}
	slices.SortFunc(merged, func(a, b Sibling) int { return a.Dot.Compare(b.Dot) })
	return merged
}

// Holds reports whether one of the siblings, which are in dot order, has the dot d.
func Holds(siblings []Sibling, d Dot) bool {
	i := search(siblings, d)
	return i < len(siblings) && siblings[i].Dot == d
}

// search returns the index of the first sibling whose dot is not below d.
func search(siblings []Sibling, d Dot) int {
	return sort.Search(len(siblings), func(i int) bool { return siblings[i].Dot.Compare(d) >= 0 })
}

// ofActor returns the index of the first sibling of an actor, or -1.
func ofActor(siblings []Sibling, a Actor) int {
	i := search(siblings, Dot{Actor: a})
	if i == len(siblings) || siblings[i].Dot.Actor != a {
		return -1
	}
	return i
}
