package token

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// MaxEpoch is above every epoch of a cp group, which are the IDs of its components, and below the
// IDs of ap groups, which are 64 random bits.
const MaxEpoch = 1 << 32

// Limits of the encoded form. Coordinators of an ap group that are cut off from each other may
// together exceed those of one.
const (
	maxDepsGroups = 16 * MaxGroups
	maxDepsBytes  = 16 * MaxBytes
)

// Deps is what the writes of a group depend on in other groups: for each of those, the join of the
// entries that the writers had seen. Readers of the group add them to their sessions, so that a
// cause is visible with its effect (Bailis et al., "Bolt-on Causal Consistency", SIGMOD 2013, which
// keeps dependencies with each value; here a group has one set, because a delete leaves no value).
//
// Deps is immutable. The zero value is empty.
type Deps struct {
	groups map[store.GroupID]map[uint64]uint64
}

// DepsOf returns the entry of one group as Deps.
func DepsOf(group store.GroupID, entry store.Entry) (Deps, error) {
	components, err := DecodeEntry(entry)
	if err != nil {
		return Deps{}, err
	}
	seen := make(map[uint64]uint64, len(components))
	for _, c := range components {
		seen[c.ID] = c.N
	}
	var d Deps
	d.set(group, newest(seen))
	return d, nil
}

// Others returns what the session has seen of all groups except one.
func (t *Token) Others(group store.GroupID) Deps {
	var d Deps
	for other, marks := range t.groups() {
		if other == group {
			continue
		}
		seen := make(map[uint64]uint64, len(marks))
		for _, m := range marks {
			seen[m.id] = max(m.read, m.write)
		}
		d.set(other, newest(seen))
	}
	return d
}

// Learn adds the dependencies of an answer of a group. If the token has no room for them, it
// returns TooLarge and changes nothing.
func (t *Token) Learn(group store.GroupID, d Deps) error {
	if d.Empty() {
		return nil
	}
	if d = d.Without(group).Beyond(t.Others(group)); d.Empty() {
		return nil
	}
	more := Token{Cluster: t.Cluster, Epoch: t.Epoch, marks: slices.Clone(t.marks)}
	for other, components := range d.groups {
		for id, n := range components {
			more.raise(mark{group: other, id: id, read: n})
		}
	}
	if err := more.Room(group); err != nil {
		return err
	}
	if _, err := more.Encode(); err != nil {
		return err
	}
	t.marks, t.encoded = more.marks, encoding{}
	return nil
}

// newest returns the component of a cp group's newest epoch. The state before a restore no longer
// exists, so nobody can wait for it.
func newest(components map[uint64]uint64) map[uint64]uint64 {
	var last uint64
	for id := range components {
		if id < MaxEpoch {
			last = max(last, id)
		}
	}
	maps.DeleteFunc(components, func(id, _ uint64) bool { return id < last })
	return components
}

// set adds a group to Deps that are being built.
func (d *Deps) set(group store.GroupID, components map[uint64]uint64) {
	if len(components) == 0 {
		return
	}
	if d.groups == nil {
		d.groups = make(map[store.GroupID]map[uint64]uint64)
	}
	d.groups[group] = components
}

// Empty reports whether there are no dependencies.
func (d Deps) Empty() bool { return len(d.groups) == 0 }

// Of returns the entry of a group.
func (d Deps) Of(group store.GroupID) store.Entry { return EncodeEntry(d.components(group)) }

// All yields the groups in order, with their entries.
func (d Deps) All() iter.Seq2[store.GroupID, store.Entry] {
	return func(yield func(store.GroupID, store.Entry) bool) {
		for _, group := range slices.SortedFunc(maps.Keys(d.groups), compareGroups) {
			if !yield(group, d.Of(group)) {
				return
			}
		}
	}
}

func (d Deps) components(group store.GroupID) (list []Component) {
	for id, n := range d.groups[group] {
		list = append(list, Component{id, n})
	}
	return list
}

// Join returns the union of both.
func (d Deps) Join(e Deps) Deps {
	switch {
	case d.Empty():
		return e
	case e.Empty():
		return d
	}
	joined := Deps{maps.Clone(d.groups)}
	for group, components := range e.groups {
		both := maps.Clone(joined.groups[group])
		if both == nil {
			both = make(map[uint64]uint64, len(components))
		}
		for id, n := range components {
			both[id] = max(both[id], n)
		}
		joined.groups[group] = newest(both)
	}
	return joined
}

// Beyond returns the part of d that e does not cover.
func (d Deps) Beyond(e Deps) Deps {
	if e.Empty() {
		return d
	}
	var rest Deps
	for group, components := range d.groups {
		rest.set(group, beyond(components, e.groups[group]))
	}
	return rest
}

func beyond(components, known map[uint64]uint64) map[uint64]uint64 {
	rest := make(map[uint64]uint64)
	for id, n := range components {
		if n > known[id] && !outlived(id, known) {
			rest[id] = n
		}
	}
	return rest
}

// outlived reports whether a component belongs to an epoch of a cp group before a known one.
func outlived(id uint64, known map[uint64]uint64) bool {
	for other := range known {
		if id < other && other < MaxEpoch {
			return true
		}
	}
	return false
}

// Without returns d without a group.
func (d Deps) Without(group store.GroupID) Deps {
	if _, ok := d.groups[group]; !ok {
		return d
	}
	rest := Deps{maps.Clone(d.groups)}
	delete(rest.groups, group)
	return rest
}

// Check returns TooLarge if a token has no room for d besides an entry of the group itself.
func (d Deps) Check() error {
	if len(d.groups) >= MaxGroups {
		return crowded("groups", len(d.groups), MaxGroups-1)
	}
	if n := len(d.Encode()); n > MaxBytes/2 {
		return crowded("bytes", n, MaxBytes/2)
	}
	return nil
}

// Crowded reports whether about half of that room is used.
func (d Deps) Crowded() bool {
	components := 0
	for _, of := range d.groups {
		components += len(of)
	}
	const bytes = 11 // of a component, about
	return len(d.groups) > MaxGroups/2 || components*bytes > MaxBytes/4
}

// Encode returns the encoded form; nil if it is empty. Equal Deps have equal bytes.
func (d Deps) Encode() store.Deps {
	if d.Empty() {
		return nil
	}
	b := binary.AppendUvarint(nil, uint64(len(d.groups)))
	for group, entry := range d.All() {
		b = appendGroup(b, group)
		b = binary.AppendUvarint(b, uint64(len(entry)))
		b = append(b, entry...)
	}
	return b
}

// DecodeDeps decodes the result of Encode. Other input is Invalid.
func DecodeDeps(b store.Deps) (Deps, error) {
	var d Deps
	if len(b) == 0 {
		return d, nil
	}
	r := reader{b: b}
	r.check(len(b) <= maxDepsBytes, "it is too long")
	var last store.GroupID
	n := r.count(maxDepsGroups, "groups")
	r.check(n > 0, "it names no group")
	for i := range n {
		group := r.group()
		r.check(i == 0 || compareGroups(last, group) < 0, "the groups are not in order")
		entry := r.take(r.count(len(r.b), "bytes"))
		one, err := DepsOf(group, entry)
		r.check(err == nil && len(EncodeEntry(one.components(group))) == len(entry) && !one.Empty(), "the entry of a group is not what is written")
		d.set(group, one.groups[group])
		last = group
	}
	if r.check(len(r.b) == 0, "bytes are left over"); r.err != nil {
		return Deps{}, r.invalid("list of dependencies")
	}
	return d, nil
}

func crowded(of string, n, limit int) error {
	return &store.Error{
		Code: store.TooLarge,
		Msg:  fmt.Sprintf("the writes of this group would depend on %d %s of other groups, the limit is %d", n, of, limit),
		Try:  "again once all members of those groups are reached, or sessions that touch fewer groups",
	}
}
