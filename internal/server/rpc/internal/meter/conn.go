package meter

import (
	"bufio"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

const (
	// readBuffer is the size of the buffer that gRPC would have.
	readBuffer = 32 << 10
	// silenceLimit is how long a connection with an incomplete request may transfer no message.
	silenceLimit = 30 * time.Second
)

// Conn is a connection with all that it holds.
type Conn struct {
	*liveconn.Conn
	// Account is charged for the messages of the calls. A handler adds other memory that waits for the client.
	Account *budget.Account
	// Requests counts the reads and writes in progress, and Watches the watches. The handlers update them.
	Requests, Watches atomic.Int64

	meter     *Meter
	fromNode  bool
	transfers liveconn.Transfers
	reader    *bufio.Reader
	// in is used by the goroutine that reads, and out by the one that writes.
	in, out frames

	mu    sync.Mutex
	calls map[uint32]*Call // by stream; nil after Close
	// lastEnded is the last stream that the client has ended. It may do so with the headers, before the call exists.
	lastEnded uint32
	// memory counts the messages of all calls in the Account.
	memory budget.Balance
	// unsent counts the responses that are not written yet, incomplete the requests that are arriving, and streamed the
	// requests of streaming calls. They are atomic so that cut can read them.
	unsent, incomplete, streamed atomic.Int64
	// silence runs while a request is incomplete.
	silence  *stall.Timer
	progress stall.Progress
}

func newConn(m *Meter, raw net.Conn) *Conn {
	c := &Conn{meter: m, fromNode: m.IsNode(raw.RemoteAddr()), calls: make(map[uint32]*Call)}
	c.Conn = liveconn.Accepted(raw, liveconn.HTTP2, &c.transfers)
	c.reader = bufio.NewReaderSize(c.Conn, readBuffer)
	c.in = frames{onData: c.dataArrived, onEnd: c.clientEnded, left: clientPreface, ignored: clientPreface}
	c.out = frames{onData: c.dataSent, onEnd: c.serverEnded}
	c.Account = m.Memory.Open(c.cut)
	c.memory.Account = c.Account
	c.silence = c.progress.AfterFunc(silenceLimit, func() { _ = c.Close() })
	c.silence.Stop()
	return c
}

// cut closes the connection, unless it holds only the requests of unary calls on which the node works.
func (c *Conn) cut() bool {
	if !c.needsInput() && c.streamed.Load() == 0 {
		return false
	}
	go func() { _ = c.Close() }() // may block with TLS
	return true
}

// needsInput reports whether the connection holds memory that it can release only by reading: the rest of a request,
// or the window updates for a response.
func (c *Conn) needsInput() bool { return c.incomplete.Load() > 0 || c.unsent.Load() > 0 }

// AuthType implements credentials.AuthInfo.
func (*Conn) AuthType() string { return "meter" }

// FromNode reports whether the connection comes from another node.
func (c *Conn) FromNode() bool { return c.fromNode }

// Read waits if the next request has to wait for memory.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.reader.Read(b)
	c.in.scan(b[:n])
	return n, err
}

// Write releases the responses that b completes. gRPC has freed them when it has copied them to b.
func (c *Conn) Write(b []byte) (int, error) {
	c.out.scan(b)
	return c.Conn.Write(b)
}

// Close releases all that the connection holds.
func (c *Conn) Close() error {
	c.Account.Close()
	c.mu.Lock()
	for _, call := range c.calls {
		call.end()
	}
	c.calls = nil
	c.mu.Unlock()
	return c.Conn.Close()
}

// open returns the call of the frame that was read last, or nil if there is no slot for it.
func (c *Conn) open(unary bool) *Call {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls == nil || (!c.fromNode && !c.meter.takeSlot(len(c.calls)+1)) {
		return nil
	}
	call := &Call{Conn: c, stream: c.in.stream(), unary: unary}
	if unary && !c.fromNode && c.lastEnded != call.stream {
		call.verdict = make(chan error, 1)
	}
	c.calls[call.stream] = call
	return call
}

func (c *Conn) dataArrived(stream uint32, b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	call := c.calls[stream]
	if call == nil || c.fromNode {
		return
	}
	c.moved(len(b))
	call.receive(b)
}

func (c *Conn) dataSent(stream uint32, b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.calls[stream]; call != nil {
		c.moved(len(b))
		call.sent(b)
	}
}

func (c *Conn) clientEnded(stream uint32, reset bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastEnded = stream
	switch call := c.calls[stream]; {
	case call == nil:
	case reset:
		call.end()
	default:
		call.decide(nil) // without a request, gRPC has the error
	}
}

func (c *Conn) serverEnded(stream uint32, _ bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.calls[stream]; call != nil {
		call.end()
	}
}

// The following methods must be called with mu held.

// moved notes that n bytes of messages were transferred.
func (c *Conn) moved(n int) {
	c.Account.Moved(n)
	if c.incomplete.Load() > 0 {
		c.progress.Note()
	}
}

// countIncomplete adds to the number of incomplete requests.
func (c *Conn) countIncomplete(n int64) {
	switch c.incomplete.Add(n) {
	case 0:
		c.silence.Stop()
	case n:
		c.silence.Reset()
	}
}
