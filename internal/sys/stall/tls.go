package stall

import "net"

// BelowTLS wraps the connection on which TLS will run, so that [OnArrival] can observe it. TLS delivers only whole
// records of up to 16 KiB, and one of them takes many seconds on a slow link that several connections share.
func BelowTLS(raw net.Conn) net.Conn { return &observed{Conn: raw, arrived: func() {}} }

// OnArrival makes c.Read call arrived whenever bytes arrive below TLS. It follows the NetConn methods of c and of
// the connections that c wraps, and does nothing if none of them is from [BelowTLS]. No Read may be in progress.
func OnArrival(c net.Conn, arrived func()) {
	switch c := c.(type) {
	case *observed:
		c.arrived = arrived
	case interface{ NetConn() net.Conn }:
		OnArrival(c.NetConn(), arrived)
	}
}

type observed struct {
	net.Conn
	arrived func()
}

func (o *observed) NetConn() net.Conn { return o.Conn }

func (o *observed) Read(b []byte) (int, error) {
	n, err := o.Conn.Read(b)
	if n > 0 {
		o.arrived()
	}
	return n, err
}
