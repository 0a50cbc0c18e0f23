package token

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

// The encoded forms have only entries of groups, so that clients can join them and pass them on:
//
//   - A mark is the entry of the catalog's group, which clients send with each request.
//   - A receipt is another component of that entry. Its ID is MaxEpoch plus the keyspace. Its N is noLosses minus
//     the count, so that a join keeps the older receipt.
//   - A count of losses is the only component of the keyspace's lossesShard, which does not exist.
//   - A token's record of a given-up write has givenUpBit in its shard. Nodes treat that as a deleted group.
const (
	noLosses    = 1 << 32
	lossesShard = 1 << 30
	givenUpBit  = 1 << 31
)

// MaxGroups is how many groups an answer may name: its own, and those that its group depends on.
// It applies to stored cp log entries from before cluster version 5, so it cannot change.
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

// pack returns d as it is encoded.
func (d Deps) pack() Entries {
	all := []Entries{d.Mark.Entries().Join(d.Entries)}
	for id, n := range d.Receipts {
		all = append(all, Entries{[]dependency{{contract.CatalogGroup, Component{MaxEpoch + id, noLosses - n}}}})
	}
	for id, n := range d.Losses {
		all = append(all, Entries{[]dependency{{store.GroupID{Keyspace: id, Shard: lossesShard}, Component{N: n}}}})
	}
	return JoinAll(all)
}

// unpack is the inverse of pack.
func unpack(packed Entries) (d Deps) {
	d.Entries = packed.where(func(c dependency) bool {
		switch {
		case c.group == contract.CatalogGroup && c.ID < MaxEpoch:
			d.Mark = Mark{c.ID, c.N}
		case c.group == contract.CatalogGroup:
			d.Receipts.set(c.ID-MaxEpoch, noLosses-c.N)
		case c.group.Shard == lossesShard && c.ID == 0:
			d.Losses.set(c.group.Keyspace, c.N)
		default:
			return true
		}
		return false
	})
	return d
}

func (c *Counts) set(keyspace, n uint64) {
	if *c == nil {
		*c = make(Counts)
	}
	(*c)[keyspace] = n
}

// pack returns the components of the token as they are encoded.
func (t *Token) pack() vector {
	if len(t.givenUp) == 0 {
		return t.seen
	}
	packed := slices.Clone(t.seen)
	for _, m := range t.givenUp {
		m.group.Shard |= givenUpBit
		packed.raise(m)
	}
	return packed
}

// unpack moves the records of given-up writes out of the components of a decoded token.
func (t *Token) unpack() {
	t.seen = slices.DeleteFunc(t.seen, func(m progress) bool {
		record := m.group.Shard&givenUpBit != 0
		m.group.Shard &^= givenUpBit
		if record {
			t.givenUp.raise(m)
		}
		return record
	})
}

// Only returns the part of the token that a read of one group needs: the entries of the group and of the catalog,
// and what was given up, so that the answer does not bring it back. The result must not be changed.
func (t *Token) Only(group store.GroupID) *Token {
	other := func(m progress) bool { return m.group != group && m.group != contract.CatalogGroup }
	if !slices.ContainsFunc(t.seen, other) {
		return t
	}
	part := &Token{Cluster: t.Cluster, Epoch: t.Epoch, givenUp: t.givenUp}
	for _, m := range t.seen {
		if !other(m) {
			part.seen = append(part.seen, m)
		}
	}
	return part
}

// Spilled returns only the mark and the receipts.
func (t *Token) Spilled() Deps {
	end, _ := t.seen.search(signatureGroup, 0) // it follows the catalog's group
	if end == 0 {
		return Deps{}
	}
	d := unpack(t.seen[:end].entries(anyGroup))
	d.Mark = cmp.Or(unpack(t.seen[:min(end, 1)].entries(anyGroup)).Mark, d.Mark) // a later epoch must not hide a recovery
	return d
}

// Entries returns the entry that a replica of the catalog holds once it has reached the mark.
func (m Mark) Entries() Entries {
	if m.Empty() {
		return Entries{}
	}
	return Entries{[]dependency{{contract.CatalogGroup, Component{m.Epoch, m.Revision}}}}
}

// DepsOf decodes the entry of one group.
func DepsOf(group store.GroupID, entry store.Entry) (Deps, error) {
	packed, err := EntriesOf(group, entry)
	return unpack(packed), err
}

// Of is the inverse of DepsOf.
func (d Deps) Of(group store.GroupID) store.Entry { return d.pack().Of(group) }

// Without returns the part of d that a group notes. It needs no entry of its own, and the catalog needs no mark.
func (d Deps) Without(group store.GroupID) Deps {
	d.Entries = d.Entries.Beyond(d.Entries.Only(group))
	if group == contract.CatalogGroup {
		d.Mark, d.Receipts = Mark{}, nil
	}
	return d
}

// Len returns the number of groups in the encoded form.
func (d Deps) Len() int { return d.pack().Size().Groups }

// Split yields d in parts of whole groups, each within MaxPartGroups and MaxPartBytes.
func (d Deps) Split() iter.Seq[Deps] {
	return func(yield func(Deps) bool) {
		const componentBytes, groupBytes = 8 + binary.MaxVarintLen64, 2 * binary.MaxVarintLen64
		const maxComponents = (MaxPartBytes - MaxPartGroups*groupBytes) / componentBytes
		packed := d.pack()
		var first, end, groups int
		for list := range packed.groups() {
			if groups == MaxPartGroups || (groups > 0 && end-first+len(list) > maxComponents) {
				if !yield(unpack(Entries{packed.list[first:end]})) {
					return
				}
				first, groups = end, 0
			}
			end, groups = end+len(list), groups+1
		}
		if groups > 0 {
			yield(unpack(Entries{packed.list[first:end]}))
		}
	}
}

// CheckLimits returns TooLarge, with the reason TooManyDeps, if d exceeds what a group may depend on. With manyGroups,
// only the bytes are limited.
func (d Deps) CheckLimits(manyGroups bool) error {
	switch size := d.pack().Size(); {
	case !manyGroups && size.Groups >= MaxGroups:
		return crowded("groups", size.Groups, MaxGroups-1)
	case size.Bytes > MaxBytes/2:
		return crowded("bytes", size.Bytes, MaxBytes/2)
	}
	return nil
}

func crowded(of string, n, limit int) error {
	return &store.Error{
		Code:   store.TooLarge,
		Reason: store.TooManyDeps,
		Msg:    fmt.Sprintf("the writes of this group would depend on %d %s of other groups, the limit is %d", n, of, limit),
		Try:    "again once all members of those groups are reached, or sessions that touch fewer groups",
	}
}

// Encode returns the encoded form; nil if it is empty. Equal Deps have equal bytes.
func (d Deps) Encode() store.Deps {
	if d.Empty() {
		return nil
	}
	packed := d.pack()
	size := packed.Size()
	b := binary.AppendUvarint(make([]byte, 0, size.Bytes), uint64(size.Groups))
	for list := range packed.groups() {
		b = appendEntry(binary.AppendUvarint(appendGroup(b, list[0].group), uint64(entryBytes(list))), list)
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
	const groupBytes, componentBytes = 4, 9 // at least
	d := Entries{make([]dependency, 0, max(min(len(b), maxDepsBytes)-groupBytes*n, 0)/componentBytes)}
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
	r.check(len(r.b) == 0, "bytes are left over")
	if r.err != nil {
		return Deps{}, r.invalid("list of dependencies")
	}
	return unpack(d), nil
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
