package protocol

import "testing"

func TestBufferOfALargeValueIsNotHalfEmpty(t *testing.T) {
	var p bufferPool
	if b := p.Get(1<<20 + plainOverhead); cap(*b) > 1<<20+8<<10 {
		t.Errorf("the buffer has %d bytes", cap(*b))
	}
}

func TestReusedBufferIsLargeEnough(t *testing.T) {
	var p bufferPool
	for _, length := range []int{1, 2, 3, 1 << 15, 1 << 16, 1<<16 + 1, 1<<16 + 8<<10, 1<<16 + 8<<10 + 1, 1 << 17, 1<<17 + 1} {
		if b := p.Get(length); len(*b) != length {
			t.Errorf("a buffer for %d bytes has %d", length, len(*b))
		}
		grown := make([]byte, length)
		p.Put(&grown)
	}
}
