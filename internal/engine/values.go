package engine

import (
	"encoding/binary"
	"fmt"
)

// A large value is stored once, in a row of its own, together with the log entry that brings it. The
// log, the state and the history of changes then link to that row: see Link.
//
// A value stays as long as its log entry does. When the log is cut, a sweep deletes the values of the
// removed entries, except for those that the state has claimed. These stay until the state releases them.
// So a value that is never applied, such as that of a refused command or of a replaced entry, needs no
// bookkeeping.

// LargeValue is the size in bytes from which a value should get a row of its own.
const LargeValue = 1 << 10

// These kinds of Space are reserved for the values of a group.
const (
	spaceValues = 'V' // ValueID → the value
	spaceClaims = 'W' // ValueID → nothing, for values that are claimed and not swept
)

// keySwept is the key of Values.swept in spaceClaims. It sorts after all IDs.
const keySwept = "swept"

// sweepStep is the number of values after which a sweep commits.
const sweepStep = 4096

// ValueID names a large value within its group. The zero ValueID names none.
type ValueID struct {
	Index uint64 // of the log entry
	N     uint32 // number of the value within the entry, from 0
}

const valueIDSize = 8 + 4

// Append appends the encoding of the ID, which sorts by the index.
func (id ValueID) Append(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, id.Index), id.N)
}

// ParseValueID is the inverse of Append.
func ParseValueID(b []byte) (ValueID, error) {
	if len(b) != valueIDSize {
		return ValueID{}, fmt.Errorf("%w: the ID of a value has %d bytes", ErrCorrupt, len(b))
	}
	return ValueID{binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:])}, nil
}

// valueKey returns the engine's key for an ID, in another space of the same group.
func (s *Space) valueKey(kind byte, id ValueID) []byte {
	return id.Append(append(append(make([]byte, 0, groupPrefixSize+1+valueIDSize), s.prefix[:groupPrefixSize]...), kind))
}

// SetValues stores the values of a log entry that the links name, each in a row of its own.
func (b *Batch) SetValues(entry []byte, links []Link) {
	for _, l := range links {
		b.set(b.s.valueKey(spaceValues, l.Value), entry[l.At:l.At+l.Size])
	}
}

// Values records which large values the state of a group needs. Calls must not be concurrent, and a
// batch that was passed to a method must be committed before the next Sweep.
type Values struct {
	values, claims *Space
	swept          uint64 // values with a lower index exist only if they were claimed
}

// Values loads the record for the space's group.
func (s *Space) Values() (*Values, error) {
	vs := &Values{values: s.e.Space(s.group, spaceValues), claims: s.e.Space(s.group, spaceClaims)}
	row, found, err := vs.claims.Get([]byte(keySwept))
	if err != nil || !found {
		return vs, err
	}
	id, err := ParseValueID(row)
	vs.swept = id.Index
	return vs, err
}

// Has reports whether a value is stored.
func (vs *Values) Has(id ValueID) (bool, error) {
	return vs.values.e.get(vs.values.e.db, vs.values.valueKey(spaceValues, id), func([]byte) error { return nil })
}

// Claim keeps a value when its entry leaves the log. The entry must still be in the log.
func (vs *Values) Claim(b *Batch, id ValueID) {
	b.set(vs.claims.valueKey(spaceClaims, id), nil)
}

// Release ends the claim to a value of about the given size. Views from before keep the value.
func (vs *Values) Release(b *Batch, id ValueID, size int) {
	if id.Index >= vs.swept {
		key := vs.claims.valueKey(spaceClaims, id)
		copy(b.b.addDeletion(len(key)), key)
		return
	}
	b.deleteSized(vs.values.valueKey(spaceValues, id), size)
}

// ReleaseAll ends all claims.
func (vs *Values) ReleaseAll(b *Batch) {
	b.deleteRange(vs.claims.key(nil), vs.claims.key([]byte(keySwept)))
	if vs.swept > 0 {
		b.deleteRange(vs.values.key(nil), vs.values.valueKey(spaceValues, ValueID{Index: vs.swept}))
	}
}

// Sweep deletes the unclaimed values of the entries below an index. These entries must be applied, and
// their removal from the log must be committed. Sweep does a limited amount of work, and returns false
// if it must be called again.
func (vs *Values) Sweep(below uint64) (done bool, err error) {
	if below <= vs.swept {
		return true, nil
	}
	sizes, end, err := vs.unswept(below)
	if err != nil {
		return false, err
	}
	if len(sizes) > 0 {
		if err := vs.deleteUnclaimed(sizes, end); err != nil {
			return false, err
		}
	}
	vs.swept = end
	return end == below, nil
}

// unswept returns the sizes of the values of the entries from swept up to end, which is at most below.
func (vs *Values) unswept(below uint64) (sizes map[ValueID]int, end uint64, err error) {
	view := vs.values.View()
	defer view.Close()
	sizes = make(map[ValueID]int)
	var failed error
	for key, size := range view.Keys(ValueID{Index: vs.swept}.Append(nil), ValueID{Index: below}.Append(nil), &failed) {
		id, err := ParseValueID(key)
		if err != nil {
			return nil, 0, err
		}
		if len(sizes) >= sweepStep && id.Index > end {
			return sizes, id.Index, nil
		}
		sizes[id], end = size, id.Index
	}
	return sizes, below, failed
}

// deleteUnclaimed deletes those of the given values that are not claimed, and records that the sweep
// has come to end.
func (vs *Values) deleteUnclaimed(sizes map[ValueID]int, end uint64) error {
	view := vs.claims.View()
	defer view.Close()
	mark := ValueID{Index: end}.Append(nil)
	var failed error
	for key := range view.Keys(ValueID{Index: vs.swept}.Append(nil), mark, &failed) {
		id, err := ParseValueID(key)
		if err != nil {
			return err
		}
		delete(sizes, id)
	}
	if failed != nil {
		return failed
	}
	b := vs.claims.Batch()
	for id, size := range sizes {
		b.deleteSized(vs.values.valueKey(spaceValues, id), size)
	}
	b.DeleteRange(nil, mark)
	b.Set([]byte(keySwept), mark)
	return b.Commit(false)
}
