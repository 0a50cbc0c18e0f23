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
	keys, prefixes map[string][]T
	positions      map[entry[T]]int // in the list of the range
	lengths        []int            // of the prefixes, in ascending order
	perLength      map[int]int      // how many prefixes have each length
}

// entry is a value of a range.
type entry[T comparable] struct {
	keys  Range
	value T
}

// lists returns the map to which r belongs.
func (x *Index[T]) lists(r Range) map[string][]T {
	if r.Prefix {
		return x.prefixes
	}
	return x.keys
}

// Add adds a value to a range, and reports whether the range is new.
func (x *Index[T]) Add(r Range, v T) (added bool) {
	if x.positions == nil {
		x.keys, x.prefixes = make(map[string][]T), make(map[string][]T)
		x.positions, x.perLength = make(map[entry[T]]int), make(map[int]int)
	}
	if _, exists := x.positions[entry[T]{r, v}]; exists {
		return false
	}
	list := x.lists(r)[r.Text]
	x.positions[entry[T]{r, v}] = len(list)
	x.lists(r)[r.Text] = append(list, v)
	if r.Prefix && len(list) == 0 {
		x.countPrefix(len(r.Text), 1)
	}
	return len(list) == 0
}

// Remove removes a value from a range, and reports whether that has removed the range.
func (x *Index[T]) Remove(r Range, v T) (removed bool) {
	i, exists := x.positions[entry[T]{r, v}]
	if !exists {
		return false
	}
	list := x.lists(r)[r.Text]
	last := len(list) - 1
	list[i] = list[last]
	x.positions[entry[T]{r, list[i]}] = i
	delete(x.positions, entry[T]{r, v})
	if last > 0 {
		x.lists(r)[r.Text] = slices.Delete(list, last, last+1)
		return false
	}
	delete(x.lists(r), r.Text)
	if r.Prefix {
		x.countPrefix(len(r.Text), -1)
	}
	return true
}

func (x *Index[T]) countPrefix(length, change int) {
	x.perLength[length] += change
	switch i, listed := slices.BinarySearch(x.lengths, length); {
	case !listed:
		x.lengths = slices.Insert(x.lengths, i, length)
	case x.perLength[length] == 0:
		x.lengths = slices.Delete(x.lengths, i, i+1)
		delete(x.perLength, length)
	}
}

// Ranges yields each range once.
func (x *Index[T]) Ranges() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for key := range x.keys {
			if !yield(Range{Text: key}) {
				return
			}
		}
		for prefix := range x.prefixes {
			if !yield(Range{Text: prefix, Prefix: true}) {
				return
			}
		}
	}
}

// Match yields the values of the ranges that contain the key, once for each such range. The index must not
// change meanwhile.
func (x *Index[T]) Match(key string) iter.Seq[T] {
	return func(yield func(T) bool) {
		if !yieldAll(x.keys[key], yield) {
			return
		}
		for _, n := range x.lengths {
			if n > len(key) || !yieldAll(x.prefixes[key[:n]], yield) {
				return
			}
		}
	}
}

func yieldAll[T any](list []T, yield func(T) bool) bool {
	for _, v := range list {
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
