package engine

import (
	"bytes"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// queues gives busy queues tables of their own. A queue is a range of keys that grows at its end and
// is cut at its beginning, such as a log. A table with the end of a queue and other rows overlaps
// older tables, so compactions would write the queue again and again. Tables with nothing else overlap
// no others, so most of their rows are cut before a compaction reads them.
//
// Queues with few writes share tables. Otherwise a node with hundreds of groups would write hundreds
// of files at each flush.
type queues struct {
	busy int // the weight at or above which a queue is busy

	mu     sync.Mutex
	all    map[string]*queue // by prefix
	bounds [][]byte          // the keys at which tables end, in order
}

type queue struct {
	weight int    // appended bytes, which are halved at each flush
	first  []byte // the key before which it was last cut, or nil
}

// Appended tells the engine that the keys with the prefix are a queue, which has grown by size bytes.
// It affects only how the rows are divided into files.
//
// The caller should cut a queue with a DeleteRange that begins at the prefix. Such deletions overlap each
// other, which makes Pebble compact them and free the space. Others wait until level 0 has
// maxLevel0Files.
func (s *Space) Appended(prefix []byte, size int) {
	qs, key := &s.e.queues, s.key(prefix)
	qs.mu.Lock()
	defer qs.mu.Unlock()
	q := qs.all[string(key)]
	if q == nil {
		q = new(queue)
		qs.all[string(key)] = q
	}
	q.weight += size
}

// cut notes that a range of keys before end is deleted. If the deletion shared a table with the newest
// rows of a queue, that table would overlap all rows between them.
func (qs *queues) cut(end []byte) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for prefix, q := range qs.all {
		if bytes.HasPrefix(end, []byte(prefix)) {
			q.first = end
		}
	}
}

// updateBounds ends tables at the queues that are busy now. It is called when a flush begins.
func (qs *queues) updateBounds() {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	qs.bounds = nil
	for prefix, q := range qs.all {
		if q.weight >= qs.busy {
			qs.bounds = append(qs.bounds, []byte(prefix), q.first, prefixEnd([]byte(prefix)))
		}
		if q.weight /= 2; q.weight == 0 {
			delete(qs.all, prefix)
		}
	}
	slices.SortFunc(qs.bounds, bytes.Compare)
}

// spanPolicy is a pebble.SpanPolicyFunc. It returns the key before which a table that begins at start
// must end, or nil.
func (qs *queues) spanPolicy(start []byte) (pebble.SpanPolicy, []byte, error) {
	policy := pebble.SpanPolicy{DisableValueSeparationBySuffix: true} // keys have no versions
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, bound := range qs.bounds {
		if bytes.Compare(bound, start) > 0 {
			return policy, bound, nil
		}
	}
	return policy, nil, nil
}
