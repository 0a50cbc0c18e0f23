package token

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// maxComponents limits an entry. Each start of a process that wrote leaves one component, so
// thousands mean that something is wrong.
const maxComponents = 4096

// fewComponents is how many components a function keeps on its stack. Most entries have fewer.
const fewComponents = 8

// Two IDs are of no actor. The N of ClosedID is a number: the entry covers all actors that were
// closed up to it. The N of ClosedSum is the number of their writes.
const (
	ClosedID  = math.MaxUint64
	ClosedSum = math.MaxUint64 - 1
)

// FirstOrigin is the lowest ID of an origin; the others follow up to ClosedSum. An origin is no actor either. It
// names one list of closures of a group in memory, and its N is 1. The group begins a new list when it has lost
// closed writes. An entry that is joined with a later one keeps its origin, so the loss stays visible. A
// provisional closure has such an ID too.
const FirstOrigin = ClosedSum - 1<<32

// IsOrigin reports whether an ID is that of an origin.
func IsOrigin(id uint64) bool { return FirstOrigin <= id && id < ClosedSum }

// OfClosures reports whether the component describes closures, and not the writes of an actor.
func (c Component) OfClosures() bool { return c.ID >= FirstOrigin }

// HasClosed reports whether an entry may have a ClosedID. If it returns false, there is none.
func HasClosed(e store.Entry) bool { return bytes.Contains(e, closedID) }

var closedID = bytes.Repeat([]byte{0xff}, 8)

// Component covers everything that ID wrote up to and including N. On ap an ID is an actor. The
// entry of a cp group has one component, whose ID is the epoch and whose N is a revision.
type Component struct {
	ID, N uint64
}

// EncodeEntry encodes a version vector. The components may be in any order; of several with the
// same ID the largest counts, and those with N = 0 are left out. No components are the nil entry.
func EncodeEntry(components []Component) store.Entry {
	sorted := slices.DeleteFunc(append(make([]Component, 0, fewComponents), components...), func(c Component) bool { return c.N == 0 })
	if len(sorted) == 0 {
		return nil
	}
	if len(sorted) > 1 {
		slices.SortFunc(sorted, func(a, b Component) int {
			return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(b.N, a.N))
		})
		sorted = slices.CompactFunc(sorted, func(a, b Component) bool { return a.ID == b.ID })
	}
	b := binary.AppendUvarint(make([]byte, 0, 4+12*len(sorted)), uint64(len(sorted)))
	for _, c := range sorted {
		b = binary.BigEndian.AppendUint64(b, c.ID)
		b = binary.AppendUvarint(b, c.N)
	}
	return b
}

// None returns an entry without components that is not nil, for a place where nil has another meaning.
func None() store.Entry { return store.Entry{0} }

// DecodeEntry returns the components of an entry, ordered by ID. Input that EncodeEntry would not
// have produced is Invalid, so equal vectors have equal bytes.
func DecodeEntry(e store.Entry) ([]Component, error) {
	return decodeEntry(e, make([]Component, 0, fewComponents)) // on the stack of most callers
}

// decodeEntry decodes into components, which is empty.
func decodeEntry(e store.Entry, components []Component) ([]Component, error) {
	if e == nil {
		return nil, nil
	}
	if c, ok := onlyComponent(e); ok {
		return append(components, c), nil
	}
	r := reader{b: e}
	n := r.count(maxComponents, "components")
	for i := range n {
		c := Component{ID: r.uint64(), N: r.uvarint()}
		r.check(c.N > 0, "a component is zero")
		r.check(i == 0 || r.err != nil || components[i-1].ID < c.ID, "the components are not in order")
		if r.err != nil {
			return nil, r.invalid("entry")
		}
		components = append(components, c)
	}
	r.check(len(r.b) == 0, "bytes are left over")
	if r.err != nil {
		return nil, r.invalid("entry")
	}
	return components, nil
}

// onlyComponent decodes a valid entry with one component, as every response of a cp group has it. A last byte other
// than 0 means that the number is above zero, and in its shortest form.
func onlyComponent(e store.Entry) (_ Component, ok bool) {
	const numberAt = 1 + 8
	if len(e) <= numberAt || e[0] != 1 || e[len(e)-1] == 0 {
		return Component{}, false
	}
	n, length := binary.Uvarint(e[numberAt:])
	return Component{binary.BigEndian.Uint64(e[1:]), n}, numberAt+length == len(e)
}

// Sum returns the number of writes that the entry of an ap read covers, or the revision of a cp
// entry.
func Sum(e store.Entry) (sum uint64, err error) {
	components, err := DecodeEntry(e)
	for _, c := range components {
		if c.ID == ClosedSum || !c.OfClosures() {
			sum += c.N
		}
	}
	return sum, err
}

// Join returns the smallest entry that covers both.
func Join(a, b store.Entry) (store.Entry, error) {
	ca, err := DecodeEntry(a)
	if err != nil {
		return nil, err
	}
	cb, err := DecodeEntry(b)
	if err != nil {
		return nil, err
	}
	return EncodeEntry(append(ca, cb...)), nil
}

// Covers reports whether a has every component of b with at least its number. It returns false if an
// entry cannot be read.
func Covers(a, b store.Entry) bool {
	have, errA := DecodeEntry(a)
	need, errB := DecodeEntry(b)
	for _, c := range have {
		if len(need) > 0 && need[0].ID == c.ID && need[0].N <= c.N {
			need = need[1:]
		}
	}
	return len(need) == 0 && errA == nil && errB == nil
}

// reader reads values from b. After the first error all values are zero, so a decoder may check
// once at the end.
type reader struct {
	b   []byte
	err error
}

// check notes an error if ok is false. The message is a constant, because every request is checked
// and few fail.
func (r *reader) check(ok bool, complaint string) {
	if !ok && r.err == nil {
		r.err = malformed(complaint)
	}
}

// malformed is the error of a reader. Unlike a call of errors.New, it lets the compiler inline check.
type malformed string

func (m malformed) Error() string { return string(m) }

func (r *reader) take(n int) []byte {
	r.check(n <= len(r.b), "it ends too early")
	if r.err != nil {
		return make([]byte, n)
	}
	taken := r.b[:n]
	r.b = r.b[n:]
	return taken
}

func (r *reader) uint64() uint64 { return binary.BigEndian.Uint64(r.take(8)) }

// uvarint reads a number in its shortest form and refuses others.
func (r *reader) uvarint() uint64 {
	if len(r.b) > 0 && r.b[0] < 0x80 && r.err == nil { // most numbers have one byte
		v := r.b[0]
		r.b = r.b[1:]
		return uint64(v)
	}
	v, n := binary.Uvarint(r.b)
	r.check(n > 0 && (n == 1 || r.b[n-1] != 0), "a number is not a shortest uvarint")
	if r.err != nil {
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) count(most int, of string) int {
	n := r.uvarint()
	if n > uint64(most) {
		r.check(false, fmt.Sprintf("it has %d %s, the limit is %d", n, of, most))
	}
	if r.err != nil {
		return 0
	}
	return int(n)
}

func (r *reader) invalid(what string) error {
	return &store.Error{Code: store.Invalid, Msg: "the " + what + " cannot be read: " + r.err.Error()}
}
