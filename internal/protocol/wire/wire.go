// Package wire encodes and decodes fields of protobuf messages without reflection. It is for the few
// messages that every get and put needs.
//
// A codec that uses it handles the usual form of its message, and leaves all others to package proto.
// It needs a fuzz test that compares the two.
package wire

import (
	"encoding/binary"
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
func AppendBool(b []byte, f Field, is bool) []byte { return AppendUint(b, f, protowire.EncodeBool(is)) }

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
func AppendElement[T ~string | ~[]byte](b []byte, f Field, v T) []byte {
	b = binary.AppendUvarint(appendTag(b, f, protowire.BytesType), uint64(len(v)))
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
	if more := protowire.SizeVarint(uint64(size)) - 1; more > 0 {
		b = append(b, make([]byte, more)...)
		copy(b[start+more:], b[start:])
	}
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
	b  []byte
	at int
}

// NewReader returns a reader of the message b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// Done reports whether the whole message was read.
func (r *Reader) Done() bool { return r.at == len(r.b) }

// value returns the offset after the next tag, or 0 if that is not the given one.
func (r *Reader) value(f Field, t protowire.Type) int {
	tag, b := uint(f)<<3|uint(t), r.b[r.at:]
	switch {
	case len(b) < 2:
	case tag < 0x80 && b[0] == byte(tag):
		return r.at + 1
	case tag >= 0x80 && b[0] == byte(tag)|0x80 && b[1] == byte(tag>>7):
		return r.at + 2
	}
	return 0
}

// Uint reads a varint field.
func (r *Reader) Uint(f Field) uint64 {
	at := r.value(f, protowire.VarintType)
	if at == 0 {
		return 0
	}
	v, n := protowire.ConsumeVarint(r.b[at:])
	if n < 0 {
		return 0
	}
	r.at = at + n
	return v
}

// Bool reads a bool field.
func (r *Reader) Bool(f Field) bool { return r.Uint(f) != 0 }

// Fixed reads a fixed64 field.
func (r *Reader) Fixed(f Field) uint64 {
	at := r.value(f, protowire.Fixed64Type)
	if at == 0 || len(r.b) < at+8 {
		return 0
	}
	r.at = at + 8
	return binary.LittleEndian.Uint64(r.b[at:])
}

// Bytes reads a field with bytes or a message. The result refers to the input, and is nil only if the
// field is absent.
func (r *Reader) Bytes(f Field) []byte {
	at := r.value(f, protowire.BytesType)
	if at == 0 {
		return nil
	}
	v, n := protowire.ConsumeBytes(r.b[at:])
	if n < 0 {
		return nil
	}
	r.at = at + n
	return v[:len(v):len(v)]
}

// Copy reads a bytes field and returns a copy, or nil if the field is empty.
func (r *Reader) Copy(f Field) []byte {
	v := r.Bytes(f)
	if len(v) == 0 {
		return nil
	}
	own := make([]byte, len(v))
	copy(own, v)
	return own
}

// Text reads a string field.
func (r *Reader) Text(f Field) string {
	at := r.at
	v := r.Bytes(f)
	if !utf8.Valid(v) {
		r.at = at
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
	at := r.at
	v := r.Bytes(f)
	if len(v) == 0 {
		return ""
	}
	slot := &names[xxhash.Sum64(v)%uint64(len(names))]
	if known := slot.Load(); known != nil && *known == string(v) {
		return *known
	}
	r.at = at
	name := r.Text(f)
	if len(name) <= maxName {
		slot.Store(&name)
	}
	return name
}
