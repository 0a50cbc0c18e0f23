package needs

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

var needsGroup = store.GroupID{Keyspace: 2}

func dot(n uint64) store.Entry {
	return token.EncodeEntry([]token.Component{{ID: token.MaxEpoch, N: n}})
}

func TestNeedsOfManyKeysAreBoundedAndNeverTooLow(t *testing.T) {
	for _, reachable := range []bool{true, false} {
		k := Set{Reachable: func(store.GroupID, Need) bool { return reachable }, Trim: func(map[store.GroupID]store.Entry) {}}
		const keys = 200_000
		for n := uint64(1); n <= keys; n++ {
			k.Note(needsGroup, []Span{{From: strconv.FormatUint(n, 10)}}, Need{Wrote: dot(n)})
		}

		size := 0
		for _, table := range k.tables() {
			size += table.bytes
		}
		if size > 4*tableBytes {
			t.Errorf("the tables have %d bytes", size)
		}
		for n := uint64(1); n <= keys; n += 997 {
			got := k.Of(needsGroup, []Span{{From: strconv.FormatUint(n, 10)}})
			if !token.Covers(got.Wrote, dot(n)) {
				t.Fatalf("the write %d is forgotten", n)
			}
		}
	}
}

func TestNeedsOfRangesAndKeysOverlap(t *testing.T) {
	var table needTable
	table.add(scope{needsGroup, SpanOf(store.Query{Prefix: "b", Limit: 1})}, Need{Read: dot(1)})
	table.add(scope{needsGroup, Span{From: "d"}}, Need{Read: dot(2)})
	table.add(scope{store.GroupID{Keyspace: 3}, Span{From: "a"}}, Need{Read: dot(3)})

	for _, tc := range []struct {
		q    store.Query
		want store.Entry
	}{
		{store.Query{Key: "a"}, nil},
		{store.Query{Key: "b"}, dot(1)},
		{store.Query{Key: "bz"}, dot(1)},
		{store.Query{Key: "c"}, nil},
		{store.Query{Key: "d"}, dot(2)},
		{store.Query{Key: "a", To: "b", Limit: 1}, nil},
		{store.Query{Prefix: "bb", Limit: 1}, dot(1)},
		{store.Query{Key: "a", To: "d", Limit: 1}, dot(1)},
		{store.Query{Count: true}, dot(2)},
	} {
		if got := needOf(needsGroup, []Span{SpanOf(tc.q)}, &table).Read; !bytes.Equal(got, tc.want) {
			t.Errorf("%+v needs %x, want %x", tc.q, got, tc.want)
		}
	}
}

func TestFoldShortensTheNeedsOfKeysAndOfTheGroup(t *testing.T) {
	vector := func(components ...token.Component) store.Entry { return token.EncodeEntry(components) }
	closed, open, number := token.Component{ID: 1, N: 5}, token.Component{ID: 2, N: 3}, token.Component{ID: token.ClosedID, N: 1}
	beyond := token.Component{ID: 1, N: 6} // the answer does not cover it
	k := Set{base: map[store.GroupID]store.Entry{needsGroup: vector(closed)}}
	k.Note(needsGroup, []Span{{From: "a"}}, Need{Wrote: vector(closed, open)})
	k.Note(needsGroup, []Span{{From: "b"}}, Need{Wrote: vector(beyond)})

	k.Fold(needsGroup, vector(closed, open), vector(token.Component{ID: 2, N: 9}, number))

	for key, want := range map[string]store.Entry{"a": vector(open, number), "b": vector(beyond, number), "c": vector(number)} {
		if got := k.Of(needsGroup, []Span{{From: key}}).Entry(); !bytes.Equal(got, want) {
			t.Errorf("%s needs %s, want %s", key, token.Dots(got), token.Dots(want))
		}
	}
}
