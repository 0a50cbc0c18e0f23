package store

import (
	"sync"
	"time"
)

// ReadBatch lets reads that arrived in one message share the read index of each cp replica.
//
// Every read of a batch must have arrived before the first of them is served. A strong read that
// joined later could miss a write that was acknowledged after the index was noted.
//
// The zero value is an empty batch, and a nil batch shares nothing. It is safe for concurrent use.
type ReadBatch struct {
	mu      sync.Mutex
	indexes map[Replica]*ReadIndex
}

// ReadIndex is a position in the log of a cp group. Every write that was acknowledged before AskedAt
// is at or below Index.
type ReadIndex struct {
	Index   uint64
	AskedAt time.Time
}

// Index returns the read index that a read of the batch has obtained from r, or nil.
func (b *ReadBatch) Index(r Replica) *ReadIndex {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.indexes[r]
}

// SetIndex records a read index that r has asked for while it served a read of the batch. The
// index must not change afterwards.
func (b *ReadBatch) SetIndex(r Replica, index *ReadIndex) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.indexes == nil {
		b.indexes = make(map[Replica]*ReadIndex)
	}
	b.indexes[r] = index
}
