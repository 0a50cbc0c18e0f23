package protocol

import (
	"math/bits"
	"sync"
)

// bufferPool is a mem.BufferPool with a size class for each power of two. Unlike the pool of gRPC it
// does not clear buffers, so a user must write all bytes that it passes on.
type bufferPool [bits.UintSize]sync.Pool

var buffers = new(bufferPool)

// classSize returns the capacity of the buffers of a class. Large ones have 8 KiB more than a power of two,
// so that a message with a value of 1 MiB does not take 2 MiB.
func classSize(class int) int {
	if class < 16 {
		return 1 << class
	}
	return 1<<class + 8<<10
}

// classOf returns the smallest class whose buffers have room for length bytes.
func classOf(length int) int {
	class := bits.Len(uint(max(length, 1) - 1))
	if class > 0 && length <= classSize(class-1) {
		class--
	}
	return class
}

// Get returns a buffer with the length.
func (p *bufferPool) Get(length int) *[]byte {
	class := classOf(length)
	if b, ok := p[class].Get().(*[]byte); ok {
		*b = (*b)[:length]
		return b
	}
	b := make([]byte, length, classSize(class))
	return &b
}

// Put takes a buffer back, which may have grown.
func (p *bufferPool) Put(b *[]byte) {
	class := bits.Len(uint(cap(*b))) - 1
	if cap(*b) < classSize(class) {
		class--
	}
	p[class].Put(b)
}
