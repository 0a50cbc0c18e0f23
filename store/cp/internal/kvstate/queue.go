package kvstate

import (
	"bytes"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/protocol/scan"
	"github.com/dialkv/dialkv/store"
)

// Ahead returns the key of a queue that was created last before key, or "" if there is none. The queue is the
// keys that have the prefix and no further slash. known is false if the view lacks key as it was created at
// the revision, or has more than store.MaxPage keys with the prefix.
func (v *View) Ahead(prefix, key string, created uint64) (ahead string, known bool, err error) {
	queue := rows{scan.RangeOf(store.Query{Prefix: prefix}), v, keyRecord}
	queue.From = max(queue.From, v.heads.start(v, prefix))
	n, youngest := 0, uint64(0)
	for name, row := range queue.all(&err) {
		if n++; n == 1 {
			v.heads.raise(v, prefix, string(name))
		}
		if n > store.MaxPage {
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

const (
	maxHeads      = 1024 // queues whose head is cached
	maxHeadPrefix = 256  // bytes of the prefix of such a queue
)

// queueHeads caches where the keys of recently used queues begin. Each holder of a lock leaves a deleted key,
// which the engine steps over in every scan until it compacts. Without the cache a lock would get slower with
// each use.
//
// The cache belongs to one replica, and changes no result. It is safe for concurrent use.
type queueHeads struct {
	mu         sync.Mutex
	generation uint64 // of the latest view
	revision   uint64 // of the latest view
	byPrefix   map[string]*queueHead
}

// queueHead states that no view from the revision since on has a key with the prefix that sorts before key.
type queueHead struct {
	key     string
	since   uint64
	created uint64 // no later revision has created a key with the prefix
}

// advance lowers the heads to the keys that a new view has created. It must be called before the view is read.
func (h *queueHeads) advance(v *View) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if v.Generation != h.generation || v.Since != h.revision { // Recent is not the whole difference
		h.byPrefix = nil
	}
	h.generation, h.revision = v.Generation, v.Revision
	if len(h.byPrefix) == 0 {
		return
	}
	for _, c := range v.Recent {
		for _, e := range c.Events {
			if e.Version == 1 {
				h.lower(e.Key, c.Revision)
			}
		}
	}
}

// lower notes a new key in the heads of all its prefixes. The caller holds mu.
func (h *queueHeads) lower(key string, revision uint64) {
	for end := strings.LastIndexByte(key, '/'); end >= 0; end = strings.LastIndexByte(key[:end], '/') {
		head := h.byPrefix[key[:end+1]]
		if head == nil {
			continue
		}
		head.created = revision
		if key < head.key {
			head.key = strings.Clone(key) // it may refer to a log entry
		}
	}
}

// raise notes that first is the first key with the prefix in v. The prefix ends with a slash.
func (h *queueHeads) raise(v *View, prefix, first string) {
	if h == nil || len(prefix) > maxHeadPrefix {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if v.Generation != h.generation {
		return
	}
	head := h.byPrefix[prefix]
	if head == nil {
		if h.byPrefix == nil || len(h.byPrefix) == maxHeads {
			h.byPrefix = make(map[string]*queueHead)
		}
		head = &queueHead{created: h.revision}
		h.byPrefix[strings.Clone(prefix)] = head
	}
	if v.Revision >= max(head.created, head.since) {
		head.key, head.since = first, v.Revision
	}
}

// start returns a key at which a scan of the prefix in v may begin, or "".
func (h *queueHeads) start(v *View, prefix string) string {
	if h == nil {
		return ""
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	head := h.byPrefix[prefix]
	if head == nil || v.Generation != h.generation || v.Revision < head.since {
		return ""
	}
	return head.key
}
