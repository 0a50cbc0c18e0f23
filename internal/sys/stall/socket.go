package stall

import (
	"net"
	"runtime"
	"syscall"
)

// Outflow is the kernel's view of the bytes that were written to a socket.
type Outflow struct {
	// The peer has acknowledged Acked bytes, and not yet the Queued ones.
	Acked, Queued uint64
	// InFlight is set if some of the queued bytes wait for the network, and not for the reader.
	InFlight bool
}

// SocketOf follows the NetConn methods of c to a socket that [Observe] supports. It returns nil if there is none.
func SocketOf(c net.Conn) net.Conn {
	if _, ok := c.(syscall.Conn); ok && runtime.GOOS == "linux" {
		return c
	}
	if outer, ok := c.(interface{ NetConn() net.Conn }); ok {
		return SocketOf(outer.NetConn())
	}
	return nil
}
