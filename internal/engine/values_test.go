package engine

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/dialkv/dialkv/store"
)

func field(number protowire.Number, contents ...[]byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), slices.Concat(contents...))
}

func large(fill byte) []byte { return bytes.Repeat([]byte{fill}, LargeValue) }

var testFields = Fields{1: nil, 2: {3: nil}}

func TestLinksNameOnlyLargeValues(t *testing.T) {
	message := slices.Concat(
		field(1, large('a')), field(1, large('-')[1:]), field(4, large('-')),
		field(2, field(1, large('-')), field(3, large('b'))), field(1, large('-'))[:LargeValue+2],
	)
	links := testFields.Links(message, 7)
	if len(links) != 2 {
		t.Fatalf("the links are %v", links)
	}
	for i, l := range links {
		if l.Value != (ValueID{7, uint32(i)}) || !bytes.Equal(message[l.At:l.At+l.Size], large("ab"[i])) {
			t.Errorf("link %d is %v", i, l)
		}
	}
}

// appendEntry stores a message as the row "entry", with its values.
func appendEntry(t *testing.T, s *Space, index uint64, message []byte) {
	t.Helper()
	b, links := s.Batch(), testFields.Links(message, index)
	b.SetValues(message, links)
	b.SetLinked([]byte("entry"), message, links)
	commit(t, b)
}

func TestLinkedRowReadsWhole(t *testing.T) {
	s := inMemory(t, vfs.NewMem()).Space(store.GroupID{Keyspace: 7}, 1)
	for index, message := range [][]byte{
		field(1, large('a')), // small enough for the row cache
		slices.Concat(field(5, []byte("before")), field(2, field(3, large('b'))), field(1, large('c')), field(5, []byte("after"))),
	} {
		appendEntry(t, s, uint64(index+1), message)
		v := s.View()
		for range 4 { // the later reads come from the row cache
			checkWhole := func(row []byte) error {
				if !bytes.Equal(row, message) {
					t.Errorf("entry %d reads as %q", index+1, row)
				}
				return nil
			}
			if found, err := v.Decode([]byte("entry"), checkWhole); !found || err != nil {
				t.Errorf("found %t, %v", found, err)
			}
		}
		stored, _, _ := v.Get([]byte("entry"))
		hollow, links, err := Hollow(stored)
		if err != nil || len(stored) > 64 || len(hollow) != len(message) || !slices.Equal(links, testFields.Links(hollow, uint64(index+1))) {
			t.Errorf("the row has %d bytes, %d when hollow, and the links %v: %v", len(stored), len(hollow), links, err)
		}
		v.Close()
	}
}

func TestMalformedLinksAreCorrupt(t *testing.T) {
	for name, row := range map[string][]byte{
		"no number":        {linkTag},
		"too many":         {linkTag, 100},
		"cut short":        {linkTag, 1, 0, 4},
		"beyond the row":   {linkTag, 1, 9, 4, 1, 0, 'x'},
		"overlapping":      {linkTag, 2, 0, 4, 1, 0, 3, 4, 1, 1},
		"larger than rows": {linkTag, 1, 0, 0xff, 0xff, 0xff, 0xff, 0x7f, 1, 0},
	} {
		if _, _, err := Hollow(row); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLinkToAMissingValueFailsTheEngine(t *testing.T) {
	e, err := Open(Config{Memory: true})
	if err != nil {
		t.Fatal(err)
	}
	s, message := e.Space(store.GroupID{Keyspace: 7}, 1), field(1, large('a'))
	b := s.Batch()
	b.SetLinked([]byte("k"), message, testFields.Links(message, 1))
	commit(t, b)
	row, _, _ := s.Get([]byte("k"))
	if _, err := s.Expand(row); !errors.Is(err, ErrCorrupt) || e.Err() == nil {
		t.Errorf("Expand returns %v, and the engine has the error %v", err, e.Err())
	}
	closed(t, e)
}

func TestValuesStayWhileLoggedOrClaimed(t *testing.T) {
	s := inMemory(t, vfs.NewMem()).Space(store.GroupID{Keyspace: 7}, 1)
	for index := range uint64(6) {
		appendEntry(t, s, index+1, field(1, large('a')))
	}
	// step loads the values anew, as after a restart.
	step := func(change func(*Values, *Batch), below uint64, want ...uint64) {
		t.Helper()
		vs, err := s.Values()
		if err != nil {
			t.Fatal(err)
		}
		b := s.Batch()
		change(vs, b)
		commit(t, b)
		if done, err := vs.Sweep(below); !done || err != nil {
			t.Fatalf("done %t, %v", done, err)
		}
		for index := range uint64(7) {
			if has, err := vs.Has(ValueID{Index: index}); err != nil || has != slices.Contains(want, index) {
				t.Errorf("value %d exists: %t, %v; want only %v", index, has, err, want)
			}
		}
	}
	step(func(vs *Values, b *Batch) {
		for _, index := range []uint64{1, 2, 4, 5} {
			vs.Claim(b, ValueID{Index: index})
		}
	}, 4, 1, 2, 4, 5, 6)
	step(func(vs *Values, b *Batch) {
		vs.Release(b, ValueID{Index: 1}, LargeValue)
		vs.Release(b, ValueID{Index: 4}, LargeValue)
	}, 4, 2, 4, 5, 6)
	step(func(*Values, *Batch) {}, 5, 2, 5, 6)
	step((*Values).ReleaseAll, 5, 5, 6)
	step(func(*Values, *Batch) {}, 7)
}
