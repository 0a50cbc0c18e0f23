package multiplex

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/kvpb"
)

// A client that does not read its answers must not fill the node's memory.
const (
	// maxUnsent is how many bytes of answers may wait on a stream before no more requests are received
	// or begun. Above twice as many, large answers of requests that were in progress are dropped.
	maxUnsent = 24 << 20
	// maxUnsentOfAll is how many bytes may wait on all streams of a Budget. Above it, minUnsent takes the
	// place of maxUnsent.
	maxUnsentOfAll = 256 << 20
	minUnsent      = 64 << 10
)

// Budget counts the unsent answers of several streams. The zero value is ready to use.
type Budget struct{ bytes atomic.Int64 }

// overhead is about how many bytes a message takes in memory beside its contents.
const overhead = 256

// outbox sends the messages of a stream, several at once where the other end reads that.
type outbox struct {
	transport Transport
	budget    *Budget     // nil: none
	batches   atomic.Bool // the other end reads several messages in one

	mu      sync.Mutex
	queue   []*message
	bytes   int           // of the messages that are queued or being sent
	drained chan struct{} // closed when bytes fall to the limit; nil if nobody waits
	broken  bool          // sending has failed
	sending bool          // a goroutine sends; remains set once the stream is broken

	// Only used by the goroutine that sends. The messages are copies, because a request may be answered
	// and reused before Send has returned.
	batch kvpb.Batch
}

// message is a request, an answer, or the cancel of a request.
type message struct {
	kvpb.Sealed
	deadline time.Time // of a request; zero: none
	queued   bool      // it was pushed, and not taken to be sent
}

// push queues messages. It must be called with mu held. If it returns true, somebody must call
// sendBatch until that returns false.
func (o *outbox) push(messages ...*message) bool {
	o.queue = append(o.queue, messages...)
	for _, m := range messages {
		o.count(m.Len() + overhead)
		m.queued = true
	}
	idle := !o.sending
	o.sending = true
	return idle
}

// sendBatch sends the next messages. It returns false if it has left none, or the stream is broken.
func (o *outbox) sendBatch() bool {
	size := o.take()
	broken := len(o.batch) > 0 && o.transport.Send(o.batch) != nil
	clear(o.batch)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count(-size)
	o.broken = broken
	if o.drained != nil && (broken || o.bytes <= o.limit()) {
		close(o.drained)
		o.drained = nil
	}
	o.sending = broken || len(o.queue) > 0
	return o.sending && !broken
}

// count adds to the unsent bytes. It must be called with mu held.
func (o *outbox) count(bytes int) {
	o.bytes += bytes
	if o.budget != nil {
		o.budget.bytes.Add(int64(bytes))
	}
}

// limit returns how many bytes may wait on this stream.
func (o *outbox) limit() int {
	if o.budget != nil && o.budget.bytes.Load() > maxUnsentOfAll {
		return minUnsent
	}
	return maxUnsent
}

// overfull reports whether large answers have to be dropped.
func (o *outbox) overfull() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes > 2*o.limit()
}

// leaveBudget returns the bytes of a stream that has ended.
func (o *outbox) leaveBudget() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count(-o.bytes)
}

// take moves the next messages from the queue to the batch and returns their size.
func (o *outbox) take() (size int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.batch = o.batch[:0]
	var now time.Time
	for _, m := range o.queue {
		more := m.Len() + overhead
		if len(o.batch) > 0 && (!o.batches.Load() || size+more > kvpb.FullBatch) {
			break
		}
		if !m.deadline.IsZero() {
			if now.IsZero() {
				now = time.Now()
			}
			m.Timeout = max(m.deadline.Sub(now), 1)
		}
		o.batch, size = append(o.batch, m.Sealed), size+more
		m.queued = false
	}
	o.queue = slices.Delete(o.queue, 0, len(o.batch))
	return size
}

// withdraw returns false if the message has left the queue. It must be called with mu held.
func (o *outbox) withdraw(m *message) bool {
	i := slices.Index(o.queue, m)
	if i < 0 {
		return false
	}
	o.queue = slices.Delete(o.queue, i, i+1)
	o.count(-m.Len() - overhead)
	m.Free()
	return true
}

// full returns nil if further requests may be served, else a channel that is closed once they may.
// A broken stream is never full, so that its receiver notices the end.
func (o *outbox) full() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.broken || o.bytes <= o.limit() {
		return nil
	}
	if o.drained == nil {
		o.drained = make(chan struct{})
	}
	return o.drained
}
