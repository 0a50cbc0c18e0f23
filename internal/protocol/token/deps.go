package token

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// MaxEpoch is above every epoch of a cp group, which are the IDs of its components, and below the
// IDs of ap groups, which are 64 random bits.
const MaxEpoch = 1 << 32

// MaxGroups is how many groups an answer may name: its own, and those that its group depends on.
// It applies to cp groups before cluster version 5. Their replicas must agree on it, so it cannot change.
const MaxGroups = 32

// Limits of a part of Split, and so of a request.
const (
	MaxPartGroups = 16 * MaxGroups
	MaxPartBytes  = 16 * MaxBytes
)

// Limits of the encoded form. An ap replica that catches up joins the dependencies of all writes that it
// has missed, before its node can shorten them.
const (
	maxDepsGroups = 1 << 14
	maxDepsBytes  = 1 << 20
)

// Deps is what the writes of a group depend on in other groups: for each of those, the join of the
// entries that the writers had seen. Readers of the group add them to their sessions, so that a
// cause is visible with its effect (Bailis et al., "Bolt-on Causal Consistency", SIGMOD 2013, which
// keeps dependencies with each value; here a group has one set, because a delete leaves no value).
//
// Of a cp group Deps has only the newest epoch. The state before a restore no longer exists, so
// nobody can wait for it.
//
// Deps is immutable. The zero value is empty.
type Deps struct {
	list []dependency // ordered by group and ID
}

// dependency is one component of the entry of a group.
type dependency struct {
	group store.GroupID
	Component
}

func compareDependencies(a, b dependency) int {
	if a.group != b.group {
		return compareGroups(a.group, b.group)
	}
	return cmp.Compare(a.ID, b.ID)
}

// supersedes reports whether a belongs to a later epoch of the same cp group as b.
func (a dependency) supersedes(b dependency) bool {
	return a.group == b.group && b.ID < a.ID && a.ID < MaxEpoch
}

// add appends a dependency to Deps that are being built in order.
func (d *Deps) add(next dependency) {
	if last := len(d.list) - 1; last >= 0 && next.supersedes(d.list[last]) {
		d.list = d.list[:last]
	}
	d.list = append(d.list, next)
}

// DepsOf returns the entry of one group as Deps.
func DepsOf(group store.GroupID, entry store.Entry) (Deps, error) {
	components, err := DecodeEntry(entry)
	var d Deps
	for _, c := range components {
		d.add(dependency{group, c})
	}
	return d, err
}

// Empty reports whether there are no dependencies.
func (d Deps) Empty() bool { return len(d.list) == 0 }

// groups yields the dependencies of each group, in order.
func (d Deps) groups() iter.Seq[[]dependency] {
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

// Len returns the number of groups.
func (d Deps) Len() (n int) {
	for range d.groups() {
		n++
	}
	return n
}

// bounds returns where the dependencies of a group begin and end.
func (d Deps) bounds(group store.GroupID) (first, end int) {
	first, _ = slices.BinarySearchFunc(d.list, dependency{group: group}, compareDependencies)
	for end = first; end < len(d.list) && d.list[end].group == group; {
		end++
	}
	return first, end
}

// Of returns the entry of a group.
func (d Deps) Of(group store.GroupID) store.Entry {
	first, end := d.bounds(group)
	if first == end {
		return nil
	}
	return appendEntry(nil, d.list[first:end])
}

// appendEntry appends the dependencies of one group as EncodeEntry encodes them.
func appendEntry(b []byte, list []dependency) []byte {
	b = binary.AppendUvarint(slices.Grow(b, 4+12*len(list)), uint64(len(list)))
	for _, c := range list {
		b = binary.AppendUvarint(binary.BigEndian.AppendUint64(b, c.ID), c.N)
	}
	return b
}

// All yields the groups in order, with their entries.
func (d Deps) All() iter.Seq2[store.GroupID, store.Entry] {
	return func(yield func(store.GroupID, store.Entry) bool) {
		for list := range d.groups() {
			if !yield(list[0].group, appendEntry(nil, list)) {
				return
			}
		}
	}
}

// Groups yields the groups in order.
func (d Deps) Groups() iter.Seq[store.GroupID] {
	return func(yield func(store.GroupID) bool) {
		for list := range d.groups() {
			if !yield(list[0].group) {
				return
			}
		}
	}
}

// Split yields d in parts of whole groups, each within MaxPartGroups and MaxPartBytes.
func (d Deps) Split() iter.Seq[Deps] {
	return func(yield func(Deps) bool) {
		const componentBytes, groupBytes = 8 + binary.MaxVarintLen64, 2 * binary.MaxVarintLen64
		const maxComponents = (MaxPartBytes - MaxPartGroups*groupBytes) / componentBytes
		first, end, groups := 0, 0, 0
		for list := range d.groups() {
			if groups == MaxPartGroups || groups > 0 && end-first+len(list) > maxComponents {
				if !yield(Deps{d.list[first:end]}) {
					return
				}
				first, groups = end, 0
			}
			end, groups = end+len(list), groups+1
		}
		if groups > 0 {
			yield(Deps{d.list[first:end]})
		}
	}
}

// Join returns the union of both.
func (d Deps) Join(e Deps) Deps {
	switch {
	case d.Empty():
		return e
	case e.Empty():
		return d
	}
	a, b := d.list, e.list
	joined := Deps{make([]dependency, 0, max(len(a), len(b)))}
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && compareDependencies(a[0], b[0]) < 0:
			joined.add(a[0])
			a = a[1:]
		case len(a) == 0 || compareDependencies(a[0], b[0]) > 0:
			joined.add(b[0])
			b = b[1:]
		default:
			joined.add(dependency{a[0].group, Component{a[0].ID, max(a[0].N, b[0].N)}})
			a, b = a[1:], b[1:]
		}
	}
	return joined
}

// covers reports whether d includes the dependency, or a later epoch of its group.
func (d Deps) covers(c dependency) bool {
	i, known := slices.BinarySearchFunc(d.list, c, compareDependencies)
	return known && c.N <= d.list[i].N || i < len(d.list) && d.list[i].supersedes(c)
}

// Beyond returns the part of d that e does not cover.
func (d Deps) Beyond(e Deps) Deps {
	if e.Empty() {
		return d
	}
	var rest Deps
	for i, c := range d.list {
		if e.covers(c) {
			continue
		}
		if rest.list == nil {
			rest.list = make([]dependency, 0, len(d.list)-i)
		}
		rest.list = append(rest.list, c)
	}
	return rest
}

// Since returns the update that turns told into d. If d has dropped a dependency of told, the update is all of d,
// and all is true. Otherwise it has only the new dependencies.
func (d Deps) Since(told Deps) (news store.Deps, all bool) {
	if !told.Beyond(d).Empty() {
		return d.Encode(), true
	}
	return d.Beyond(told).Encode(), false
}

// Without returns d without a group.
func (d Deps) Without(group store.GroupID) Deps {
	first, end := d.bounds(group)
	if first == end {
		return d
	}
	return Deps{slices.Concat(d.list[:first], d.list[end:])}
}

// Check returns TooLarge, with the reason TooManyDeps, if d exceeds what a group may depend on.
func (d Deps) Check() error {
	if n := d.Len(); n >= MaxGroups {
		return crowded("groups", n, MaxGroups-1)
	}
	return d.CheckBytes()
}

// CheckLimits is CheckBytes if a group may depend on many groups, and Check otherwise.
func (d Deps) CheckLimits(manyGroups bool) error {
	if manyGroups {
		return d.CheckBytes()
	}
	return d.Check()
}

// CheckBytes is Check without the limit on the number of groups.
func (d Deps) CheckBytes() error {
	var space [MaxBytes / 2]byte
	if n := len(d.append(space[:0])); n > len(space) {
		return crowded("bytes", n, len(space))
	}
	return nil
}

// Encode returns the encoded form; nil if it is empty. Equal Deps have equal bytes.
func (d Deps) Encode() store.Deps {
	if d.Empty() {
		return nil
	}
	return d.append(make([]byte, 0, 2+16*len(d.list)))
}

func (d Deps) append(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(d.Len()))
	var space [4 + 12*fewComponents]byte
	for list := range d.groups() {
		entry := appendEntry(space[:0], list)
		b = append(binary.AppendUvarint(appendGroup(b, list[0].group), uint64(len(entry))), entry...)
	}
	return b
}

// DecodeDeps decodes the result of Encode. Other input is Invalid.
func DecodeDeps(b store.Deps) (Deps, error) {
	if len(b) == 0 {
		return Deps{}, nil
	}
	r := reader{b: b}
	r.check(len(b) <= maxDepsBytes, "it is too long")
	n := r.count(maxDepsGroups, "groups")
	r.check(n > 0, "it names no group")
	const leastBytes = 9 // of a component
	d := Deps{make([]dependency, 0, min(len(b), maxDepsBytes)/leastBytes)}
	var last store.GroupID
	for i := range n {
		group, before := r.group(), len(d.list)
		r.check(i == 0 || compareGroups(last, group) < 0, "the groups are not in order")
		components, err := DecodeEntry(r.take(r.count(len(r.b), "bytes")))
		for _, c := range components {
			d.add(dependency{group, c})
		}
		r.check(err == nil && len(components) > 0 && len(d.list)-before == len(components), "the entry of a group is not what is written")
		last = group
	}
	if r.check(len(r.b) == 0, "bytes are left over"); r.err != nil {
		return Deps{}, r.invalid("list of dependencies")
	}
	return d, nil
}

func crowded(of string, n, limit int) error {
	return &store.Error{
		Code:   store.TooLarge,
		Reason: store.TooManyDeps,
		Msg:    fmt.Sprintf("the writes of this group would depend on %d %s of other groups, the limit is %d", n, of, limit),
		Try:    "again once all members of those groups are reached, or sessions that touch fewer groups",
	}
}
