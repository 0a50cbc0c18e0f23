// Package liveconn tells a slow connection from a dead one, below gRPC and below the calls between nodes.
//
// A sender cannot see the bytes that wait in socket buffers or in a proxy, and its pings wait behind them. So an end
// that receives a frame piece by piece sends receipts. Both ends of a working connection then keep receiving bytes,
// however slow it is. A dialer that has written and receives nothing sends a ping, and then closes the connection.
// Package stall decides how long it waits for that.
package liveconn

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

const (
	// receiptInterval is the shortest time between two receipts.
	receiptInterval = 200 * time.Millisecond
	// pingAfter is how long a dialer waits for any byte after a write, before it sends a ping.
	pingAfter = 500 * time.Millisecond

	// MinBacklog is how long bytes must arrive without a gap between frames to count as a backlog.
	MinBacklog = 50 * time.Millisecond
	// backlogMemory is how long a backlog counts after such a gap. With TLS, gaps also appear within a backlog.
	backlogMemory = 500 * time.Millisecond

	// lapse is twice the interval at which gRPC pings an idle connection. A node closes one after 50 s of silence.
	lapse = 20 * time.Second
)

// ErrSilent is returned by a connection that was closed because its ping got no response.
var ErrSilent = errors.New("the connection has become silent")

// Transfers observes the connections to one peer. The zero value is ready for use.
type Transfers struct {
	// Progress advances when a part of a frame arrives at either end. Heartbeats and other small messages arrive
	// whole, so they count only while they queue for a slow link.
	stall.Progress
}

// Active reports whether a transfer is in progress, behind which other messages may be waiting.
func (t *Transfers) Active() bool { return t.Left(time.Time{}, stall.Timeout) > 0 }

// Delays reports whether a request that began at the given time is late because of a transfer.
func (t *Transfers) Delays(began time.Time) bool { return t.Advancing(began, stall.Timeout) }

// Conn is a connection that inserts receipts and pings between the frames that are written to it.
type Conn struct {
	net.Conn
	transfers *Transfers
	// pieces counts the arrivals below TLS during the current Read.
	pieces int

	// writing is the lock of out. It is a channel, so that waiting for it does not stop virtual time.
	writing   chan struct{}
	out       scanner
	inserting atomic.Bool

	mu sync.Mutex
	in scanner
	// heardAt is when the last byte arrived, and frameAt when the first byte of the current frame did.
	heardAt, frameAt time.Time
	// receiptAt is when the last receipt was sent.
	receiptAt time.Time
	// gaplessAt is when the arrivals began that have all ended inside a frame. It is zero if the last one did not.
	gaplessAt time.Time
	// backlogEnd is when the last backlog ended.
	backlogEnd time.Time
	// lapsed is set when bytes arrive after a lapse, until Confirm is called.
	lapsed bool
	// watch is nil at the end that has accepted the connection.
	watch *watch
}

// watch is the state with which a dialer detects silence.
type watch struct {
	timer *time.Timer
	// wroteAt is the time of the first write after the last byte that has arrived. It is zero if there was none.
	wroteAt time.Time
	// limit is the longest silence that has been allowed since wroteAt. It never shrinks during a wait, although a
	// short pause of another connection replaces the grace once that has run down.
	limit time.Duration

	timerSet, pinged, getsReceipts, expired bool
}

// Accepted wraps a connection that a server has accepted. Its first receipt follows the first bytes of the dialer,
// and tells it to expect receipts.
func Accepted(raw net.Conn, f *Framing, t *Transfers) *Conn {
	c := &Conn{Conn: raw, transfers: t, writing: make(chan struct{}, 1), in: scanner{Framing: f, seen: -f.preface}, out: scanner{Framing: f}}
	stall.OnArrival(raw, func() {
		c.pieces++
		c.arrived(nil)
	})
	return c
}

// Dialed wraps a connection that this process has dialed.
func Dialed(raw net.Conn, f *Framing, t *Transfers) *Conn {
	c := Accepted(raw, f, t)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in, c.out = c.out, c.in
	c.watch = &watch{timer: time.AfterFunc(pingAfter, c.check), timerSet: true}
	return c
}

// Blocked returns how long a dialer has been waiting for the response to a ping, or for the rest of a frame.
func (c *Conn) Blocked() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.in.inside():
		return time.Since(c.frameAt)
	case c.watch.pinged:
		return time.Since(c.watch.wroteAt) - pingAfter
	}
	return 0
}

// Backlog returns for how long the peer has had more to send than the link has delivered. A response that it sends
// now waits behind those bytes. Backlog returns 0 if that has lasted less than MinBacklog.
func (c *Conn) Backlog() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	var backlog time.Duration
	if !c.gaplessAt.IsZero() {
		backlog = time.Since(c.gaplessAt)
	}
	if !c.backlogEnd.IsZero() && time.Since(c.backlogEnd) < backlogMemory {
		backlog = max(backlog, MinBacklog)
	}
	if backlog < MinBacklog {
		return 0
	}
	return backlog
}

// Lapsed reports whether a gRPC connection has been silent for so long that its process must have been frozen. The
// peer may have closed it meanwhile. Later bytes do not change the result, because they may have waited in a buffer.
func (c *Conn) Lapsed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lapsedAt(time.Now())
}

func (c *Conn) lapsedAt(now time.Time) bool {
	return c.lapsed || (!c.heardAt.IsZero() && realtime.Elapsed(c.heardAt, now) > lapse)
}

// Confirm ends a lapse. Call it when the peer has responded to a request that was sent after the lapse.
func (c *Conn) Confirm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lapsed = false
}

func (c *Conn) Read(b []byte) (int, error) {
	c.pieces = 0
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.arrived(b[:n])
	}
	if err != nil && c.watch != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.watch.timer.Stop()
		if c.watch.expired {
			err = ErrSilent
		}
	}
	return n, err
}

// arrived handles received bytes. b is nil if they are still encrypted.
func (c *Conn) arrived(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, wasInside := time.Now(), c.in.inside()
	frame, receipt := c.in.scan(b)
	if frame || !wasInside {
		c.frameAt = now
	}
	c.lapsed = c.lapsedAt(now)
	c.trackBacklog(now, b == nil || c.in.inside())
	partial, resumed := c.pieces > 1 || c.in.seen > 0, c.pieces > 1 || wasInside
	var pause time.Duration
	if resumed && !c.heardAt.IsZero() {
		pause = now.Sub(c.heardAt)
	}
	if w := c.watch; w != nil {
		if w.pinged && c.transfers.Idle(time.Time{}) < now.Sub(w.wroteAt)+pingAfter { // a transfer had just advanced
			pause = max(pause, now.Sub(w.wroteAt)-pingAfter)
		}
		if receipt && !w.getsReceipts { // the first one confirms nothing
			receipt, w.getsReceipts = false, true
		}
		w.wroteAt, w.pinged = time.Time{}, false
	}
	c.transfers.NotePause(pause)
	if partial || receipt {
		c.transfers.Note()
	}
	announce := c.watch == nil && c.heardAt.IsZero() && c.in.blindWait > 0
	if announce || (partial && resumed && now.Sub(c.receiptAt) >= receiptInterval) {
		c.receiptAt = now
		c.insert(c.in.receipt)
	}
	c.heardAt = now
}

// trackBacklog notes an arrival. more is set if it has ended inside a frame, or inside a TLS record.
func (c *Conn) trackBacklog(now time.Time, more bool) {
	switch {
	case more && c.gaplessAt.IsZero():
		c.gaplessAt = now
	case !more && !c.gaplessAt.IsZero():
		if now.Sub(c.gaplessAt) >= MinBacklog {
			c.backlogEnd = now
		}
		c.gaplessAt = time.Time{}
	}
}

// SendReceipt reports progress to the peer, for a request whose data is moving elsewhere.
func (c *Conn) SendReceipt() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); now.Sub(c.receiptAt) >= receiptInterval {
		c.receiptAt = now
		c.insert(c.in.receipt)
	}
}

func (c *Conn) Write(b []byte) (int, error) {
	c.expectResponse()
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	n, err := c.Conn.Write(b)
	c.out.scan(b[:n])
	return n, err
}

// insert sends a frame in the background. It drops the frame if another one is partly written or waits to be
// inserted. The peer then receives those bytes instead.
func (c *Conn) insert(frame string) {
	if c.inserting.Swap(true) {
		return
	}
	go func() {
		defer c.inserting.Store(false)
		c.writing <- struct{}{}
		defer func() { <-c.writing }()
		if !c.out.inside() {
			c.expectResponse()
			_, _ = c.Conn.Write([]byte(frame)) // Read reports a broken connection
		}
	}()
}

// expectResponse starts a dialer's wait for the next byte, unless it is waiting already.
func (c *Conn) expectResponse() {
	w := c.watch
	if w == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.wroteAt.IsZero() {
		w.wroteAt, w.limit = time.Now(), 0
	}
	if !w.timerSet {
		w.timerSet = true
		w.timer.Reset(pingAfter)
	}
}

// check sends the ping or closes the connection, if either is due.
func (c *Conn) check() {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.watch
	// The peer's other connections share the link and its pauses, but their progress does not keep this one open.
	w.limit = max(w.limit, c.transfers.Limit(w.wroteAt, stall.Timeout))
	waited, limit := time.Since(w.wroteAt), pingAfter+w.limit
	if !w.getsReceipts {
		limit += c.in.blindWait
	}
	switch {
	case w.wroteAt.IsZero():
		w.timerSet = false
	case waited < pingAfter:
		w.timer.Reset(pingAfter - waited)
	case !w.pinged:
		w.pinged, w.wroteAt = true, time.Now().Add(-pingAfter) // the process may have been suspended
		c.insert(c.in.ping)
		w.timer.Reset(pingAfter)
	case waited < limit:
		w.timer.Reset(min(limit-waited, pingAfter))
	default:
		w.expired = true
		go func() { _ = c.Close() }() // may block with TLS
	}
}
