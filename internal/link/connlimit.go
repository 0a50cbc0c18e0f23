package link

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// ConnLimit limits the open connections of one kind. At the limit, the connection that has been
// silent longest is closed for a new one, so that unused connections keep nobody out. If all are in use, the
// host with the most connections gives one up to a host that has at most half as many.
type ConnLimit struct {
	Name string // for metrics and the log
	Max  int
	// Budget, if set, is shared with other limits. When it is used up, the limit counts as reached.
	Budget *ConnBudget
	// Spare protects connections on which anything was sent or received within that time. One
	// that was never used is not protected.
	Spare time.Duration
	// Reached is called for each connection that is closed or refused because of the limit.
	// It must not wait.
	Reached func(limit, remote string)

	mu   sync.Mutex
	open map[*LimitedConn]struct{}
}

// ConnBudget is the number of connections that several limits may have together. A nil budget has no end.
type ConnBudget struct {
	max  int64
	used atomic.Int64
}

func (b *ConnBudget) take() bool {
	if b == nil || b.used.Add(1) <= b.max {
		return true
	}
	b.release()
	return false
}

func (b *ConnBudget) release() {
	if b != nil {
		b.used.Add(-1)
	}
}

// LimitedConn is an accepted connection that counts toward a limit until it is closed.
type LimitedConn struct {
	net.Conn
	host     atomic.Pointer[string] // of the client
	accepted time.Time
	used     atomic.Int64 // when it last carried bytes, in nanoseconds after accepted; 0 is never

	mu    sync.Mutex
	limit *ConnLimit // nil when the connection counts toward none
}

// NetConn returns the accepted connection.
func (c *LimitedConn) NetConn() net.Conn { return c.Conn }

// Admit counts a new connection toward the limit. If it reports false, there is no room
// and the connection is closed.
func (l *ConnLimit) Admit(raw net.Conn) (*LimitedConn, bool) {
	return l.admitFor(raw.RemoteAddr(), raw)
}

// admitFor is Admit for a connection that belongs to the client at the given address.
func (l *ConnLimit) admitFor(client net.Addr, raw net.Conn) (*LimitedConn, bool) {
	c := &LimitedConn{Conn: raw, accepted: time.Now()}
	c.setClient(client)
	return c, c.moveTo(l)
}

func (c *LimitedConn) setClient(client net.Addr) {
	host, _, _ := net.SplitHostPort(client.String()) // addresses without a port count as one host
	c.host.Store(&host)
}

func (c *LimitedConn) clientHost() string { return *c.host.Load() }

// moveTo counts the connection toward another limit. If it reports false, the connection
// is closed.
func (c *LimitedConn) moveTo(to *ConnLimit) bool {
	c.mu.Lock()
	from := c.limit
	silent, ok := to.take(c)
	if ok {
		c.limit = to
	}
	c.mu.Unlock()
	if from != nil && ok {
		from.release(c)
	}
	if silent != nil && silent.closeFor(to) {
		to.Reached(to.Name, silent.RemoteAddr().String())
	}
	if !ok {
		_ = c.Close()
		to.Reached(to.Name, c.RemoteAddr().String())
	}
	return ok
}

// take adds c. If the limit was reached it returns the connection to be closed for c, or
// false if there is none.
func (l *ConnLimit) take(c *LimitedConn) (silent *LimitedConn, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open == nil {
		l.open = make(map[*LimitedConn]struct{})
	}
	if len(l.open) >= l.Max || !l.Budget.take() {
		silent = l.toReplace(c.clientHost())
		if silent == nil {
			return nil, false
		}
		delete(l.open, silent)
	}
	l.open[c] = struct{}{}
	return silent, true
}

// toReplace returns the connection to close for a new one from host, or nil.
func (l *ConnLimit) toReplace(host string) *LimitedConn {
	if c := l.longestSilent(func(c *LimitedConn, silent time.Duration) bool { return c.used.Load() == 0 || silent >= l.Spare }); c != nil {
		return c
	}
	counts, most := make(map[string]int), 0
	for c := range l.open {
		counts[c.clientHost()]++
		most = max(most, counts[c.clientHost()])
	}
	if most < 2*(counts[host]+1) {
		return nil
	}
	return l.longestSilent(func(c *LimitedConn, _ time.Duration) bool { return counts[c.clientHost()] == most })
}

// longestSilent returns the eligible connection that has been silent longest, or nil.
func (l *ConnLimit) longestSilent(eligible func(c *LimitedConn, silent time.Duration) bool) (found *LimitedConn) {
	var longest time.Duration
	now := time.Now()
	for c := range l.open {
		silent := now.Sub(c.accepted) - time.Duration(c.used.Load())
		if eligible(c, silent) && (found == nil || silent > longest) {
			found, longest = c, silent
		}
	}
	return found
}

func (l *ConnLimit) release(c *LimitedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, counted := l.open[c]; counted {
		delete(l.open, c)
		l.Budget.release()
	}
}

// Read notes that the connection is in use.
func (c *LimitedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.note(n)
	return n, err
}

// Write notes that the connection is in use.
func (c *LimitedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.note(n)
	return n, err
}

func (c *LimitedConn) note(bytes int) {
	if bytes > 0 {
		c.used.Store(max(1, int64(time.Since(c.accepted))))
	}
}

// Close makes room for another connection.
func (c *LimitedConn) Close() error {
	c.uncount()
	return c.Conn.Close()
}

// closeFor closes the connection for the sake of a limit. If it reports false, the
// connection has moved on to another limit, or was closed.
func (c *LimitedConn) closeFor(l *ConnLimit) bool {
	counted := c.countsToward(l)
	if counted {
		_ = c.Close()
	}
	return counted
}

func (c *LimitedConn) countsToward(l *ConnLimit) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.limit == l
}

// uncount ends the counting of a connection that may stay open.
func (c *LimitedConn) uncount() {
	c.mu.Lock()
	limit := c.limit
	c.limit = nil
	c.mu.Unlock()
	if limit != nil {
		limit.release(c)
	}
}

// SetLinger is that of a TCP connection; others have none.
func (c *LimitedConn) SetLinger(seconds int) error {
	if tcp, ok := c.Conn.(interface{ SetLinger(seconds int) error }); ok {
		return tcp.SetLinger(seconds)
	}
	return nil
}
