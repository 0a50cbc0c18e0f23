package scan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// numbered returns n rows with values of a size, in the order of their keys.
func numbered(n, size int) Rows {
	return func(*error) iter.Seq2[[]byte, []byte] {
		return func(yield func(key, value []byte) bool) {
			for i := range n {
				if !yield(fmt.Appendf(nil, "k%06d", i), make([]byte, size)) {
					return
				}
			}
		}
	}
}

func TestPrefixEnd(t *testing.T) {
	for prefix, want := range map[string]string{"": "", "a": "b", "a\xff": "b", "\xff\xff": "", "p/": "p0", "é": "ê"} {
		if got := prefixEnd(prefix); got != want {
			t.Errorf("%q: %q, want %q", prefix, got, want)
		}
	}
}

func TestRest(t *testing.T) {
	for _, c := range []struct {
		query    store.Query
		key      string
		from, to string
	}{
		{query: store.Query{Prefix: "p/"}, key: "p/5", from: "p/5", to: "p0"},
		{query: store.Query{Prefix: "p/"}, key: "a", from: "p/", to: "p0"}, // forged: before the range
		{query: store.Query{Prefix: "p/", Reverse: true}, key: "p/5", from: "p/", to: "p/5"},
		{query: store.Query{Prefix: "p/", Reverse: true}, key: "z", from: "p/", to: "p0"}, // forged: behind the range
		{query: store.Query{Key: "c", To: "x"}, key: "d", from: "d", to: "x"},
		{query: store.Query{Reverse: true}, key: "d", from: "", to: "d"},
	} {
		if got := RangeOf(c.query).Rest(c.key); got.From != c.from || got.To != c.to {
			t.Errorf("%+v from %q: %+v, want %q to %q", c.query, c.key, got, c.from, c.to)
		}
	}
}

func TestCount(t *testing.T) {
	const keys = 3 * Stride
	if n, _, err := Count(t.Context(), 0, numbered(keys, 0), nil); n != keys || err != nil {
		t.Errorf("%d, %v, want %d", n, err, keys)
	}
	odd := func(key string, _ []byte) (bool, error) { return strings.ContainsAny(key[len(key)-1:], "13579"), nil }
	if n, _, err := Count(t.Context(), 0, numbered(keys, 0), odd); n != keys/2 || err != nil {
		t.Errorf("%d odd keys, %v, want %d", n, err, keys/2)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	if n, _, err := Count(ended, 0, numbered(keys, 0), nil); n > Stride || !errors.Is(err, store.Unavailable) || !errors.Is(err, store.CountUnfinished) {
		t.Errorf("the count went on to %d after its context had ended: %v", n, err)
	}
}

func TestCountEndsAfterItsStepOrItsTime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		slow := func(string, []byte) (bool, error) { time.Sleep(stepTime / 20); return true, nil }
		for what, c := range map[string]struct {
			step   uint32
			exists func(string, []byte) (bool, error)
			n      uint64
			next   string
		}{
			"at the last key":           {100, nil, 100, ""},
			"at the step":               {99, nil, 99, "k000099"},
			"at its time":               {100, slow, 2 * clockStride, "k000032"},
			"without a step: not early": {0, slow, 100, ""},
		} {
			if n, next, err := Count(t.Context(), c.step, numbered(100, 0), c.exists); n != c.n || next != c.next || err != nil {
				t.Errorf("%s: %d keys, next %q, %v; want %d and %q", what, n, next, err, c.n, c.next)
			}
		}
	})
}

func TestPageEnds(t *testing.T) {
	add := func(page *Collector, key string, value []byte) error {
		page.AddItem(store.Item{Key: key, Values: page.Values(value)})
		return nil
	}
	for what, c := range map[string]struct {
		query store.Query
		rows  Rows
		items int
		next  string
	}{
		"at the last key":              {store.Query{Limit: 10}, numbered(10, 1), 10, ""},
		"at the limit":                 {store.Query{Limit: 4}, numbered(10, 1), 4, "k000004"},
		"at its size":                  {store.Query{Limit: 10}, numbered(10, MaxBytes/3), 2, "k000002"},
		"after one item of any size":   {store.Query{Limit: 10}, numbered(2, 2*MaxBytes), 1, "k000001"},
		"keys only: not at their size": {store.Query{Limit: 10, KeysOnly: true}, numbered(10, MaxBytes), 10, ""},
		"descending: with its last":    {store.Query{Limit: 4, Reverse: true}, numbered(10, 1), 4, "k000003"},
	} {
		page, next, err := Page(c.query, c.rows, add)
		if err != nil || len(page.Items) != c.items || next != c.next {
			t.Errorf("%s: %d items, next %q, %v; want %d and %q", what, len(page.Items), next, err, c.items, c.next)
		}
	}
}

func TestItemsOfAPageShareNoBytes(t *testing.T) {
	keyOf := func(n int) string { return fmt.Sprintf("%0*d", 4+n%50, n) }
	valueOf := func(n int) []byte { return bytes.Repeat([]byte{byte(n)}, n*3%(maxChunk/4)) }
	rows := func(*error) iter.Seq2[[]byte, []byte] {
		return func(yield func(key, value []byte) bool) {
			var key, value []byte // reused, as by the engine
			for n := range store.MaxPage {
				key, value = append(key[:0], keyOf(n)...), append(value[:0], valueOf(n)...)
				if !yield(key, value) {
					return
				}
			}
		}
	}
	page, _, err := Page(store.Query{Limit: store.MaxPage}, rows, func(c *Collector, key string, row []byte) error {
		c.AddItem(store.Item{Key: key, Values: c.Values(row)})
		return nil
	})
	if err != nil || len(page.Items) != store.MaxPage {
		t.Fatalf("%d items, %v", len(page.Items), err)
	}
	for _, item := range page.Items {
		_ = append(item.Values[0], "overwrites"...)
		_ = append(item.Values, []byte("overwrites"))
	}
	for n, item := range page.Items {
		if item.Key != keyOf(n) || len(item.Values) != 1 || !bytes.Equal(item.Values[0], valueOf(n)) {
			t.Fatalf("item %d has the key %q and the values %.20q", n, item.Key, item.Values)
		}
	}
}

func TestPageWithoutValuesEndsAfterManyBytesOfRows(t *testing.T) {
	const fit = maxRead / store.MaxValue
	for _, keys := range []int{fit, fit + 1} {
		page, next, err := Page(store.Query{Limit: store.MaxPage, KeysOnly: true}, numbered(keys, store.MaxValue), func(c *Collector, key string, _ []byte) error {
			c.AddItem(store.Item{Key: key})
			return nil
		})
		if len(page.Items) != fit || (next != "") != (keys > fit) || err != nil {
			t.Errorf("of %d keys, the page has %d and ends at %q: %v", keys, len(page.Items), next, err)
		}
	}
}
