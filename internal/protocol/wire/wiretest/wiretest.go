// Package wiretest generates messages for the tests of codecs that use package wire.
package wiretest

import (
	"math"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxDepth limits how far variants descends into nested messages.
const maxDepth = 4

// unknownField is field 1000 with the value 1.
var unknownField = protoreflect.RawFields{0xc0, 0x3e, 0x01}

// Fuzz calls check with variants of the usual messages and with damaged copies of them, and then with
// the inputs of the fuzzer.
func Fuzz(f *testing.F, check func(t testing.TB, b []byte), usual ...proto.Message) {
	for _, m := range usual {
		all := encodedVariants(m)
		f.Add(all[0])
		for _, b := range append(all, damaged(all[0])...) {
			check(f, b)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) { check(t, b) })
}

// encodedVariants returns the encoding of m, and the encodings of copies in which one field, also of a nested
// message, is cleared, unknown or has an extreme value. The fields come from the descriptor, so a codec that
// forgets a new one fails on a variant.
func encodedVariants(m proto.Message) [][]byte {
	var all [][]byte
	for _, v := range variants(m.ProtoReflect(), maxDepth) {
		b, err := proto.Marshal(v.Interface())
		if err != nil {
			panic(err)
		}
		all = append(all, b)
	}
	return all
}

// damaged returns all prefixes of b, b twice, and copies of b in which one byte is changed.
func damaged(b []byte) [][]byte {
	all := [][]byte{append(b[:len(b):len(b)], b...)}
	for i := range b {
		all = append(all, b[:i])
		for _, bits := range []byte{0x01, 0x08, 0x80, b[i]} {
			changed := append([]byte(nil), b...)
			changed[i] ^= bits
			all = append(all, changed)
		}
	}
	return all
}

func variants(m protoreflect.Message, depth int) []protoreflect.Message {
	all := []protoreflect.Message{m}
	add := func() protoreflect.Message {
		all = append(all, proto.Clone(m.Interface()).ProtoReflect())
		return all[len(all)-1]
	}
	add().SetUnknown(unknownField)
	fields := m.Descriptor().Fields()
	for i := 0; i < fields.Len() && depth > 0; i++ {
		f := fields.Get(i)
		add().Clear(f)
		for _, v := range values(m, f, depth) {
			if !f.IsList() {
				add().Set(f, v)
				continue
			}
			add().Mutable(f).List().Append(v)
			if m.Has(f) {
				add().Mutable(f).List().Set(0, v)
			}
		}
	}
	return all
}

// values returns values for a field of m, or for its elements.
func values(m protoreflect.Message, f protoreflect.FieldDescriptor, depth int) (all []protoreflect.Value) {
	long := strings.Repeat("é", 10_000) // its length takes three bytes
	var of []any
	switch f.Kind() {
	case protoreflect.BoolKind:
		of = []any{true}
	case protoreflect.EnumKind:
		of = []any{protoreflect.EnumNumber(2), protoreflect.EnumNumber(-1)}
	case protoreflect.Uint32Kind:
		of = []any{uint32(math.MaxUint32)}
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		of = []any{uint64(1), uint64(math.MaxUint64)}
	case protoreflect.Int64Kind, protoreflect.Sint64Kind:
		of = []any{int64(1), int64(math.MinInt64)}
	case protoreflect.StringKind:
		of = []any{"", "x", long}
	case protoreflect.BytesKind:
		of = []any{[]byte{}, []byte{0xff}, []byte(long)}
	case protoreflect.MessageKind:
		for _, v := range variants(nested(m, f), depth-1) {
			of = append(of, v)
		}
	default:
		panic("wiretest: no values of the kind " + f.Kind().String())
	}
	for _, v := range of {
		all = append(all, protoreflect.ValueOf(v))
	}
	return all
}

// nested returns the first message in a field, or a new one.
func nested(m protoreflect.Message, f protoreflect.FieldDescriptor) protoreflect.Message {
	switch {
	case f.IsList() && m.Has(f):
		return m.Get(f).List().Get(0).Message()
	case f.IsList():
		return m.NewField(f).List().NewElement().Message()
	case m.Has(f):
		return m.Get(f).Message()
	}
	return m.NewField(f).Message()
}
