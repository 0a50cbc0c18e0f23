package link

import (
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dialkv/dialkv/internal/sys/oserr"
)

// addr is the name of a node as a net.Addr.
type addr string

func (a addr) Network() string { return "link" }
func (a addr) String() string  { return string(a) }

// conn is one end of two pipes.
type conn struct {
	in, out *pipe
	owner   *Endpoint // nil: an outside client
	over    atomic.Bool
}

func (c *conn) LocalAddr() net.Addr  { return addr(c.out.from) }
func (c *conn) RemoteAddr() net.Addr { return addr(c.out.to) }

func (c *conn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	n, err := c.in.read(b)
	return n, c.judge("read", err)
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.out.write(b)
	return n, c.judge("write", err)
}

// judge converts an error to one of package net. A reset ends both directions at the same time. If
// the writer failed before the reader, gRPC would open new streams on the connection again and
// again without a pause.
func (c *conn) judge(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	if oserr.Reset(err) {
		c.breakUp()
	}
	return &net.OpError{Op: op, Net: "link", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) breakUp() {
	c.in.breakUp()
	c.out.breakUp()
}

// Close lets the peer read what was written, and then io.EOF.
func (c *conn) Close() error {
	c.shutDown(false)
	return nil
}

func (c *conn) shutDown(hard bool) {
	if !c.end(hard) {
		return
	}
	if c.owner != nil {
		c.owner.unregister(c)
	}
}

// end closes this end. It returns false if it was closed before.
func (c *conn) end(hard bool) bool {
	if c.over.Swap(true) {
		return false
	}
	if hard {
		c.out.closeWriter(syscall.ECONNRESET)
	} else {
		c.out.closeWriter(io.EOF)
	}
	c.in.closeReader()
	return true
}

func (c *conn) SetDeadline(t time.Time) error {
	c.in.setReadDeadline(t)
	c.out.setWriteDeadline(t)
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.setReadDeadline(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.setWriteDeadline(t)
	return nil
}
