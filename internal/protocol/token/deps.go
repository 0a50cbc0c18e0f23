package token

import (
	"maps"

	"github.com/dialkv/dialkv/store"
)

// Deps is what the writes of a group depend on in other groups: for each of those, the join of the
// entries that the writers had seen. Readers of the group add them to their sessions, so that a
// cause is visible with its effect (Bailis et al., "Bolt-on Causal Consistency", SIGMOD 2013, which
// keeps dependencies with each value; here a group has one set, because a delete leaves no value).
//
// Deps also describes what a session has seen, and the catalog's floor (ADR 0013). Copies share their maps, which
// must not be changed. The zero value is empty.
type Deps struct {
	Entries Entries
	Mark    Mark
	// Receipts has, for each keyspace without fsync whose writes a session has left in the floor, the floor's Losses
	// at that time. If they have grown since, the session may have seen lost writes.
	Receipts Counts
	// Losses has how often the floor has dropped lost writes of each keyspace.
	Losses Counts
}

// Mark is a position of the catalog, and stands for everything that was in the floor then. Revision 0 is no mark.
type Mark struct{ Epoch, Revision uint64 }

// Empty reports whether there is no mark.
func (m Mark) Empty() bool { return m.Revision == 0 }

// Covers reports whether m is at or after n.
func (m Mark) Covers(n Mark) bool {
	return n.Empty() || !m.Empty() && n.Epoch < m.Epoch || n.Epoch == m.Epoch && n.Revision <= m.Revision
}

// Join returns the later of both.
func (m Mark) Join(n Mark) Mark {
	if m.Covers(n) {
		return m
	}
	return n
}

// Counts has a number of losses for each of some keyspace IDs.
type Counts map[uint64]uint64

// An older receipt covers a newer one, because it reports more losses.
func receiptCovers(a, b uint64) bool { return a <= b }
func lossesCover(a, b uint64) bool   { return a >= b }

func (c Counts) beyond(other Counts, covers func(a, b uint64) bool) Counts {
	if len(other) > 0 {
		c = maps.Clone(c)
		maps.DeleteFunc(c, func(id, n uint64) bool { m, ok := other[id]; return ok && covers(m, n) })
	}
	return c
}

func (c Counts) join(other Counts, covers func(a, b uint64) bool) Counts {
	if len(other) == 0 {
		return c
	}
	joined := maps.Clone(other)
	maps.Copy(joined, c.beyond(other, covers))
	return joined
}

// Empty reports whether there are no dependencies.
func (d Deps) Empty() bool {
	return d.Entries.Empty() && d.Mark.Empty() && len(d.Receipts)+len(d.Losses) == 0
}

// Join returns the union of both.
func (d Deps) Join(e Deps) Deps {
	return Deps{d.Entries.Join(e.Entries), d.Mark.Join(e.Mark), d.Receipts.join(e.Receipts, receiptCovers), d.Losses.join(e.Losses, lossesCover)}
}

// JoinAll returns the union of all.
func JoinAll[T interface{ Join(T) T }](all []T) (none T) {
	switch len(all) {
	case 0:
		return none
	case 1:
		return all[0]
	}
	return JoinAll(all[:len(all)/2]).Join(JoinAll(all[len(all)/2:]))
}

// Beyond returns the part of d that e does not cover.
func (d Deps) Beyond(e Deps) Deps {
	if e.Mark.Covers(d.Mark) {
		d.Mark = Mark{}
	}
	return Deps{d.Entries.Beyond(e.Entries), d.Mark, d.Receipts.beyond(e.Receipts, receiptCovers), d.Losses.beyond(e.Losses, lossesCover)}
}

// Within returns the part of d that e covers.
func (d Deps) Within(e Deps) Deps { return d.Beyond(d.Beyond(e)) }

// Replace returns d with a mark in place of the entries that old covers.
func (d Deps) Replace(old Entries, mark Mark) Deps {
	d.Entries, d.Mark = d.Entries.Beyond(old), d.Mark.Join(mark)
	return d
}

// Since returns the update that turns told into d. If d has dropped a dependency of told, the update is all of d,
// and all is true. Otherwise it has only the new dependencies.
func (d Deps) Since(told Deps) (news store.Deps, all bool) {
	if !told.Beyond(d).Empty() {
		return d.Encode(), true
	}
	return d.Beyond(told).Encode(), false
}

// LostSince reports whether the floor d has dropped lost writes of a keyspace since it gave the receipt in seen.
func (d Deps) LostSince(seen Deps, keyspace uint64) bool {
	count, ok := seen.Receipts[keyspace]
	return ok && count < d.Losses[keyspace]
}
