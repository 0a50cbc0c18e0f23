package kvstate

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/scan"
	"github.com/dialkv/dialkv/store"
)

// A queue is the keys that differ only after their last slash, in the order in which they were created. The engine
// orders keys by name, so finding the key ahead of another takes a scan of the whole queue. A replica therefore keeps
// the order of long queues in memory. That index is derived from the rows, and may be dropped at any time.

const (
	// candidateOverhead is about how many bytes the index needs for a key beside its name.
	candidateOverhead = 64
	// shortQueueBytes is the size up to which a queue is scanned for each request: about 40 waiters.
	shortQueueBytes = 4 << 10
	// maxQueueBytes limits the index of a replica: about 80,000 waiters.
	maxQueueBytes = 8 << 20
	// maxQueueMoves limits the keys that the index moves for one view, because each delete moves the later keys of its
	// queue. Beyond it, loading the queue again is cheaper.
	maxQueueMoves = 1 << 20
)

// Position is the position of a key in its queue.
type Position struct {
	// Known is false if the queue is too long for the index. The other fields are then empty.
	Known   bool
	Created uint64 // the revision that created the key; 0 if the key is absent
	Ahead   string // the key that was created last before it; "" if there is none
}

// Locate returns the latest view, which the caller must close, and the position that a key has in that view.
func (m *Machine) Locate(ctx context.Context, key string) (*View, Position, error) {
	prefix := queuePrefix(key)
	for {
		v, at, loading, err := m.locateIndexed(prefix, key)
		switch {
		case err != nil, at.Known:
			return v, at, err
		case loading != nil:
			v.Close()
			select {
			case <-loading:
				continue
			case <-ctx.Done():
				return nil, at, contract.Expired(ctx, "the queue to be read")
			}
		}
		order, complete, err := v.scanQueue(ctx, prefix, shortQueueBytes)
		if complete {
			return v, order.locate(key), nil
		}
		v.Close()
		if err != nil {
			return nil, at, err
		}
		v, at, err = m.loadQueue(ctx, prefix, key)
		if v != nil || err != nil {
			return v, at, err
		}
	}
}

// locateIndexed returns the latest view, and the position of a key if the index has its queue. While another call
// loads the queue, it returns a channel that is closed afterwards.
func (m *Machine) locateIndexed(prefix, key string) (v *View, at Position, loading <-chan struct{}, err error) {
	m.queues.mu.Lock()
	defer m.queues.mu.Unlock()
	v, err = m.Latest()
	q := m.queues.byPrefix[prefix]
	switch {
	case err != nil, q == nil:
		return v, at, nil, err
	case q.loading != nil:
		return v, at, q.loading, nil
	}
	return v, q.order.position(q.created[key]), nil, nil
}

// loadQueue adds a queue to the index, and returns what Locate does. The view is nil if another call was first.
// The state machine continues during the scan.
func (m *Machine) loadQueue(ctx context.Context, prefix, key string) (*View, Position, error) {
	m.queues.mu.Lock()
	if m.queues.byPrefix[prefix] != nil {
		m.queues.mu.Unlock()
		return nil, Position{}, nil
	}
	v, err := m.Latest()
	if err != nil {
		m.queues.mu.Unlock()
		return nil, Position{}, err
	}
	q := m.queues.beginLoad(prefix)
	m.queues.mu.Unlock()

	order, complete, err := v.scanQueue(ctx, prefix, maxQueueBytes)
	var at Position
	if complete {
		at = order.locate(key)
	}
	m.queues.finishLoad(prefix, q, order, complete)
	if err != nil {
		v.Close()
		return nil, at, err
	}
	return v, at, nil
}

func queuePrefix(key string) string { return store.Command{Key: key}.QueuePrefix() }

// candidate is a key of a queue.
type candidate struct {
	key     string
	created uint64
}

func candidateBytes(key string) int { return len(key) + candidateOverhead }

// candidates holds the keys of a queue, oldest first. The keys of one transaction have the same revision.
type candidates []candidate

// scanQueue reads a queue. complete is false after an error, and if the keys with the prefix exceed maxBytes.
func (v *View) scanQueue(ctx context.Context, prefix string, maxBytes int) (order candidates, complete bool, err error) {
	err = v.Read(ctx, func(r *engine.Reader) (err error) {
		queue := rows{scan.RangeOf(store.Query{Prefix: prefix}), v, keyRecord}
		order, complete, err = collectQueue(queue.readBy(r, false), prefix, maxBytes)
		return err
	})
	return order, complete, err
}

// collectQueue is scanQueue for the rows with the prefix.
func collectQueue(queue scan.Rows, prefix string, maxBytes int) (order candidates, complete bool, err error) {
	size := 0
	var rec logpb.Record
	for name, row := range queue(&err) {
		size += len(name) + candidateOverhead
		if size > maxBytes {
			return nil, false, nil
		}
		if bytes.ContainsRune(name[len(prefix):], '/') {
			continue
		}
		if err := peekRecord(row, &rec); err != nil {
			return nil, false, err
		}
		order = append(order, candidate{string(name), rec.CreateRevision})
	}
	if err != nil {
		return nil, false, err
	}
	slices.SortStableFunc(order, func(a, b candidate) int { return cmp.Compare(a.created, b.created) })
	return order, true, nil
}

// search returns the index of the first key that was created at or after the revision.
func (order candidates) search(created uint64) int {
	i, _ := slices.BinarySearchFunc(order, created, func(c candidate, created uint64) int { return cmp.Compare(c.created, created) })
	return i
}

// position returns the position of a key that was created at the revision, which is 0 for an absent key.
func (order candidates) position(created uint64) Position {
	at := Position{Known: true, Created: created}
	if i := order.search(created); i > 0 {
		at.Ahead = order[i-1].key
	}
	return at
}

// locate is position for a key whose revision is not known. It takes linear time.
func (order candidates) locate(key string) Position {
	for _, c := range order {
		if c.key == key {
			return order.position(c.created)
		}
	}
	return order.position(0)
}

// queueIndex holds the long queues in which a key was located, until they are empty.
//
// Invariant: while mu is free, each loaded queue has exactly the keys of the latest view.
type queueIndex struct {
	mu       sync.Mutex // is also held while a view is published, and never while the disk is read
	byPrefix map[string]*indexedQueue
	bytes    int // of all queues
	moves    int // at most, since follow or finishLoad began
}

// indexedQueue is a queue in the index.
type indexedQueue struct {
	order   candidates
	created map[string]uint64 // by key
	bytes   int

	// loading is closed when the scan of the queue has ended, and is nil afterwards.
	loading chan struct{}
	// missed holds the keys that were created since the scan began, and with the revision 0 those that were deleted.
	missed []candidate
}

// beginLoad adds a queue that collects its changes until finishLoad. The caller holds mu.
func (x *queueIndex) beginLoad(prefix string) *indexedQueue {
	if x.byPrefix == nil {
		x.byPrefix = make(map[string]*indexedQueue)
	}
	q := &indexedQueue{created: make(map[string]uint64), loading: make(chan struct{})}
	x.byPrefix[prefix] = q
	return q
}

// finishLoad fills a queue with the result of its scan, or drops it if that is not complete.
func (x *queueIndex) finishLoad(prefix string, q *indexedQueue, scanned candidates, complete bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	close(q.loading)
	missed := q.missed
	q.loading, q.missed = nil, nil
	switch {
	case x.byPrefix[prefix] != q: // it was dropped during the scan
		return
	case !complete:
		x.drop(prefix)
		return
	}
	x.moves = 0
	for _, c := range slices.Concat(scanned, missed) {
		if !x.change(prefix, q, c) {
			return
		}
	}
	x.trim(prefix)
}

// follow applies the changes between two views. The caller holds mu.
func (x *queueIndex) follow(old, v *View) {
	if len(x.byPrefix) == 0 {
		return
	}
	if v.Generation != old.Generation || v.Epoch != old.Epoch || v.Since != old.Revision || v.imported {
		x.dropAll()
		return
	}
	x.moves = 0
	for _, change := range v.Recent {
		for _, e := range change.Events {
			switch {
			case e.Prefix:
				x.dropOverlapping(e.Key)
			case e.Deleted:
				x.apply(candidate{key: e.Key})
			case e.Replaced == 0:
				x.apply(candidate{e.Key, change.Revision})
			}
		}
	}
}

// apply passes a created or deleted key to its queue, if the index has that.
func (x *queueIndex) apply(c candidate) {
	prefix := queuePrefix(c.key)
	switch q := x.byPrefix[prefix]; {
	case q == nil:
	case q.loading != nil:
		q.missed = append(q.missed, c)
	case x.change(prefix, q, c):
		x.trim(prefix)
	}
}

// change applies a created or deleted key to a loaded queue. It returns false if it has dropped the queue instead.
func (x *queueIndex) change(prefix string, q *indexedQueue, c candidate) bool {
	if c.created == 0 {
		x.moves += len(q.order)
		if x.moves > maxQueueMoves {
			x.drop(prefix)
			return false
		}
	}
	x.bytes += q.apply(c)
	return true
}

// trim drops a queue that is empty. If the index is too large, it drops all queues: those in use are loaded again.
func (x *queueIndex) trim(prefix string) {
	if len(x.byPrefix[prefix].order) == 0 {
		x.drop(prefix)
	}
	if x.bytes > maxQueueBytes {
		x.dropAll()
	}
}

func (x *queueIndex) drop(prefix string) {
	x.bytes -= x.byPrefix[prefix].bytes
	delete(x.byPrefix, prefix)
}

func (x *queueIndex) dropAll() { x.byPrefix, x.bytes = nil, 0 }

// dropOverlapping drops the queues that may have keys with a prefix.
func (x *queueIndex) dropOverlapping(deleted string) {
	for prefix := range x.byPrefix {
		if strings.HasPrefix(prefix, deleted) || strings.HasPrefix(deleted, prefix) {
			x.drop(prefix)
		}
	}
}

// apply appends a key, or removes it if its revision is 0. It returns by how many bytes the queue has grown.
func (q *indexedQueue) apply(c candidate) (grown int) {
	created, present := q.created[c.key]
	switch {
	case c.created != 0:
		q.order = append(q.order, c)
		q.created[c.key] = c.created
		grown = candidateBytes(c.key)
	case present:
		i := q.order.search(created)
		i += slices.Index(q.order[i:], candidate{c.key, created})
		q.order = slices.Delete(q.order, i, i+1)
		delete(q.created, c.key)
		grown = -candidateBytes(c.key)
	}
	q.bytes += grown
	return grown
}
