package engine

import (
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Link says that Size bytes of a row, from the offset At, are a large value that is stored already.
type Link struct {
	At, Size int
	Value    ValueID
}

// Fields says where a protobuf message has values. A field with nil is a value, and any other field is a
// nested message.
type Fields map[protowire.Number]Fields

// Links returns the places of the large values in an encoded message, and numbers them as those of the
// log entry with the given index. It ignores the rest of a malformed message.
func (f Fields) Links(message []byte, index uint64) []Link {
	return f.appendLinks(nil, message, 0, index)
}

func (f Fields) appendLinks(links []Link, message []byte, offset int, index uint64) []Link {
	for rest := message; len(rest) > LargeValue; {
		field, kind, n := protowire.ConsumeField(rest)
		if n < 0 {
			break
		}
		if n > LargeValue && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(rest)
			content, _ := protowire.ConsumeBytes(rest[tag:])
			at := offset + len(message) - len(rest) + n - len(content)
			switch nested, known := f[field]; {
			case nested != nil:
				links = nested.appendLinks(links, content, at, index)
			case known && len(content) >= LargeValue:
				links = append(links, Link{at, len(content), ValueID{index, uint32(len(links))}})
			}
		}
		rest = rest[n:]
	}
	return links
}

// A linked row is stored as linkTag, the number of links, the four numbers of each link, and the bytes of
// the row without the values. All numbers are uvarints. Only rows that never begin with linkTag can be
// linked, for example protobuf messages.
const linkTag = 0

// maxLinkedRow limits the size of a row with its values, so that a damaged row cannot exhaust the memory.
const maxLinkedRow = 1 << 30

// SetLinked stores a row without the values that the links name. The links must be in the order of their
// offsets, and may be none. View.Decode and the methods named Expand return the whole row.
func (b *Batch) SetLinked(key, row []byte, links []Link) {
	if len(links) == 0 {
		b.Set(key, row)
		return
	}
	short := binary.AppendUvarint(append(make([]byte, 0, 256), linkTag), uint64(len(links)))
	for _, l := range links {
		for _, n := range [...]uint64{uint64(l.At), uint64(l.Size), l.Value.Index, uint64(l.Value.N)} {
			short = binary.AppendUvarint(short, n)
		}
	}
	at := 0
	for _, l := range links {
		short, at = append(short, row[at:l.At]...), l.At+l.Size
	}
	b.Set(key, append(short, row[at:]...))
}

func isLinked(row []byte) bool { return len(row) > 0 && row[0] == linkTag }

var errBadLinks = fmt.Errorf("%w: the links of a row", ErrCorrupt)

// parseLinks returns the links of a linked row, its other bytes, and its size with the values.
func parseLinks(row []byte) (links []Link, rest []byte, size int, err error) {
	rest = row[1:]
	number := func(limit uint64) uint64 {
		n, length := binary.Uvarint(rest)
		if length <= 0 || n > limit {
			err = errBadLinks
			return 0
		}
		rest = rest[length:]
		return n
	}
	links = make([]Link, number(uint64(len(row))))
	end := 0
	for i := range links {
		l := Link{int(number(maxLinkedRow)), int(number(maxLinkedRow)), ValueID{number(1<<64 - 1), uint32(number(1<<32 - 1))}}
		if l.At < end || l.Size > maxLinkedRow-l.At {
			return nil, nil, 0, errBadLinks
		}
		links[i], end, size = l, l.At+l.Size, size+l.Size
	}
	size += len(rest)
	if err != nil || end > size {
		return nil, nil, 0, errBadLinks
	}
	return links, rest, size, nil
}

// assemble builds a whole row in the memory of buffer. fill writes the value of a link to its place.
func assemble(buffer, row []byte, fill func(l Link, place []byte) error) ([]byte, []Link, error) {
	links, rest, size, err := parseLinks(row)
	if err != nil {
		return nil, nil, err
	}
	whole, at := slices.Grow(buffer[:0], size)[:size], 0
	for _, l := range links {
		rest, at = rest[copy(whole[at:l.At], rest):], l.At+l.Size
		if err := fill(l, whole[l.At:at]); err != nil {
			return nil, nil, err
		}
	}
	copy(whole[at:], rest)
	return whole, links, nil
}

// Split returns the bytes of a row without its linked values, and the links. The bytes refer to row.
func Split(row []byte) (rest []byte, links []Link, err error) {
	if !isLinked(row) {
		return row, nil, nil
	}
	links, rest, _, err = parseLinks(row)
	return rest, links, err
}

// Hollow returns a row with zeros in place of its linked values, and the links. It reads nothing, and
// serves callers that need only the other fields. A row without links is returned as it is.
func Hollow(row []byte) ([]byte, []Link, error) {
	if !isLinked(row) {
		return row, nil, nil
	}
	return assemble(nil, row, func(Link, []byte) error { return nil })
}

// Peek calls use with the result of Hollow, except that the values are arbitrary bytes. use must not keep the row. The cost
// does not depend on the size of the values.
func Peek(row []byte, use func(hollow []byte, links []Link) error) error {
	if !isLinked(row) {
		return use(row, nil)
	}
	buffer := expansions.Get().(*[]byte)
	defer expansions.Put(buffer)
	hollow, links, err := assemble(*buffer, row, func(Link, []byte) error { return nil })
	if err != nil {
		return err
	}
	*buffer = hollow
	return use(hollow, links)
}

// expand returns a linked row with its values, in the memory of buffer.
func (s *Space) expand(from rowGetter, buffer, row []byte) ([]byte, error) {
	whole, _, err := assemble(buffer, row, func(l Link, place []byte) error {
		size := -1
		_, err := s.e.get(from, s.valueKey(spaceValues, l.Value), func(value []byte) error {
			size = len(value)
			copy(place, value)
			return nil
		})
		if err == nil && size != l.Size {
			err = fmt.Errorf("%w: value %d of log entry %d of group %v is missing or has another size", ErrCorrupt, l.Value.N, l.Value.Index, s.group)
			s.e.failed(err)
		}
		return err
	})
	return whole, err
}

// Expand returns a row with its linked values. The row must still be current. A row without links is
// returned as it is.
func (s *Space) Expand(row []byte) ([]byte, error) {
	if !isLinked(row) {
		return row, nil
	}
	return s.expand(s.e.db, nil, row)
}

// Expand returns a row of the view with its linked values. A row without links is returned as it is.
func (v *View) Expand(row []byte) ([]byte, error) {
	if !isLinked(row) {
		return row, nil
	}
	return v.s.expand(v.snap, nil, row)
}

// ExpandAll yields the rows of a scan of the view with their linked values, which are valid until the
// next step. An error ends the sequence and is stored in *failed. It takes no turn, so requests of clients use a Reader.
func (v *View) ExpandAll(rows iter.Seq2[[]byte, []byte], failed *error) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, row []byte) bool) {
		var buffer []byte
		for key, row := range rows {
			if isLinked(row) {
				var err error
				if buffer, err = v.s.expand(v.snap, buffer, row); err != nil {
					*failed = err
					return
				}
				row = buffer
			}
			if !yield(key, row) {
				return
			}
		}
	}
}
