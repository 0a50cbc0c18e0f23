// Package wire encodes and decodes fields of protobuf messages without reflection. It is for the few
// messages that every get and put needs.
//
// A codec that uses it handles the usual form of its message, and leaves all others to package proto.
// It needs a fuzz test that compares the two.
package wire

import (
	"encoding/binary"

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
