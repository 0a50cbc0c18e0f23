// Package scan has what scans of cp and ap keyspaces share: the range of a query, and how its rows
// are counted and collected in pages.
package scan

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

const (
	// Stride is the number of rows that are counted between two checks of the context.
	Stride = 1024
	// stepTime is the time after which a page of a count ends. Rows with large values, or on a slow
	// disk, take so long that their number is no sufficient limit.
	stepTime = 100 * time.Millisecond
	// clockStride is the number of rows that are counted between two checks of stepTime.
	clockStride = 16
	// CountStep is the number of keys in a page of a client's count.
	CountStep = 100_000
)

// Range is the keys from From up to, not including, To. An empty To means no upper limit.
type Range struct {
	From, To string
	Reverse  bool // in descending order
}

// RangeOf returns the keys that q asks for: those that begin with Prefix, from Key up to To. A count
// has no order, and is always ascending.
func RangeOf(q store.Query) Range {
	r := Range{From: max(q.Key, q.Prefix), To: q.To, Reverse: q.Reverse && !q.Count}
	if end := prefixEnd(q.Prefix); end != "" && (r.To == "" || end < r.To) {
		r.To = end
	}
	return r
}

// prefixEnd returns the first string after all strings that begin with prefix, or "" if there is
// none.
func prefixEnd(prefix string) string {
	b := []byte(prefix)
	for i := len(b) - 1; i >= 0; i-- {
		if b[i]++; b[i] != 0 {
			return string(b[:i+1])
		}
	}
	return ""
}

// Rest returns what is left of the range for a later page, whose token contains key. A forged key
// cannot extend the range.
func (r Range) Rest(key string) Range {
	switch {
	case !r.Reverse:
		r.From = max(r.From, key)
	case r.To == "" || key < r.To:
		r.To = key
	}
	return r
}

// Rows yields the keys and values of a range, which are valid until the next step. An error ends
// the sequence and is stored in *failed.
type Rows func(failed *error) iter.Seq2[[]byte, []byte]

// Count counts the rows for which exists returns true; a nil exists counts all. The rows must be in
// ascending order. If step is not 0, it stops after so many rows or after stepTime, and returns the key
// for the next page's token. It returns an error if ctx ends.
func Count(ctx context.Context, step uint32, rows Rows, exists func(key string, value []byte) (bool, error)) (n uint64, next string, err error) {
	began, read := time.Now(), uint64(0)
	for key, value := range rows(&err) {
		if step > 0 && read > 0 && (read == uint64(step) || read%clockStride == 0 && time.Since(began) >= stepTime) {
			return n, string(key), nil
		}
		if read++; read%Stride == 0 && ctx.Err() != nil {
			e := contract.Expired(ctx, fmt.Sprintf("the count, which had come to %d", n))
			e.Reason = store.CountUnfinished
			return n, "", e
		}
		if exists != nil {
			if there, err := exists(string(key), value); err != nil {
				return n, "", err
			} else if !there {
				continue
			}
		}
		n++
	}
	return n, "", err
}

// Keys returns the rows from lo up to hi without values, for a count. keys is the method of an engine's
// view. The first skip bytes of each key are removed.
func Keys(keys func(lo, hi []byte, failed *error) iter.Seq2[[]byte, int], lo, hi []byte, skip int) Rows {
	return func(failed *error) iter.Seq2[[]byte, []byte] {
		return func(yield func(key, value []byte) bool) {
			for key := range keys(lo, hi, failed) {
				if !yield(key[skip:], nil) {
					return
				}
			}
		}
	}
}
