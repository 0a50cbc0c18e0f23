// Package scan has what scans of cp and ap keyspaces share: the range of a query, and how its rows
// are counted and collected in pages.
package scan

import (
	"context"
	"fmt"
	"iter"

	"github.com/dialkv/dialkv/store"
)

const (
	// maxPage is the size in bytes at which a page ends early, with Next set. A page has at least
	// one item, whatever its size.
	maxPage = 1 << 20
	// Stride is the number of rows that are counted between two checks of the context.
	Stride = 1024
)

// Range is the keys from From up to, not including, To. An empty To means no upper limit.
type Range struct {
	From, To string
	Reverse  bool // in descending order
}

// RangeOf returns the keys that q asks for: those that begin with Prefix, from Key up to To.
func RangeOf(q store.Query) Range {
	r := Range{From: max(q.Key, q.Prefix), To: q.To, Reverse: q.Reverse}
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

// Count returns the number of rows for which exists returns true; a nil exists counts all. It
// returns an error if ctx ends.
func Count(ctx context.Context, rows Rows, exists func(key string, value []byte) (bool, error)) (n uint64, err error) {
	read := 0
	for key, value := range rows(&err) {
		if read++; read%Stride == 0 && ctx.Err() != nil {
			return n, store.Expired(ctx, fmt.Sprintf("the count, which had come to %d", n))
		}
		if exists != nil {
			if there, err := exists(string(key), value); err != nil {
				return n, err
			} else if !there {
				continue
			}
		}
		n++
	}
	return n, err
}

// Page collects rows with add until the page is full. next is the key for the next page's token, or
// "" if there is no next page.
func Page(q store.Query, rows Rows, add func(page *store.Page, key string, value []byte) error) (page store.Page, next string, err error) {
	size, last := 0, ""
	for row, value := range rows(&err) {
		key := string(row)
		if size += len(key); !q.KeysOnly {
			size += len(value)
		}
		if n := len(page.Items) + len(page.Leases); n == q.Limit || n > 0 && size > maxPage {
			if next = last; !q.Reverse {
				next = key
			}
			break
		}
		last = key
		if err := add(&page, key, value); err != nil {
			return store.Page{}, "", err
		}
	}
	return page, next, err
}
