package stall

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// LimitUnsent lets a Writer see the progress of a TCP connection in small steps. By default Linux wakes a blocked
// writer only when a third of the send buffer is free, which can be over a megabyte. Bytes in flight are not limited.
func LimitUnsent(conn net.Conn) {
	tcp, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := tcp.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // the connection also works without the option
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 4*Large)
		})
	}
}
