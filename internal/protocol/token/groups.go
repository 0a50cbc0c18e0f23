package token

import (
	"slices"

	"github.com/dialkv/dialkv/store"
)

// This file has the operations of a token that span groups: passing on and learning dependencies,
// shortening, and giving up writes that cannot be reached.

// givenUpBit is set in the shard of a group that does not exist. Its components record what the session has
// given up of the group without the bit: read is the number that was given up, and write the number that
// was kept. Nodes treat it as a deleted group.
const givenUpBit = 1 << 31

// maxGivenUp is how many such components a token keeps. They take less than half of MaxBytes.
const maxGivenUp = 64

func (m progress) isGivenUp() bool { return m.group.Shard&givenUpBit != 0 }

func (m progress) dependency() dependency {
	return dependency{m.group, Component{m.id, max(m.read, m.write)}}
}

// Clone returns a copy that can be changed independently.
func (t *Token) Clone() Token {
	u := *t
	u.seen = slices.Clone(t.seen)
	return u
}

// Only returns the part of the token that a read of one group needs: the entries of the group and of the catalog,
// and what was given up, so that the answer does not bring it back. The result must not be changed.
func (t *Token) Only(group store.GroupID) *Token {
	other := func(m progress) bool { return m.group != group && m.group != store.CatalogGroup && !m.isGivenUp() }
	if !slices.ContainsFunc(t.seen, other) {
		return t
	}
	part := &Token{Cluster: t.Cluster, Epoch: t.Epoch}
	for _, m := range t.seen {
		if !other(m) {
			part.seen = append(part.seen, m)
		}
	}
	return part
}

// All returns everything that the token names.
func (t *Token) All() Deps {
	d := Deps{make([]dependency, 0, len(t.seen))}
	for _, m := range t.seen {
		d.add(m.dependency())
	}
	return d
}

// GivenUp returns the records of what the session has given up.
func (t *Token) GivenUp() Deps {
	return t.All().Select(func(group store.GroupID) bool { return group.Shard&givenUpBit != 0 })
}

// LimitGivenUp keeps at most maxGivenUp records of given-up writes. If there are more, it drops those in old first.
func (t *Token) LimitGivenUp(old Deps) {
	if len(t.GivenUp().list) > maxGivenUp {
		t.Drop(old)
	}
	if records := t.GivenUp().list; len(records) > maxGivenUp {
		t.Drop(Deps{records[maxGivenUp:]})
	}
}

// Others returns the session's entries of all groups except one, and its mark.
func (t *Token) Others(group store.GroupID) Deps {
	var d Deps
	for i, m := range t.seen {
		if m.group == group || m.isGivenUp() || m.dependency().isReceipt() {
			continue
		}
		if d.list == nil {
			d.list = make([]dependency, 0, len(t.seen)-i)
		}
		d.add(m.dependency())
	}
	return d
}

// Learn adds the dependencies of an answer of a group, except those that the session has given up.
func (t *Token) Learn(group store.GroupID, d Deps) {
	for _, c := range d.list {
		if c.group != group && !t.hasPassed(c) {
			t.raise(progress{group: c.group, id: c.ID, read: c.N})
		}
	}
}

// LearnUnread is Learn for a scan of an ap keyspace. A watch may continue after what the session has read of
// that keyspace, so dependencies in its other groups must not count as read. They count as written.
func (t *Token) LearnUnread(group store.GroupID, d Deps) {
	for _, c := range d.list {
		if c.group != group && c.group.Keyspace == group.Keyspace && !t.hasPassed(c) {
			t.raise(progress{group: c.group, id: c.ID, write: c.N})
		}
	}
	t.Learn(group, d)
}

// Inherit adds the entry of the keys that a migration has copied into a group, if the session has used one of the former
// keyspaces and has given up nothing of the group. Only a read counts them as read, because a watch may continue there.
func (t *Token) Inherit(group store.GroupID, former []uint64, copied store.Entry, reads bool) {
	used := slices.ContainsFunc(t.seen, func(m progress) bool { return slices.Contains(former, m.group.Keyspace) })
	if !used || t.For(store.GroupID{Keyspace: group.Keyspace, Shard: group.Shard | givenUpBit}, store.Causal) != nil {
		return
	}
	if t.For(group, store.ReadYourWrites) == nil {
		_ = t.Wrote(group, copied) // a replica has encoded it
	}
	if reads && t.For(group, store.Monotonic) == nil {
		_ = t.Read(group, copied)
	}
}

// Unseen returns the part of d that Learn would add to the token.
func (t *Token) Unseen(d Deps) Deps {
	return d.where(func(c dependency) bool { return !t.hasPassed(c) })
}

// hasPassed reports whether the session has seen the dependency or a later epoch, or has given it up.
func (t *Token) hasPassed(c dependency) bool {
	i, known := t.search(c.group, c.ID)
	if known {
		if t.seen[i].dependency().N >= c.N {
			return true
		}
		i++
	}
	if i < len(t.seen) && t.seen[i].dependency().supersedes(c) {
		return true
	}
	c.group.Shard |= givenUpBit
	i, known = t.search(c.group, c.ID)
	return known && t.seen[i].read >= c.N
}

// Replace removes the components that old covers, and adds those that stand for them, even if the session has given
// these up before.
func (t *Token) Replace(old, by Deps) {
	t.Drop(old)
	for _, c := range by.list {
		t.raise(progress{group: c.group, id: c.ID, read: c.N})
	}
}

// Drop removes the components that d covers.
func (t *Token) Drop(d Deps) {
	t.seen = slices.DeleteFunc(t.seen, func(m progress) bool { return d.covers(m.dependency()) })
	t.encoded = encoding{}
}

// GiveUp lowers the components of a group to held, the entry of the reachable replicas. It leaves
// those that have grown beyond checked, because a replica has answered with them since.
func (t *Token) GiveUp(group store.GroupID, checked Deps, held store.Entry) error {
	kept, err := DepsOf(group, held)
	if err != nil {
		return err
	}
	for _, m := range slices.Clone(t.seen) {
		c := m.dependency()
		if m.group != group || !checked.covers(c) || kept.number(c) >= c.N {
			continue
		}
		t.lower(c, kept.number(c))
		t.raise(progress{group: store.GroupID{Keyspace: group.Keyspace, Shard: group.Shard | givenUpBit}, id: c.ID, read: c.N, write: kept.number(c)})
		if kept.number(c) > 0 {
			continue
		}
		for _, closed := range kept.list { // held may cover the actor, or a part of it, by its closure
			t.raiseClosure(m, closed.Component)
		}
	}
	return nil
}

// number returns up to which number d covers the component of c.
func (d Deps) number(c dependency) uint64 {
	if i, known := slices.BinarySearchFunc(d.list, c, compareDependencies); known {
		return d.list[i].N
	}
	return 0
}

// lower lowers a component to n, unless it is beyond c.
func (t *Token) lower(c dependency, n uint64) {
	i, known := t.search(c.group, c.ID)
	if !known || t.seen[i].dependency().N > c.N {
		return
	}
	t.seen[i] = progress{group: c.group, id: c.ID, read: min(t.seen[i].read, n), write: min(t.seen[i].write, n)}
	if n == 0 {
		t.seen = slices.Delete(t.seen, i, i+1)
	}
	t.encoded = encoding{}
}

// giveUpLike gives up what a copy of the session has given up since it was made.
func (t *Token) giveUpLike(u Token) {
	for _, m := range u.seen {
		if !m.isGivenUp() {
			continue
		}
		if i, known := t.search(m.group, m.id); known && t.seen[i].read >= m.read {
			continue
		}
		m.group.Shard &^= givenUpBit
		t.lower(dependency{m.group, Component{m.id, m.read}}, m.write)
	}
}
