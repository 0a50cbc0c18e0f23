package contract

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/store"
)

// ReadBatch lets reads that arrived in one message share the read index of each cp replica.
//
// Every read of a batch must have arrived before the first of them is served. A strong read that
// joined later could miss a write that was acknowledged after the index was noted.
//
// The zero value is an empty batch, and a nil batch shares nothing. It is safe for concurrent use.
type ReadBatch struct {
	mu        sync.Mutex
	indexes   map[Replica]*ReadIndex
	groups    []store.GroupID // that were added, until Confirm takes them
	confirmed map[store.GroupID]*ReadIndex
}

type readBatchKey struct{}

// WithReadBatch returns the context for a read that belongs to b, which may be nil.
func WithReadBatch(ctx context.Context, b *ReadBatch) context.Context {
	if b == nil {
		return ctx
	}
	return context.WithValue(ctx, readBatchKey{}, b)
}

// ReadBatchOf returns the batch of a read, or nil if the read arrived alone.
func ReadBatchOf(ctx context.Context) *ReadBatch {
	b, _ := ctx.Value(readBatchKey{}).(*ReadBatch)
	return b
}

// AddGroup records that the batch has a strong read of a group. b may be nil.
func (b *ReadBatch) AddGroup(group store.GroupID) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Contains(b.groups, group) {
		b.groups = append(b.groups, group)
	}
}

// Confirm returns the read index of a group from a round of all added groups, or nil if there is none. If several
// were added, the first call for one of them runs that round. b may be nil.
func (b *ReadBatch) Confirm(group store.GroupID, round func([]store.GroupID) map[store.GroupID]*ReadIndex) *ReadIndex {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	groups, index := b.groups, b.confirmed[group]
	first := len(groups) > 1 && slices.Contains(groups, group)
	if first {
		b.groups = nil
	}
	b.mu.Unlock()
	if !first {
		return index
	}
	confirmed := round(groups)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.confirmed = confirmed
	return confirmed[group]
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
