package token

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Scope is the set of keys that a context covers: one key, or those of a scan.
type Scope struct {
	scan            bool
	key, to, prefix string // of a scan as in its query
}

// OfKey returns the scope of a read or a write of one key.
func OfKey(key string) Scope { return Scope{key: key} }

// OfPage returns the scope of a page and the pages before it.
func OfPage(q store.Query, page store.Page) Scope {
	if !q.Scan() {
		return OfKey(q.Key)
	}
	s := Scope{scan: true, key: q.Key, to: q.To, prefix: q.Prefix}
	if n := len(page.Items); n > 0 && (page.Next != "" || q.LastPage && n == q.Limit) {
		last := page.Items[n-1].Key
		if q.Reverse {
			s.key = last
		} else {
			s.to = last + "\x00"
		}
	}
	return s
}

// Holds reports whether the scope includes the key.
func (s Scope) Holds(key string) bool {
	if !s.scan {
		return key == s.key
	}
	return strings.HasPrefix(key, s.prefix) && key >= s.key && (s.to == "" || key < s.to)
}

func (s Scope) String() string {
	if !s.scan {
		return fmt.Sprintf("key %.100q", s.key)
	}
	return fmt.Sprintf("the scan from %.100q to %.100q of prefix %.100q", s.key, s.to, s.prefix)
}

func (s Scope) append(b []byte) []byte {
	if !s.scan {
		return appendText(append(b, 0), s.key)
	}
	return appendText(appendText(appendText(append(b, 1), s.key), s.to), s.prefix)
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func (r *reader) text() string { return string(r.take(r.count(store.MaxKey+1, "bytes in a key"))) }

func (r *reader) scope() (s Scope) {
	kind := r.uvarint()
	r.check(kind <= 1, "it belongs to neither a key nor a scan")
	if s.scan = kind == 1; !s.scan {
		return OfKey(r.text())
	}
	s.key, s.to, s.prefix = r.text(), r.text(), r.text()
	return s
}

// SealContext encodes a write context with its cluster, epoch, group and keys. The nil entry, which
// means that nothing was read, stays nil.
func SealContext(cluster string, epoch uint64, group store.GroupID, of Scope, entry store.Entry) ([]byte, error) {
	if entry == nil {
		return nil, nil
	}
	b, err := header(contextForm, cluster, epoch)
	if err != nil {
		return nil, err
	}
	return seal(append(of.append(appendGroup(b, group)), entry...)), nil
}

// OpenContext decodes a context from SealContext for a write to the key. A context of other keys is
// Invalid, because the write would supersede what its writer has not read. Empty input returns the
// nil entry.
func OpenContext(cluster string, epoch uint64, group store.GroupID, key string, b []byte) (store.Entry, error) {
	if len(b) == 0 {
		return nil, nil
	}
	var ofCluster string
	var ofEpoch uint64
	r := unseal(b, contextForm, &ofCluster, &ofEpoch)
	of := r.group()
	read := r.scope()
	if r.err != nil {
		return nil, r.invalid("context")
	}
	if err := check("context", ofCluster, ofEpoch, cluster, epoch); err != nil {
		return nil, err
	}
	const try = "the context that a read of this key gave"
	switch {
	case of != group:
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the context belongs to group %s, but the key is in group %s", of, group), Try: try}
	case !read.Holds(key):
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("the context belongs to %s, but the write is to %.100q", read, key), Try: try}
	}
	entry := append(store.Entry{}, r.b...)
	if _, err := DecodeEntry(entry); err != nil {
		return nil, err
	}
	return entry, nil
}

// GroupOfContext returns the group of a context from SealContext, or the zero GroupID if it is not valid.
func GroupOfContext(b []byte) store.GroupID {
	r := unseal(b, contextForm, new(string), new(uint64))
	if group := r.group(); r.err == nil {
		return group
	}
	return store.GroupID{}
}
