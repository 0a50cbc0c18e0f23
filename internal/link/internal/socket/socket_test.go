package socket

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/net/nettest"

	"github.com/dialkv/dialkv/internal/sys/oserr"
)

func pipe() (a, b net.Conn, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, nil, err
	}
	defer l.Close()
	if a, err = net.Dial("tcp", l.Addr().String()); err == nil {
		b, err = l.Accept()
	}
	return Direct(a), Direct(b), func() { _, _ = a.Close(), b.Close() }, err
}

func connected(t *testing.T) (a, b net.Conn) {
	a, b, stop, err := pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return a, b
}

func TestDirectIsANetConn(t *testing.T) { nettest.TestConn(t, pipe) }

func TestWriteLargerThanTheSocketBufferArrivesWhole(t *testing.T) {
	a, b := connected(t)
	sent := make([]byte, 16<<20)
	_, _ = rand.Read(sent)
	go func() {
		defer a.Close()
		if n, err := a.Write(sent); n != len(sent) || err != nil {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	}()
	if got, err := io.ReadAll(b); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("read %d bytes: %v", len(got), err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	for want, cause := range map[error]func(own, other net.Conn) error{
		os.ErrDeadlineExceeded: func(own, _ net.Conn) error { return own.SetDeadline(time.Unix(1, 0)) },
		net.ErrClosed:          func(own, _ net.Conn) error { return own.Close() },
		syscall.ECONNRESET: func(_, other net.Conn) error {
			return errors.Join(other.(interface{ SetLinger(int) error }).SetLinger(0), other.Close())
		},
	} {
		own, other := connected(t)
		if err := cause(own, other); err != nil {
			t.Fatal(err)
		}
		_, err := own.Read(make([]byte, 1))
		same := errors.Is(err, want) || oserr.Reset(want) && oserr.Reset(err) // Windows has another number
		if e, ok := err.(*net.OpError); !ok || e.Op != "read" || !same {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}
