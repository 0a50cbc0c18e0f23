package kvstate

import (
	"bytes"

	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// Ahead returns the key of a queue that was created last before key, or "" if there is none. The queue is the
// keys that have the prefix and no further slash. known is false if the view lacks key as it was created at
// the revision, or has more than store.MaxPage keys with the prefix.
func (v *View) Ahead(prefix, key string, created uint64) (ahead string, known bool, err error) {
	queue := rows{scan.RangeOf(store.Query{Prefix: prefix}), v, keyRecord}
	n, youngest := 0, uint64(0)
	for name, row := range queue.all(&err) {
		if n++; n > store.MaxPage {
			return "", false, nil
		}
		m, err := decodeMeta(row)
		if err != nil {
			return "", false, err
		}
		known = known || m.created == created && string(name) == key
		if youngest < m.created && m.created < created && !bytes.ContainsRune(name[len(prefix):], '/') {
			ahead, youngest = string(name), m.created
		}
	}
	if !known || err != nil {
		return "", false, err
	}
	return ahead, true, nil
}
