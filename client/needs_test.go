package client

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
		var k keyNeeds
		const keys = 200_000
		for n := uint64(1); n <= keys; n++ {
			evicted := k.note(scope{needsGroup, span{from: strconv.FormatUint(n, 10)}}, need{wrote: dot(n)})
			k.evict(evicted, func(store.GroupID, need) bool { return reachable })
		}

		size := 0
		for _, table := range k.tables() {
			size += table.bytes
		}
		if size > 4*tableBytes {
			t.Errorf("the tables have %d bytes", size)
		}
		for n := uint64(1); n <= keys; n += 997 {
			got := needOf(needsGroup, []span{{from: strconv.FormatUint(n, 10)}}, k.tables()...)
			if !token.Covers(joinEntries(got.wrote, k.base[needsGroup]), dot(n)) {
				t.Fatalf("the write %d is forgotten", n)
			}
		}
	}
}

func TestNeedsOfRangesAndKeysOverlap(t *testing.T) {
	var table needTable
	table.add(scope{needsGroup, spanOf(store.Query{Prefix: "b", Limit: 1})}, need{read: dot(1)})
	table.add(scope{needsGroup, span{from: "d"}}, need{read: dot(2)})
	table.add(scope{store.GroupID{Keyspace: 3}, span{from: "a"}}, need{read: dot(3)})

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
		if got := needOf(needsGroup, []span{spanOf(tc.q)}, &table).read; !bytes.Equal(got, tc.want) {
			t.Errorf("%+v needs %x, want %x", tc.q, got, tc.want)
		}
	}
}
