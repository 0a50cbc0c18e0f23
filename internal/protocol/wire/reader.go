package wire

import (
	"encoding/binary"
	"sync/atomic"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
)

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
