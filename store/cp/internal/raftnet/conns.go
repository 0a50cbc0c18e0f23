package raftnet

import (
	"maps"
	"net"
	"slices"
	"time"
)

// trackedConn is a connection that its transport closes when it is closed itself.
type trackedConn struct {
	net.Conn
	owner *Transport
}

// NetConn returns the underlying connection, for stall.OnArrival.
func (c *trackedConn) NetConn() net.Conn { return c.Conn }

// Write records that the group is busy.
func (c *trackedConn) Write(b []byte) (int, error) {
	if !c.owner.busy.Load() {
		c.owner.busy.Store(true)
		c.owner.mux.wake()
	}
	return c.Conn.Write(b)
}

func (c *trackedConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

func (t *Transport) track(conn net.Conn) (net.Conn, error) {
	c := &trackedConn{Conn: conn, owner: t}
	t.mu.Lock()
	closed := t.closed
	if !closed {
		t.conns[c] = struct{}{}
	}
	t.mu.Unlock()
	if closed {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	return c, nil
}

// connect opens a connection to the group's member on another node.
func (t *Transport) connect(to string) (net.Conn, error) {
	conn, err := t.mux.dial(t.ctx, to, t.cfg.Group, t.cfg.Lineage.Own())
	if err != nil {
		return nil, err
	}
	return t.track(conn)
}

// keepConnections is how long a replica keeps Raft's connections while it does not use them. Each
// takes a file descriptor and a buffer of both nodes.
const keepConnections = 10 * time.Second

// dropConnections closes the idle connections when none was used for keepConnections. The next
// append opens a new one, which takes one or two round trips.
func (t *Transport) dropConnections() {
	if t.busy.Swap(false) || t.usedAt.IsZero() {
		t.usedAt = time.Now()
	}
	if time.Since(t.usedAt) >= keepConnections {
		t.usedAt = time.Now()
		t.closeIdle()
	}
}

// Close ends the requests in progress and closes all connections. It may be called more than once.
func (t *Transport) Close() error {
	t.mux.remove(t)
	t.cancel()
	t.mu.Lock()
	t.closed = true
	open := slices.Collect(maps.Keys(t.conns))
	t.mu.Unlock()
	for _, c := range open {
		_ = c.Close()
	}
	return nil
}
