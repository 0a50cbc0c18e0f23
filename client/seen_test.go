package client

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client/internal/route"
)

func TestAnswersSeenAreBounded(t *testing.T) {
	s, at := &seen{}, time.Now()
	item := func(n int) Item { return Item{Value: make([]byte, n), Values: [][]byte{make([]byte, n)}} }
	for i := range 3 * maxSeen {
		s.keep("ks", fmt.Sprint(i), item(10), at)
	}
	if len(s.items) != maxSeen || s.recent.Len() != maxSeen {
		t.Errorf("it keeps %d", len(s.items))
	}
	for i := range 40 {
		s.keep("ks", fmt.Sprint(i), item(1<<20), at)
	}
	if s.bytes > maxSeenBytes || len(s.items) != 15 {
		t.Errorf("it keeps %d, of %d bytes", len(s.items), s.bytes)
	}
	s.keep("ks", "huge", item(maxSeenBytes+1), at)
	s.keep("ks", "39", item(1), at.Add(-time.Second)) // an older answer that came late
	if e := s.items[seenKey{"ks", "39"}]; e == nil || len(s.items) != 15 || len(e.Value.(*seenItem).item.Value) != 1<<20 {
		t.Errorf("it keeps %d", len(s.items))
	}
}

// The caller owns what a read returns, and may change it.
func TestAnswersSeenAreNotShared(t *testing.T) {
	fresh := func() Item {
		return Item{
			Values: [][]byte{[]byte("a"), []byte("b")}, Fields: []string{"f", "g"}, Context: []byte("c"), Remaining: []time.Duration{1, 2},
		}
	}
	spoil := func(item Item) {
		item.Values[0][0] = 'X'
		item.Values[1], item.Fields[0], item.Context[0], item.Remaining[0] = nil, "X", 'X', 9
	}
	s, at, read := &seen{}, time.Now(), fresh()
	s.keep("ks", "k", read, at)
	spoil(read)
	for range 2 {
		got, ok := s.last(route.New(route.Config{}), "ks", "k", time.Hour)
		if got.Age = 0; !ok || !reflect.DeepEqual(got, fresh()) {
			t.Fatalf("it is %+v", got)
		}
		spoil(got)
	}
}

func TestAnswerThatIsReadStays(t *testing.T) {
	s, at := &seen{}, time.Now()
	for i := range maxSeen + 10 {
		s.keep("ks", fmt.Sprint(i), Item{}, at)
		if _, ok := s.last(route.New(route.Config{}), "ks", "0", time.Hour); !ok {
			t.Fatalf("it is gone after %d others", i)
		}
	}
}
