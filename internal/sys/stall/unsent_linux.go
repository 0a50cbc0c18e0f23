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
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, 4*piece)
		})
	}
}

// Observe returns a function that samples a result of SocketOf, even after it was closed. The connection lasts until stop is
// called. A sample that fails is zero.
func Observe(s net.Conn) (sample func() Outflow, stop func()) {
	own := -1
	if raw, err := s.(syscall.Conn).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { own, _ = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	}
	return func() Outflow {
		info, err := unix.GetsockoptTCPInfo(own, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return Outflow{}
		}
		queued, _ := unix.IoctlGetUint32(own, unix.SIOCOUTQ)
		dropped := info.State != unix.BPF_TCP_CLOSE && queued > 0 && info.Snd_wnd >= info.Snd_mss // by a full queue of this host
		return Outflow{info.Bytes_acked, uint64(queued), info.Unacked > 0 || dropped}
	}, func() { _ = unix.Close(own) }
}
