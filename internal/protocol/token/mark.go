package token

import (
	"encoding/binary"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// This file has the functions with which nodes move dependencies into the catalog's floor (ADR 0013).

// Holding is the result of comparing a replica with an entry.
type Holding struct {
	Current store.Entry // everything that the replica holds
	Lacks   store.Entry // the part of the entry that it does not hold; nil if it holds all
	Lost    bool        // no replica will ever hold that part
}

// Mark returns the revision in the entry of the catalog's group, which stands for the floor as of that revision.
func (d Deps) Mark() Deps {
	first, end := d.bounds(store.CatalogGroup)
	for first < end && d.list[end-1].isReceipt() {
		end--
	}
	return Deps{d.list[first:end]}
}

// Mark returns the revision in the entry of the catalog's group, whether it was read or written.
func (t *Token) Mark() (d Deps) {
	for _, m := range t.seen {
		if compareGroups(m.group, store.CatalogGroup) > 0 {
			break
		}
		if m.group == store.CatalogGroup && m.id < MaxEpoch {
			d.add(m.dependency())
		}
	}
	return d
}

// MarkAt returns the mark of an epoch and a revision of the catalog.
func MarkAt(c Component) Deps {
	if c.N == 0 {
		return Deps{}
	}
	return Deps{[]dependency{{store.CatalogGroup, c}}}
}

// Position returns the epoch and the revision of the mark in d, or zero if there is none.
func (d Deps) Position() Component {
	if mark := d.Mark(); !mark.Empty() {
		return mark.list[0].Component
	}
	return Component{}
}

// where returns the components of d for which keep returns true.
func (d Deps) where(keep func(dependency) bool) (kept Deps) {
	for _, c := range d.list {
		if keep(c) {
			kept.list = append(kept.list, c)
		}
	}
	return kept
}

// LowerTo returns the actors of d of which held has writes, each up to the last one that both have.
func (d Deps) LowerTo(held Deps) (lowered Deps) {
	for _, c := range d.list {
		if c.N = min(c.N, held.number(c)); c.N > 0 && !c.OfClosures() {
			lowered.list = append(lowered.list, c)
		}
	}
	return lowered
}

// Fold returns the actors and origins of d that held covers by its closures, and the components of these closures. held is what
// a replica has answered that holds all of d.
func (d Deps) Fold(held Deps) (actors, closures Deps) {
	actors = d.where(func(c dependency) bool { return c.ID < ClosedSum && held.number(c) == 0 })
	if !actors.Empty() {
		closures = held.where(dependency.OfClosures)
	}
	return actors, closures
}

// Select returns the groups of d for which keep returns true.
func (d Deps) Select(keep func(store.GroupID) bool) (kept Deps) {
	for list := range d.groups() {
		if keep(list[0].group) {
			kept.list = append(kept.list, list...)
		}
	}
	return kept
}

// LongerThan returns the groups of d that have more than this many components.
func (d Deps) LongerThan(components int) (long Deps) {
	for list := range d.groups() {
		if len(list) > components {
			long.list = append(long.list, list...)
		}
	}
	return long
}

// Within returns the part of d that e covers.
func (d Deps) Within(e Deps) Deps { return d.Beyond(d.Beyond(e)) }

// WithoutRestored returns d without the groups of which e has a later epoch.
func (d Deps) WithoutRestored(e Deps) Deps {
	restored := func(c dependency) bool {
		i, _ := slices.BinarySearchFunc(e.list, c, compareDependencies)
		return i < len(e.list) && e.list[i].supersedes(c)
	}
	if !slices.ContainsFunc(d.list, restored) {
		return d
	}
	return Deps{slices.DeleteFunc(slices.Clone(d.list), restored)}
}

// JoinAll returns the union of all.
func JoinAll(all []Deps) Deps {
	switch len(all) {
	case 0:
		return Deps{}
	case 1:
		return all[0]
	}
	return JoinAll(all[:len(all)/2]).Join(JoinAll(all[len(all)/2:]))
}

// EncodeParts encodes any number of groups, as the parts of Split, each after its length.
func (d Deps) EncodeParts() (b []byte) {
	for part := range d.Split() {
		encoded := part.Encode()
		b = slices.Concat(binary.AppendUvarint(b, uint64(len(encoded))), encoded)
	}
	return b
}

// DecodeParts decodes the result of EncodeParts. Other input is Invalid.
func DecodeParts(b []byte) (d Deps, err error) {
	for r := (reader{b: b}); len(r.b) > 0; {
		encoded := r.take(r.count(len(r.b), "bytes"))
		if r.err != nil {
			return Deps{}, r.invalid("list of dependencies")
		}
		part, err := DecodeDeps(encoded)
		if err != nil {
			return Deps{}, err
		}
		d = d.Join(part)
	}
	return d, nil
}
