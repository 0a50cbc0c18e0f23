//go:build !race

package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxTransfer limits the bytes of one system call, which the garbage collector cannot interrupt.
const maxTransfer = 256 << 10

// Direct returns a connection that behaves as c does, with the same errors. If c is not a *net.TCPConn, it
// returns c.
func Direct(c net.Conn) net.Conn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	d := &direct{TCPConn: tcp, raw: raw}
	d.in.try, d.out.try = d.in.read, d.out.write
	return d
}

type direct struct {
	*net.TCPConn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the read or the write that is in progress.
type transfer struct {
	try func(fd uintptr) (done bool) // read or write, kept so that a call allocates nothing

	mu    sync.Mutex // held for the whole call
	b     []byte
	n     int // bytes of b that were transferred
	errno syscall.Errno
}

func (d *direct) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return d.TCPConn.Read(b)
	}
	n, err := d.in.run(d.raw.Read, b)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, d.opError("read", err)
}

func (d *direct) Write(b []byte) (int, error) {
	n, err := d.out.run(d.raw.Write, b)
	return n, d.opError("write", err)
}

// opError returns err as package net would.
func (d *direct) opError(op string, err error) error {
	if err == nil {
		return nil
	}
	if wrapped, ok := errors.AsType[*net.OpError](err); ok {
		err = wrapped.Err
	} else {
		err = os.NewSyscallError(op, err)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: d.LocalAddr(), Addr: d.RemoteAddr(), Err: err}
}

// run transfers b. poll calls try whenever the socket is ready, until it is done.
func (t *transfer) run(poll func(try func(fd uintptr) bool) error, b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.b, t.n, t.errno = b, 0, 0
	err := poll(t.try)
	t.b = nil
	if err == nil && t.errno != 0 {
		err = t.errno
	}
	return t.n, err
}

func (t *transfer) read(fd uintptr) bool {
	t.call(syscall.SYS_READ, fd)
	return t.errno != syscall.EAGAIN
}

func (t *transfer) write(fd uintptr) bool {
	for t.errno = 0; t.errno == 0 && t.n < len(t.b); {
		t.call(syscall.SYS_WRITE, fd)
	}
	return t.errno != syscall.EAGAIN
}

// call makes a system call for the rest of b, which must not be empty.
func (t *transfer) call(trap, fd uintptr) {
	var n uintptr
	for t.errno = syscall.EINTR; t.errno == syscall.EINTR; {
		n, _, t.errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&t.b[t.n])), uintptr(min(len(t.b)-t.n, maxTransfer)))
	}
	if t.errno == 0 {
		t.n += int(n)
	}
}
