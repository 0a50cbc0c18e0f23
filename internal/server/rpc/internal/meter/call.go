package meter

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/protocol"
)

// Call is an open call. Its handler releases each request, and charges each response before it is sent.
type Call struct {
	Conn *Conn

	stream uint32
	unary  bool
	// verdict gets the result of Admit. It is nil if there is nothing to wait for.
	verdict chan error

	// Guarded by the mu of the connection.
	in, out messages
	// requests and responses hold the charges of the messages in memory, oldest first.
	requests, responses []int64
	// prepaid is set if the current request was charged in full when it was announced. Otherwise its bytes are charged
	// as they arrive.
	prepaid    bool
	incomplete bool
	ended      bool
}

// Admit waits until the request of a unary call is announced, and returns an error if there is no memory for it.
// The handler must then return without reading the request.
func (c *Call) Admit(ctx context.Context) error {
	if c.verdict == nil {
		return nil
	}
	select {
	case err := <-c.verdict:
		return err
	case <-ctx.Done():
		return nil // reading the request fails
	}
}

// Release releases the oldest request.
func (c *Call) Release() {
	c.Conn.mu.Lock()
	defer c.Conn.mu.Unlock()
	if len(c.requests) > 0 {
		c.releaseRequest()
	}
}

// TrySend charges a response of size bytes if there is room for it, and reports whether there was.
func (c *Call) TrySend(size int) bool {
	c.Conn.mu.Lock()
	defer c.Conn.mu.Unlock()
	if c.ended {
		return true
	}
	charge := c.Conn.Account.Charge(int64(size))
	if !c.Conn.memory.Take(charge) {
		return false
	}
	c.queue(charge)
	return true
}

// Send charges a response of size bytes that cannot be rejected.
func (c *Call) Send(size int) {
	c.Conn.mu.Lock()
	defer c.Conn.mu.Unlock()
	if !c.ended {
		c.Conn.memory.Add(int64(size))
		c.queue(int64(size))
	}
}

// The following methods must be called with the mu of the connection held.

func (c *Call) queue(charge int64) {
	c.responses = append(c.responses, charge)
	c.Conn.unsent.Add(1)
}

func (c *Call) releaseResponse() {
	c.Conn.memory.Add(-pop(&c.responses))
	c.Conn.unsent.Add(-1)
}

func (c *Call) releaseRequest() {
	c.Conn.memory.Add(-pop(&c.requests))
	if !c.unary {
		c.Conn.streamed.Add(-1)
	}
}

// sent releases the responses that b completes.
func (c *Call) sent(b []byte) {
	for len(b) > 0 {
		n, _, complete := c.out.scan(b)
		b = b[n:]
		if complete && len(c.responses) > 0 {
			c.releaseResponse()
		}
	}
}

// receive charges the next bytes of the requests.
func (c *Call) receive(b []byte) {
	for len(b) > 0 && !c.ended {
		inside := c.in.left > 0
		n, announced, _ := c.in.scan(b)
		b = b[n:]
		switch {
		case announced:
			c.announce(c.in.left)
		case inside && !c.prepaid && len(c.requests) > 0:
			c.Conn.memory.Add(int64(n))
			c.requests[len(c.requests)-1] += int64(n)
		}
	}
	c.setIncomplete(c.in.left > 0 && !c.ended)
}

// announce charges a request of size bytes in full, so that every request that is admitted can also be completed.
// Without room for it, a unary call is rejected, unless it can wait without holding up other calls. A streaming call
// cannot reject one of its requests, so it waits or exceeds the limit.
func (c *Call) announce(size int64) {
	c.setIncomplete(false)
	charge := messagePrefix + size
	switch {
	case size > protocol.MaxMessage: // gRPC rejects it
		c.prepaid = false
	case c.Conn.memory.Take(charge):
		c.prepaid = true
	default:
		mayWait := !c.unary || len(c.Conn.calls) == 1
		c.prepaid = mayWait && c.awaitMemory(charge)
		if !c.prepaid {
			c.decide(budget.Refused())
		}
	}
	c.decide(nil)
	if c.ended {
		return
	}
	if !c.prepaid {
		charge = 0
	}
	c.requests = append(c.requests, charge)
	if !c.unary {
		c.Conn.streamed.Add(1)
	}
}

// awaitMemory stops reading the connection until it has taken n bytes. It returns false if the call has ended, or if the
// connection needs input to release memory.
func (c *Call) awaitMemory(n int64) bool {
	conn := c.Conn
	for {
		conn.mu.Unlock()
		conn.SendReceipt()
		<-time.After(budget.RetryInterval)
		conn.mu.Lock()
		switch {
		case c.ended:
			return false
		case conn.memory.Take(n):
			return true
		case conn.needsInput():
			return false
		}
	}
}

// decide sets the result of Admit, unless it has one.
func (c *Call) decide(err error) {
	select {
	case c.verdict <- err:
	default:
	}
}

func (c *Call) setIncomplete(incomplete bool) {
	switch {
	case incomplete && !c.incomplete:
		c.Conn.countIncomplete(1)
	case !incomplete && c.incomplete:
		c.Conn.countIncomplete(-1)
	}
	c.incomplete = incomplete
}

// end releases all that the call holds.
func (c *Call) end() {
	for len(c.requests) > 0 {
		c.releaseRequest()
	}
	for len(c.responses) > 0 {
		c.releaseResponse()
	}
	c.setIncomplete(false)
	c.ended = true
	delete(c.Conn.calls, c.stream)
	if !c.Conn.fromNode {
		c.Conn.meter.calls.Add(-1)
	}
}

// pop removes and returns the first charge. A queue that becomes empty keeps its memory.
func pop(queue *[]int64) int64 {
	q := *queue
	if len(q) == 1 {
		*queue = q[:0]
	} else {
		*queue = q[1:]
	}
	return q[0]
}
