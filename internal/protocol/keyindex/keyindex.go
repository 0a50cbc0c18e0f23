// Package keyindex finds the watches of a key among many. Nodes and clients both use it.
package keyindex

import (
	"iter"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Range is one key, or all keys with a prefix.
type Range struct {
	Text   string
	Prefix bool
}

// RangeOf returns the range of a watch.
func RangeOf(q store.WatchQuery) Range {
	if q.Key != "" {
		return Range{Text: q.Key}
	}
	return Range{Text: q.Prefix, Prefix: true}
}

// Matches reports whether the key is in r.
func (r Range) Matches(key string) bool {
	return key == r.Text || r.Prefix && strings.HasPrefix(key, r.Text)
}

// Overlaps reports whether a key with the prefix may be in r.
func (r Range) Overlaps(prefix string) bool {
	return r.Matches(prefix) || strings.HasPrefix(r.Text, prefix)
}

// Index maps ranges to sets of values. A search looks up the key, and its prefix of each length that a range
// has. The zero value is empty. It is not safe for concurrent use.
type Index[T comparable] struct {
	values   map[Range]map[T]struct{}
	lengths  []int       // of the prefixes, in ascending order
	prefixes map[int]int // how many have each length
}

// Add adds a value to a range, and reports whether the range is new.
func (x *Index[T]) Add(r Range, v T) (added bool) {
	if set := x.values[r]; set != nil {
		set[v] = struct{}{}
		return false
	}
	if x.values == nil {
		x.values, x.prefixes = make(map[Range]map[T]struct{}), make(map[int]int)
	}
	x.values[r] = map[T]struct{}{v: {}}
	if r.Prefix {
		x.countPrefix(len(r.Text), 1)
	}
	return true
}

// Remove removes a value from a range, and reports whether that has removed the range.
func (x *Index[T]) Remove(r Range, v T) (removed bool) {
	set := x.values[r]
	delete(set, v)
	if set == nil || len(set) > 0 {
		return false
	}
	delete(x.values, r)
	if r.Prefix {
		x.countPrefix(len(r.Text), -1)
	}
	return true
}

func (x *Index[T]) countPrefix(length, change int) {
	x.prefixes[length] += change
	switch i, listed := slices.BinarySearch(x.lengths, length); {
	case !listed:
		x.lengths = slices.Insert(x.lengths, i, length)
	case x.prefixes[length] == 0:
		x.lengths = slices.Delete(x.lengths, i, i+1)
		delete(x.prefixes, length)
	}
}

// Ranges yields each range once.
func (x *Index[T]) Ranges() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for r := range x.values {
			if !yield(r) {
				return
			}
		}
	}
}

// Match yields the values of the ranges that contain the key, once for each such range. The index must not
// change meanwhile.
func (x *Index[T]) Match(key string) iter.Seq[T] {
	return func(yield func(T) bool) {
		if !yieldAll(x.values[Range{Text: key}], yield) {
			return
		}
		for _, n := range x.lengths {
			if n > len(key) || !yieldAll(x.values[Range{Text: key[:n], Prefix: true}], yield) {
				return
			}
		}
	}
}

func yieldAll[T comparable](set map[T]struct{}, yield func(T) bool) bool {
	for v := range set {
		if !yield(v) {
			return false
		}
	}
	return true
}

// Matches reports whether a range contains the key.
func (x *Index[T]) Matches(key string) bool {
	for range x.Match(key) {
		return true
	}
	return false
}

// eventOverhead is about what an event costs beside its key and its values.
const eventOverhead = 128

// Size returns about how many bytes the events need, in memory or in a message.
func Size(events []store.Event) (n int) {
	for i := range events {
		e := &events[i]
		n += eventOverhead + len(e.Key)
		if len(e.Values) == 0 {
			n += len(e.Value)
		}
		for _, v := range e.Values {
			n += len(v)
		}
		for _, f := range e.Fields {
			n += len(f)
		}
	}
	return n
}
