//go:build !js

package raftlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/dialkv/dialkv/internal/engine"
)

// A bbolt file is opened for writing only after all its pages in use have been checked. bbolt maps
// the file into memory and trusts its content, so a damaged page can end the process, or cause a
// panic in any goroutine. bbolt also checks pages itself when it rebuilds the list of free pages.
// But it does so in a separate goroutine, which continues after the first damaged page and can
// panic there. The layout is that of bbolt's internal/common: pages of a B+ tree, in the byte order
// of the machine.
const (
	boltHeader = 16 // length of a page's header: id 8, flags 2, count 2, overflow 4
	boltItem   = 16 // length of an element in the list behind the header

	boltBranch = 0x01
	boltLeaf   = 0x02

	boltRoot   = boltMeta + 16 // where a meta page has the root of the bucket of buckets
	boltPages  = boltMeta + 40
	boltTxn    = boltMeta + 48
	boltBucket = 16 // length of root and sequence; if root is 0, an inline page follows
)

// boltPage is a page together with its overflow pages.
type boltPage struct {
	b     []byte
	flags uint16
	count int
}

// boltTree reads the pages of a file. It returns an error if a page is used twice.
type boltTree struct {
	file  io.ReaderAt
	size  int64  // of a page, in bytes
	pages uint64 // number of pages in the file
	used  map[uint64]bool

	transaction uint64 // that has committed the tree
}

func badPage(id uint64, format string, args ...any) error {
	return fmt.Errorf("%w: page %d: %s", engine.ErrCorrupt, id, fmt.Sprintf(format, args...))
}

// newestTree returns the tree of the last commit and the number of its root page. Both meta pages
// must be intact.
func newestTree(file io.ReaderAt, length int64) (*boltTree, uint64, error) {
	t := &boltTree{file: file, used: map[uint64]bool{0: true, 1: true}}
	var root uint64
	meta := make([]byte, boltMetaEnd)
	for i := range int64(2) {
		if _, err := file.ReadAt(meta, i*t.size); err != nil {
			return nil, 0, err
		}
		t.size = int64(binary.NativeEndian.Uint32(meta[boltPageSize:]))
		if txn := binary.NativeEndian.Uint64(meta[boltTxn:]); i == 0 || txn > t.transaction {
			t.transaction = txn
			root, t.pages = binary.NativeEndian.Uint64(meta[boltRoot:]), binary.NativeEndian.Uint64(meta[boltPages:])
		}
	}
	if t.pages > uint64(length/t.size) {
		return nil, 0, fmt.Errorf("%w: the file has %d bytes, its header counts %d pages of %d", engine.ErrCorrupt, length, t.pages, t.size)
	}
	return t, root, nil
}

// page reads a page with its overflow pages. It returns an error if one of them was read before.
func (t *boltTree) page(id uint64) (boltPage, error) {
	if id >= t.pages {
		return boltPage{}, badPage(id, "there are %d", t.pages)
	}
	head := make([]byte, boltHeader)
	if _, err := t.file.ReadAt(head, int64(id)*t.size); err != nil {
		return boltPage{}, err
	}
	more := uint64(binary.NativeEndian.Uint32(head[12:]))
	if more >= t.pages-id {
		return boltPage{}, badPage(id, "it overflows into %d others, there are %d", more, t.pages)
	}
	for i := id; i <= id+more; i++ {
		if t.used[i] {
			return boltPage{}, badPage(id, "page %d is used twice", i)
		}
		t.used[i] = true
	}
	b := make([]byte, int64(more+1)*t.size)
	if _, err := t.file.ReadAt(b, int64(id)*t.size); err != nil {
		return boltPage{}, err
	}
	if named := binary.NativeEndian.Uint64(b); named != id {
		return boltPage{}, badPage(id, "it says that it is page %d", named)
	}
	return pageOf(id, b)
}

func pageOf(id uint64, b []byte) (boltPage, error) {
	if len(b) < boltHeader {
		return boltPage{}, badPage(id, "it has %d bytes", len(b))
	}
	p := boltPage{b: b, flags: binary.NativeEndian.Uint16(b[8:]), count: int(binary.NativeEndian.Uint16(b[10:]))}
	if p.flags != boltBranch && p.flags != boltLeaf {
		return p, badPage(id, "it is of kind %#x", p.flags)
	}
	if boltHeader+p.count*boltItem > len(b) || p.flags == boltBranch && p.count == 0 {
		return p, badPage(id, "it has %d items", p.count)
	}
	return p, nil
}

// boltEntry is an item of a page. In a branch page it has a key and the page below it, in a leaf
// page a key and its value. next is the offset in the page at which the bytes of the next item must
// begin. There are no gaps between the items, nor between the list of items and the first one, so a
// damaged count is detected.
type boltEntry struct {
	key, value []byte
	below      uint64
	bucket     bool
	next       uint64
}

func (p boltPage) item(i int, at uint64) (e boltEntry, ok bool) {
	head := uint64(boltHeader + i*boltItem)
	word := func(n uint64) uint64 { return uint64(binary.NativeEndian.Uint32(p.b[head+4*n:])) }
	var offset, key, value uint64
	if p.flags == boltBranch {
		offset, key, e.below = word(0), word(1), binary.NativeEndian.Uint64(p.b[head+8:])
	} else {
		offset, key, value = word(1), word(2), word(3)
		e.bucket, ok = word(0) == 1, word(0) <= 1
	}
	e.next = at + key + value
	if p.flags == boltLeaf && !ok || head+offset != at || e.next > uint64(len(p.b)) {
		return e, false
	}
	e.key, e.value = p.b[at:at+key], p.b[at+key:e.next]
	return e, true
}

// items returns all items of a page, in the order of their keys.
func (p boltPage) items(id uint64) ([]boltEntry, error) {
	items := make([]boltEntry, p.count)
	at := uint64(boltHeader + p.count*boltItem)
	for i := range items {
		var ok bool
		if items[i], ok = p.item(i, at); !ok {
			return nil, badPage(id, "item %d does not lie where it should", i)
		}
		if i > 0 && bytes.Compare(items[i-1].key, items[i].key) >= 0 {
			return nil, badPage(id, "item %d is out of order", i)
		}
		at = items[i].next
	}
	return items, nil
}

// visitor is called for every item of a tree, in the order of the keys.
type visitor func(key, value []byte, bucket bool) error

// walk visits the subtree under a page. Its keys must not be below from and, unless to is nil, must
// be below to.
func (t *boltTree) walk(id uint64, from, to []byte, visit visitor) error {
	p, err := t.page(id)
	if err != nil {
		return err
	}
	return t.walkPage(id, p, from, to, visit)
}

func (t *boltTree) walkPage(id uint64, p boltPage, from, to []byte, visit visitor) error {
	items, err := p.items(id)
	if err != nil {
		return err
	}
	if n := len(items); n > 0 && (bytes.Compare(from, items[0].key) > 0 || to != nil && bytes.Compare(items[n-1].key, to) >= 0) {
		return badPage(id, "its keys are not those that belong there")
	}
	for i, e := range items {
		if p.flags == boltLeaf {
			err = visit(e.key, e.value, e.bucket)
		} else {
			end := to
			if i+1 < len(items) {
				end = items[i+1].key
			}
			err = t.walk(e.below, e.key, end, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkPages reads every page in use. It returns an error if the file holds anything that Raft's
// log store does not write.
func checkPages(file io.ReaderAt, length int64) error {
	t, root, err := newestTree(file, length)
	if err != nil {
		return err
	}
	return t.walk(root, nil, nil, func(name, value []byte, bucket bool) error {
		if !bucket || len(value) < boltBucket || string(name) != "logs" && string(name) != "conf" {
			return fmt.Errorf("%w: the file has a %q that is no bucket of a log", engine.ErrCorrupt, name)
		}
		return t.bucket(string(name), value)
	})
}

// bucket checks one of the two buckets. The value of a large bucket names its root page. The value
// of a small one contains its only page.
func (t *boltTree) bucket(name string, value []byte) error {
	visit := func(key, _ []byte, bucket bool) error {
		if !bucket && (name == "logs" && len(key) == 8 || name == "conf" && slices.Contains(boltKeys, string(key))) {
			return nil
		}
		return fmt.Errorf("%w: bucket %q has the key %q", engine.ErrCorrupt, name, key)
	}
	root := binary.NativeEndian.Uint64(value)
	if root != 0 {
		return t.walk(root, nil, nil, visit)
	}
	p, err := pageOf(root, value[boltBucket:])
	if err == nil && p.flags != boltLeaf {
		err = badPage(root, "a small bucket is of kind %#x", p.flags)
	}
	if err != nil {
		return err
	}
	return t.walkPage(root, p, nil, nil, visit)
}

// boltKeys are all keys that Raft stores beside the log entries. If the name of a key were damaged
// and nobody noticed, a vote would look as if it had never been given.
var boltKeys = []string{"CurrentTerm", "LastVoteCand", "LastVoteTerm"}
