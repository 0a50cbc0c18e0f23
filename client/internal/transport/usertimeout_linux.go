package transport

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// setUserTimeout makes the kernel end a connection on which sent data stays unacknowledged for so long.
// gRPC does this itself, but only for a *net.TCPConn, and not for a connection that wraps one.
func setUserTimeout(raw net.Conn, after time.Duration) {
	tcp, ok := raw.(*net.TCPConn)
	if !ok {
		return
	}
	if c, err := tcp.SyscallConn(); err == nil {
		_ = c.Control(func(fd uintptr) { // without it, the keepalive of gRPC ends the connection later
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(after.Milliseconds()))
		})
	}
}
