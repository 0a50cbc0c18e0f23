package oserr

import (
	"net"
	"os"
	"syscall"
	"testing"
)

func TestErrorsOfWindowsAreRecognized(t *testing.T) {
	for _, c := range []struct {
		call   string
		number syscall.Errno
		kind   kind
	}{
		{"connectex", 10061, refused}, {"wsarecv", 10054, reset}, {"wsasend", 10053, reset}, {"bind", 10048, addressed},
		{"socket", 10024, files}, {"CreateFile", 32, locked}, {"WriteFile", 112, full}, {"WriteFile", 39, full}, {"WriteFile", 1295, full},
	} {
		err := &net.OpError{Op: c.call, Net: "tcp", Err: os.NewSyscallError(c.call, c.number)}
		if !c.kind.is(err, "windows") {
			t.Errorf("%s: %d is not recognized", c.call, c.number)
		}
		if c.kind.is(err, "linux") {
			t.Errorf("%s: %d is recognized on Linux, where it is something else", c.call, c.number)
		}
	}
}

func TestSimulatedFullDiskIsRecognizedOnWindows(t *testing.T) {
	if !full.is(syscall.ENOSPC, "windows") {
		t.Error("ENOSPC is not recognized")
	}
}

func TestErrorsOfThisSystemAreRecognized(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if second, err := net.Listen("tcp", l.Addr().String()); !AddressInUse(err) {
		t.Errorf("a second listener: %v, %v", second, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if c, err := net.Dial("tcp", l.Addr().String()); !Refused(err) {
		t.Errorf("a closed port: %v, %v", c, err)
	}
}
