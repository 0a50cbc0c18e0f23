package token

import (
	"encoding/binary"
	"iter"
	"slices"
	"sort"

	"github.com/dialkv/dialkv/store"
)

// MaxEpoch is above every epoch of a cp group, which are the IDs of its components, and below the
// IDs of ap groups, which are 64 random bits.
const MaxEpoch = 1 << 32

// Entries has an entry for each of some groups.
//
// Of a cp group Entries has only the newest epoch. The state before a restore no longer exists, so
// nobody can wait for it.
//
// Entries is immutable. The zero value is empty.
type Entries struct {
	list []dependency // ordered by group and ID
}

// dependency is one component of the entry of a group.
type dependency struct {
	group store.GroupID
	Component
}

// before reports whether a sorts before b.
func (a dependency) before(b dependency) bool {
	if a.group.Keyspace != b.group.Keyspace {
		return a.group.Keyspace < b.group.Keyspace
	}
	return a.group.Shard < b.group.Shard || a.group.Shard == b.group.Shard && a.ID < b.ID
}

// supersedes reports whether a belongs to a later epoch of the same cp group as b.
func (a dependency) supersedes(b dependency) bool {
	return a.group == b.group && b.ID < a.ID && a.ID < MaxEpoch
}

// add appends a dependency to Entries that are being built in order.
func (d *Entries) add(next dependency) {
	if last := len(d.list) - 1; last >= 0 && next.supersedes(d.list[last]) {
		d.list = d.list[:last]
	}
	d.list = append(d.list, next)
}

// EntriesOf returns the entry of one group as Entries.
func EntriesOf(group store.GroupID, entry store.Entry) (Entries, error) {
	components, err := DecodeEntry(entry)
	d := Entries{make([]dependency, 0, len(components))}
	for _, c := range components {
		d.add(dependency{group, c})
	}
	return d, err
}

// Empty reports whether there are no dependencies.
func (d Entries) Empty() bool { return len(d.list) == 0 }

// groups yields the dependencies of each group, in order.
func (d Entries) groups() iter.Seq[[]dependency] {
	return func(yield func([]dependency) bool) {
		for first, end := 0, 0; first < len(d.list); first = end {
			for end < len(d.list) && d.list[end].group == d.list[first].group {
				end++
			}
			if !yield(d.list[first:end]) {
				return
			}
		}
	}
}

// Only returns the part of d that belongs to a group.
func (d Entries) Only(group store.GroupID) Entries {
	first := sort.Search(len(d.list), func(i int) bool { return !d.list[i].before(dependency{group: group}) })
	end := first
	for end < len(d.list) && d.list[end].group == group {
		end++
	}
	return Entries{d.list[first:end]}
}

// Of returns the entry of a group.
func (d Entries) Of(group store.GroupID) store.Entry {
	if d = d.Only(group); d.Empty() {
		return nil
	}
	return appendEntry(nil, d.list)
}

// appendEntry appends the dependencies of one group as EncodeEntry encodes them.
func appendEntry(b []byte, list []dependency) []byte {
	b = binary.AppendUvarint(slices.Grow(b, entryBytes(list)), uint64(len(list)))
	for _, c := range list {
		b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, c.ID), c.N)
	}
	return b
}

// All yields the groups in order, with their entries.
func (d Entries) All() iter.Seq2[store.GroupID, store.Entry] {
	return func(yield func(store.GroupID, store.Entry) bool) {
		for list := range d.groups() {
			if !yield(list[0].group, appendEntry(nil, list)) {
				return
			}
		}
	}
}

// Groups yields the groups in order.
func (d Entries) Groups() iter.Seq[store.GroupID] {
	return func(yield func(store.GroupID) bool) {
		for list := range d.groups() {
			if !yield(list[0].group) {
				return
			}
		}
	}
}

// Join returns the union of both.
func (d Entries) Join(e Entries) Entries {
	switch {
	case d.Empty():
		return e
	case e.Empty():
		return d
	}
	a, b := d.list, e.list
	if compareGroups(a[len(a)-1].group, b[0].group) < 0 {
		return Entries{slices.Concat(a, b)}
	}
	joined := Entries{make([]dependency, 0, min(len(a)+len(b), max(len(a), len(b))*9/8))}
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0].before(b[0]):
			joined.add(a[0])
			a = a[1:]
		case len(a) == 0 || b[0].before(a[0]):
			joined.add(b[0])
			b = b[1:]
		default:
			joined.add(dependency{a[0].group, Component{a[0].ID, max(a[0].N, b[0].N)}})
			a, b = a[1:], b[1:]
		}
	}
	return joined
}

// covers reports whether a includes b, or belongs to a later epoch of its group.
func (a dependency) covers(b dependency) bool {
	return a.group == b.group && a.ID == b.ID && b.N <= a.N || a.supersedes(b)
}

// skipTo removes the components that sort before c, and returns the next one, or zero. Callers pass the components
// of another list in order, and so compare both lists in one pass.
func (d *Entries) skipTo(c dependency) dependency {
	for ; len(d.list) > 0; d.list = d.list[1:] {
		if !d.list[0].before(c) {
			return d.list[0]
		}
	}
	return dependency{}
}

// where returns the components for which keep returns true. It calls keep in order, and copies nothing
// if they are adjacent.
func (d Entries) where(keep func(dependency) bool) Entries {
	var kept []dependency
	for i, c := range d.list {
		switch n := len(kept); {
		case !keep(c):
		case n == 0 || &kept[n-1] == &d.list[i-1]:
			kept = d.list[i-n : i+1 : i+1]
		default:
			kept = append(slices.Grow(kept, len(d.list)-i), c)
		}
	}
	return Entries{kept}
}

// Beyond returns the part of d that e does not cover.
func (d Entries) Beyond(e Entries) Entries {
	if e.Empty() {
		return d
	}
	return d.where(func(c dependency) bool { return !e.skipTo(c).covers(c) })
}

// Holding is the result of comparing a replica with an entry.
type Holding struct {
	Current store.Entry // everything that the replica holds
	Lacks   store.Entry // the part of the entry that it does not hold; nil if it holds all
	Lost    bool        // no replica will ever hold that part
}

// LowerTo returns the actors of d of which held has writes, each up to the last one that both have.
func (d Entries) LowerTo(held Entries) (lowered Entries) {
	for _, c := range d.list {
		if c.N = min(c.N, held.number(c)); c.N > 0 && !c.OfClosures() {
			lowered.list = append(lowered.list, c)
		}
	}
	return lowered
}

// Actors returns d without the components of closures.
func (d Entries) Actors() Entries { return d.where(func(c dependency) bool { return !c.OfClosures() }) }

// EpochStarts returns the first revision of each epoch in the cp entries d. It covers all earlier epochs.
func (d Entries) EpochStarts() (starts Entries) {
	for _, c := range d.list {
		starts.add(dependency{c.group, Component{c.ID, 1}})
	}
	return starts
}

// Fold returns the actors and origins of d that held covers by its closures, and the components of these closures. held is what
// a replica has answered that holds all of d.
func (d Entries) Fold(held Entries) (actors, closures Entries) {
	actors = d.where(func(c dependency) bool { return c.ID < ClosedSum && held.number(c) == 0 })
	if !actors.Empty() {
		closures = held.where(dependency.OfClosures)
	}
	return actors, closures
}

// Select returns the groups of d for which keep returns true.
func (d Entries) Select(keep func(store.GroupID) bool) (kept Entries) {
	for list := range d.groups() {
		if keep(list[0].group) {
			kept.list = append(kept.list, list...)
		}
	}
	return kept
}

// LongerThan returns the groups of d that have more than this many components.
func (d Entries) LongerThan(components int) Entries {
	return d.Select(func(group store.GroupID) bool { return len(d.Only(group).list) > components })
}

// Within returns the part of d that e covers.
func (d Entries) Within(e Entries) Entries {
	return d.where(func(c dependency) bool { return e.skipTo(c).covers(c) })
}

// WithoutRestored returns d without the groups of which e has a later epoch.
func (d Entries) WithoutRestored(e Entries) Entries {
	return d.where(func(c dependency) bool { return !e.skipTo(c).supersedes(c) })
}
