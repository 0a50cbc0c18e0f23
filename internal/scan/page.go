package scan

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

const (
	// MaxBytes is the size in bytes at which a page ends early, with Next set. A page has at least
	// one item, whatever its size.
	MaxBytes = 1 << 20
	// maxRead is the size in bytes of the rows after which a page without values ends early.
	maxRead = 16 << 20
	// maxChunk is the size in bytes of the largest allocation that several keys or values share.
	maxChunk = 8 << 10
)

// Page calls add with each row until the page is full. next is the key for the next page's token, or
// "" if there is no next page. add may keep the key, but not the row.
func Page(q store.Query, rows Rows, add func(c *Collector, key string, row []byte) error) (page store.Page, next string, err error) {
	c := &Collector{limit: q.Limit}
	size, read, last, most := 0, 0, "", int(min(cmp.Or(q.PageBytes, MaxBytes), MaxBytes))
	for name, row := range rows(&err) {
		key := c.copyKey(name)
		size += len(key)
		if !q.KeysOnly || q.Siblings { // siblings come with their values
			size += len(row)
		}
		read += len(row)
		if n := len(c.items) + len(c.leases); n == q.Limit || (n > 0 && (size > most || read > maxRead)) {
			if next = last; !q.Reverse {
				next = key
			}
			break
		}
		last = key
		if err := add(c, key, row); err != nil {
			return store.Page{}, "", err
		}
		if q.LastPage && len(c.items)+len(c.leases) == q.Limit {
			break
		}
	}
	return store.Page{Items: c.items, Leases: c.leases}, next, err
}

// Collector builds a page. Neighboring items share allocations, which would otherwise cost more than
// reading the rows. No two items share a byte, so each can be changed by itself.
type Collector struct {
	limit  int
	items  []store.Item
	leases []store.Lease

	// The chunks that are being filled.
	keys   strings.Builder
	values []byte
	lists  [][]byte
}

// AddItem adds an item to the page.
func (c *Collector) AddItem(item store.Item) {
	if n := len(c.items); n == cap(c.items) { // few steps, but most ranges are far below the limit
		c.items = slices.Grow(c.items, min(c.limit, max(8, 16*n))-n)
	}
	c.items = append(c.items, item)
}

// AddLease adds a lease to the page.
func (c *Collector) AddLease(l store.Lease) { c.leases = append(c.leases, l) }

// Values returns a list with a copy of value, for an item.
func (c *Collector) Values(value []byte) [][]byte {
	if len(c.lists) == cap(c.lists) {
		c.lists = make([][]byte, 0, min(2*cap(c.lists)+1, 64))
	}
	c.lists = append(c.lists, c.copyValue(value))
	return slices.Clip(c.lists[len(c.lists)-1:])
}

func (c *Collector) copyValue(value []byte) []byte {
	switch {
	case len(value) == 0:
		return nil
	case len(value) > maxChunk/8: // it could leave much of a chunk unused
		return bytes.Clone(value)
	case len(value) > cap(c.values)-len(c.values):
		c.values = make([]byte, 0, nextChunk(cap(c.values), len(value)))
	}
	c.values = append(c.values, value...)
	return slices.Clip(c.values[len(c.values)-len(value):])
}

func (c *Collector) copyKey(key []byte) string {
	if size := c.keys.Cap(); len(key) > size-c.keys.Len() {
		c.keys.Reset()
		c.keys.Grow(nextChunk(size, len(key)))
	}
	c.keys.Write(key)
	return c.keys.String()[c.keys.Len()-len(key):]
}

// nextChunk returns the size of the chunk that follows one of the size last, and has room for need bytes.
func nextChunk(last, need int) int { return max(need, min(4*last, maxChunk)) }
