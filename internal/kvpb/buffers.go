package kvpb

import (
	"math/bits"
	"sync"
)

// bufferPool is a mem.BufferPool with a size class for each power of two. Unlike the pool of gRPC it
// does not clear buffers, so a user must write all bytes that it passes on.
type bufferPool [bits.UintSize]sync.Pool

var buffers = new(bufferPool)

// Get returns a buffer with the length.
func (p *bufferPool) Get(length int) *[]byte {
	class := bits.Len(uint(max(length, 1) - 1))
	if b, ok := p[class].Get().(*[]byte); ok {
		*b = (*b)[:length]
		return b
	}
	b := make([]byte, length, 1<<class)
	return &b
}

// Put takes a buffer back, which may have grown.
func (p *bufferPool) Put(b *[]byte) { p[bits.Len(uint(cap(*b)))-1].Put(b) }
