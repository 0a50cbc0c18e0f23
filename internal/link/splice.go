package link

import (
	"errors"
	"io"
	"net"
	"syscall"
	"time"
)

const (
	// linger is how long a closed connection keeps its socket while a cut holds its bytes back.
	linger = 5 * time.Second
	// lastLinger is the same when the endpoint closes.
	lastLinger = 500 * time.Millisecond
)

// splice is a socket with fault rules: the same two pipes as in memory, and a goroutine between
// each and the socket. The sending node applies delays and both apply cuts, so rules on both nodes
// do not delay twice.
type splice struct {
	*conn
	sock     net.Conn
	endpoint *Endpoint
}

func (s *sockets) splice(sock net.Conn, peer string, kind Kind) (ownedConn, error) {
	e := s.endpoint
	there := route{e.name, peer, kind}
	back := route{peer, e.name, kind}
	c := &splice{
		sock:     sock,
		endpoint: e,
		conn: &conn{
			in:  &pipe{route: back, rules: e.rules, opened: time.Now()},
			out: &pipe{route: there, rules: e.rules, opened: time.Now(), late: true, rng: e.line.rng(there, s.spliced.Add(1))},
		},
	}
	if !e.spawn(c.send) {
		reset(sock)
		return nil, net.ErrClosed
	}
	if !e.spawn(c.receive) {
		c.shutDown(true)
		return nil, net.ErrClosed
	}
	return c, nil
}

// Close returns at once. Written bytes are still sent, within linger.
func (c *splice) Close() error {
	c.closeWithin(linger)
	return nil
}

func (c *splice) closeWithin(d time.Duration) {
	by := time.Now().Add(d)
	c.end(false)
	c.out.setReadDeadline(by)
	c.in.setWriteDeadline(longAgo)
	_ = c.sock.SetWriteDeadline(by)
}

func (c *splice) shutDown(hard bool) {
	if !hard {
		c.closeWithin(lastLinger)
		return
	}
	c.end(true)
	c.breakUp()
	reset(c.sock)
}

// send copies from the pipe to the socket, and closes the socket at the end.
func (c *splice) send() {
	defer c.endpoint.unregister(c)
	buf := make([]byte, 32<<10)
	for {
		n, err := c.out.read(buf)
		if err == nil {
			_, err = c.sock.Write(buf[:n])
		}
		switch {
		case err == nil:
		case err == io.EOF:
			_ = c.sock.Close()
			return
		default:
			c.out.closeReader()
			reset(c.sock)
			return
		}
	}
}

// receive copies from the socket to the pipe. It goes on reading after the reader has closed,
// because the kernel would otherwise reset the connection before send is done.
func (c *splice) receive() {
	buf := make([]byte, 32<<10)
	for listening := true; ; {
		n, err := c.sock.Read(buf)
		if n > 0 && listening {
			_, lost := c.in.write(buf[:n])
			listening = lost == nil
			if errors.Is(lost, syscall.ECONNRESET) {
				c.breakUp()
			}
		}
		switch {
		case err == nil:
		case err == io.EOF:
			c.in.closeWriter(io.EOF)
			return
		default:
			c.in.closeWriter(syscall.ECONNRESET)
			return
		}
	}
}
