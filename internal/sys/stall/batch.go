package stall

import (
	"sync/atomic"
	"time"
)

// batchTime is how long the transfer of a batch should take.
const batchTime = time.Second

// Batch adapts the size of messages to a link, so that one takes about a second. The size does not shrink below Large.
// The zero value assumes a fast link. It is safe for concurrent use.
type Batch struct {
	size atomic.Int64
}

// Size returns how many bytes the next message should have, at most limit. A single item may be larger.
func (b *Batch) Size(limit int) int {
	if size := b.size.Load(); size > 0 {
		return int(min(size, int64(limit)))
	}
	return limit
}

// Done records that a message of n bytes was delivered in the given time. The size grows to at most 2n.
func (b *Batch) Done(n int, took time.Duration) {
	fits, size := int64(n)*int64(batchTime)/int64(max(took, batchTime/2)), b.size.Load()
	if (took > batchTime && n >= Large) || (size > 0 && fits > size) {
		b.size.Store(max(fits, Large))
	}
}

// Failed records that a message was not delivered in time. The next ones start from the smallest size.
func (b *Batch) Failed() { b.size.Store(Large) }
