// Package wire encodes and decodes fields of protobuf messages without reflection. It is for the few
// messages that every get, put and transaction needs.
//
// A codec that uses it handles the usual form of its message, and leaves all others to package proto.
// It needs a fuzz test that compares the two.
package wire

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
)

// Field is the number of a field.
type Field = protowire.Number

func appendTag(b []byte, f Field, t protowire.Type) []byte {
	return binary.AppendUvarint(b, protowire.EncodeTag(f, t))
}

// AppendUint appends a varint field, unless it is zero.
func AppendUint(b []byte, f Field, n uint64) []byte {
	if n == 0 {
		return b
	}
	return binary.AppendUvarint(appendTag(b, f, protowire.VarintType), n)
}

// AppendSint appends a sint64 field, unless it is zero.
func AppendSint(b []byte, f Field, n int64) []byte {
	return AppendUint(b, f, protowire.EncodeZigZag(n))
}

// AppendBool appends a bool field, unless it is false.
func AppendBool(b []byte, f Field, is bool) []byte {
	if !is {
		return b
	}
	return append(appendTag(b, f, protowire.VarintType), 1)
}

// AppendFixed appends a fixed64 field, unless it is zero.
func AppendFixed(b []byte, f Field, n uint64) []byte {
	if n == 0 {
		return b
	}
	return binary.LittleEndian.AppendUint64(appendTag(b, f, protowire.Fixed64Type), n)
}

// AppendBytes appends a string or bytes field, unless it is empty. It does not check that a string is
// UTF-8.
func AppendBytes[T ~string | ~[]byte](b []byte, f Field, v T) []byte {
	if len(v) == 0 {
		return b
	}
	return AppendElement(b, f, v)
}

// AppendElement appends an element of a repeated string or bytes field, even if it is empty.
// It is not inlined, so that AppendBytes is.
//
//go:noinline
func AppendElement[T ~string | ~[]byte](b []byte, f Field, v T) []byte {
	tag, size := protowire.EncodeTag(f, protowire.BytesType), uint64(len(v))
	if tag|size < 0x80 { // both have one byte
		b = append(b, byte(tag), byte(size))
	} else {
		b = binary.AppendUvarint(binary.AppendUvarint(b, tag), size)
	}
	return append(b, v...)
}

// Begin begins a field that holds a message or packed numbers. The caller appends the contents, and
// then passes start to End.
func Begin(b []byte, f Field) (_ []byte, start int) {
	b = append(appendTag(b, f, protowire.BytesType), 0)
	return b, len(b)
}

// End completes the field whose contents begin at start.
func End(b []byte, start int) []byte {
	size := len(b) - start
	if size < 0x80 {
		b[start-1] = byte(size)
		return b
	}
	more := protowire.SizeVarint(uint64(size)) - 1
	b = slices.Grow(b, more)[:len(b)+more]
	copy(b[start+more:], b[start:])
	binary.PutUvarint(b[start-1:], uint64(size))
	return b
}

// Reader reads the fields of a message in the order of their numbers, which is how encoders write
// them. Each method consumes the next field if that is the requested one and is valid. Otherwise it
// returns the zero value, as for an absent field. If a field is unexpected, out of order or malformed,
// Done returns false, and the caller must discard the results.
//
// The numbers of fields must be below 2048.
type Reader struct {
	b []byte
	// tag is that of the next field, whose value begins at the offset at. Most fields are absent, and then cost
	// only an inlined comparison with it. After the last field, tag is 0 and at is beyond the end of b.
	tag uint
	at  int
}

// NewReader returns a reader of the message b.
func NewReader(b []byte) Reader {
	r := Reader{b: b}
	r.moveTo(0)
	return r
}

// Done reports whether the whole message was read.
func (r *Reader) Done() bool { return r.at > len(r.b) }

// moveTo reads the tag of the field that begins at an offset. A tag of more than two bytes matches no field.
func (r *Reader) moveTo(at int) {
	b, tag := r.b, uint(0)
	if at+1 < len(b) {
		tag = uint(b[at])
		if tag >= 0x80 {
			at++
			tag = tag&0x7f | uint(b[at])<<7
		}
	}
	r.tag, r.at = tag, at+1
}

// fail makes the rest of the message unreadable.
func (r *Reader) fail() { r.tag, r.at = 0, 0 }

// Uint reads a varint field.
func (r *Reader) Uint(f Field) uint64 {
	if r.tag != uint(f)<<3|uint(protowire.VarintType) {
		return 0
	}
	return r.varint()
}

func (r *Reader) varint() uint64 {
	if b, at := r.b, r.at; at < len(b) && b[at] < 0x80 { // the value has one byte
		r.moveTo(at + 1)
		return uint64(b[at])
	}
	v, n := protowire.ConsumeVarint(r.b[r.at:])
	if n < 0 {
		r.fail()
		return 0
	}
	r.moveTo(r.at + n)
	return v
}

// Sint reads a sint64 field.
func (r *Reader) Sint(f Field) int64 { return protowire.DecodeZigZag(r.Uint(f)) }

// Bool reads a bool field.
func (r *Reader) Bool(f Field) bool {
	return r.tag == uint(f)<<3|uint(protowire.VarintType) && r.varint() != 0
}

// Fixed reads a fixed64 field.
func (r *Reader) Fixed(f Field) uint64 {
	if r.tag != uint(f)<<3|uint(protowire.Fixed64Type) || len(r.b) < r.at+8 {
		return 0
	}
	v := binary.LittleEndian.Uint64(r.b[r.at:])
	r.moveTo(r.at + 8)
	return v
}

// Bytes reads a field with bytes or a message. The result refers to the input, and is nil only if the
// field is absent.
func (r *Reader) Bytes(f Field) []byte {
	if r.tag != uint(f)<<3|uint(protowire.BytesType) {
		return nil
	}
	return r.bytes()
}

func (r *Reader) bytes() []byte {
	b, at := r.b, r.at
	if at < len(b) && b[at] < 0x80 && at+int(b[at]) < len(b) { // the length has one byte
		end := at + 1 + int(b[at])
		r.moveTo(end)
		return b[at+1 : end : end]
	}
	v, n := protowire.ConsumeBytes(b[at:])
	if n < 0 {
		r.fail()
		return nil
	}
	r.moveTo(at + n)
	return v[:len(v):len(v)]
}

// Count returns the number of elements of a repeated field of bytes or messages, without reading them.
func (r *Reader) Count(f Field) (n int) {
	for ahead := *r; ahead.Bytes(f) != nil; {
		n++
	}
	return n
}

// Messages reads a repeated field of messages, which share one allocation. parse fills in an empty message, and
// returns false if it cannot.
func Messages[M any](r *Reader, f Field, parse func(b []byte, m *M) bool) []*M {
	all := make([]M, r.Count(f))
	if len(all) == 0 {
		return nil
	}
	list := make([]*M, len(all))
	for i := range all {
		list[i] = &all[i]
		if !parse(r.bytes(), list[i]) {
			r.fail()
			return nil
		}
	}
	return list
}

// Copy reads a bytes field and returns a copy, or nil if the field is empty.
func (r *Reader) Copy(f Field) []byte {
	if r.tag != uint(f)<<3|uint(protowire.BytesType) {
		return nil
	}
	return r.copy()
}

func (r *Reader) copy() []byte {
	v := r.bytes()
	if len(v) == 0 {
		return nil
	}
	own := make([]byte, len(v))
	copy(own, v)
	return own
}

// Text reads a string field.
func (r *Reader) Text(f Field) string {
	if r.tag != uint(f)<<3|uint(protowire.BytesType) {
		return ""
	}
	return r.text()
}

func (r *Reader) text() string { return r.textOf(r.bytes()) }

// textOf returns the string in a field that was read.
func (r *Reader) textOf(v []byte) string {
	if !utf8.Valid(v) {
		r.fail()
		return ""
	}
	return string(v)
}

// names caches the results of Name by their hashes.
var names [1024]atomic.Pointer[string]

// maxName is the length of the longest name that is cached.
const maxName = 128

// Name reads a string field that has the same value in many messages, such as the name of a node. It
// usually allocates nothing.
func (r *Reader) Name(f Field) string {
	if r.tag != uint(f)<<3|uint(protowire.BytesType) {
		return ""
	}
	return r.name()
}

func (r *Reader) name() string {
	v := r.bytes()
	slot := &names[xxhash.Sum64(v)%uint64(len(names))]
	if known := slot.Load(); known != nil && *known == string(v) {
		return *known
	}
	name := r.textOf(v)
	if len(name) <= maxName {
		slot.Store(&name)
	}
	return name
}
