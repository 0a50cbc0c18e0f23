package redis

import (
	"io"
	"net"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
)

// Many clients send a whole pipeline before they read an answer. When the socket is full of answers, the node
// must go on reading, or both ends wait for each other.

const (
	// blockedTime is how long a write waits before the node reads ahead.
	blockedTime = 10 * time.Millisecond
	// overflowTime is how long a write waits before the node drops the input for which it has no memory.
	overflowTime = 5 * time.Second
	// backlogRoom is the part of a connection's memory that is left for commands and answers.
	backlogRoom = 2 * maxBytes
)

const errOverflow = protocolError("the pipeline is too large to be sent before its replies are read; this command and later ones were not run")

// backlog reads from a connection, and holds the input that has arrived while a write was blocked.
type backlog struct {
	raw    net.Conn
	memory *budget.Account

	mu       sync.Mutex
	readDone sync.Cond
	reading  bool     // a read of raw is in progress
	ahead    bool     // readAhead is running
	chunks   [][]byte // each holds bulkStep bytes of memory, until it is read to its end
	err      error    // follows the chunks
}

func newBacklog(raw net.Conn, memory *budget.Account) *backlog {
	b := &backlog{raw: raw, memory: memory}
	b.readDone.L = &b.mu
	return b
}

func (b *backlog) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.reading && len(b.chunks) == 0 {
		b.readDone.Wait()
	}
	switch {
	case len(b.chunks) > 0:
		n := copy(p, b.chunks[0])
		if b.chunks[0] = b.chunks[0][n:]; len(b.chunks[0]) == 0 {
			b.chunks[0], b.chunks = nil, b.chunks[1:]
			b.memory.Release(bulkStep)
		}
		return n, nil
	case b.err != nil:
		return 0, b.err
	}
	return b.readRaw(p)
}

// readRaw must be called with mu held, which it releases meanwhile.
func (b *backlog) readRaw(p []byte) (n int, err error) {
	b.reading = true
	b.mu.Unlock()
	n, err = b.raw.Read(p)
	b.mu.Lock()
	b.reading, b.err = false, err
	b.readDone.Broadcast()
	return n, err
}

// readAhead reads while a write is blocked. blocked returns for how long it has been, or 0. readAhead reports
// whether it has stopped for lack of memory, and must be called again.
func (b *backlog) readAhead(blocked func() time.Duration) (again bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ahead {
		return false
	}
	b.ahead = true
	defer func() { b.ahead = false }()
	for {
		for b.reading {
			b.readDone.Wait()
		}
		switch waited := blocked(); {
		case waited == 0 || b.err != nil:
			return false
		case b.reserve():
			b.add(b.readChunk())
		case waited < overflowTime:
			return true
		default:
			b.overflow(blocked)
		}
	}
}

// reserve takes the memory for another chunk.
func (b *backlog) reserve() bool {
	share := b.memory.Share() / 2 // Reserve gives no more
	return int64(len(b.chunks))*bulkStep < max(share/2, share-backlogRoom) && b.memory.Reserve(bulkStep)
}

func (b *backlog) readChunk() []byte {
	chunk := make([]byte, bulkStep)
	n, _ := b.readRaw(chunk) // b.err has the error
	return chunk[:n]
}

// add keeps a chunk whose memory was taken.
func (b *backlog) add(chunk []byte) {
	switch last := len(b.chunks) - 1; {
	case last >= 0 && len(chunk) <= cap(b.chunks[last])-len(b.chunks[last]):
		b.chunks[last] = append(b.chunks[last], chunk...)
	case len(chunk) > 0:
		b.chunks = append(b.chunks, chunk)
		return
	}
	b.memory.Release(bulkStep)
}

// overflow drops all further input if the client is still sending. So the client gets to read the answers to
// the commands that were kept, and then errOverflow.
func (b *backlog) overflow(blocked func() time.Duration) {
	chunk := b.readChunk()
	if b.err != nil || blocked() < overflowTime { // the client was only slow to read
		b.memory.Add(bulkStep)
		b.add(chunk)
		return
	}
	b.err = errOverflow
	b.mu.Unlock()
	defer b.mu.Lock()
	_, _ = io.Copy(io.Discard, b.raw) // until the connection ends
}
