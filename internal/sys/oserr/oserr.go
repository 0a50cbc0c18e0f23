// Package oserr recognizes errors of the operating system whose numbers are others on Windows.
// There package syscall has numbers of its own for ECONNREFUSED and the like, which no call of
// Windows returns.
package oserr

import (
	"errors"
	"os"
	"runtime"
	"slices"
	"syscall"
)

// kind is an error with its numbers on Unix and on Windows.
type kind struct{ unix, windows []syscall.Errno }

var (
	refused   = kind{[]syscall.Errno{syscall.ECONNREFUSED}, []syscall.Errno{10061}}                     // WSAECONNREFUSED
	reset     = kind{[]syscall.Errno{syscall.ECONNRESET, syscall.EPIPE}, []syscall.Errno{10054, 10053}} // WSAECONNRESET, WSAECONNABORTED
	addressed = kind{[]syscall.Errno{syscall.EADDRINUSE}, []syscall.Errno{10048}}                       // WSAEADDRINUSE
	files     = kind{[]syscall.Errno{syscall.EMFILE, syscall.ENFILE}, []syscall.Errno{10024, 4}}        // WSAEMFILE, ERROR_TOO_MANY_OPEN_FILES
	locked    = kind{[]syscall.Errno{syscall.EAGAIN, syscall.EWOULDBLOCK}, []syscall.Errno{32, 33}}     // ERROR_SHARING_VIOLATION, ERROR_LOCK_VIOLATION
	full      = kind{[]syscall.Errno{syscall.ENOSPC, syscall.EDQUOT}, []syscall.Errno{112, 39, 1295}}   // ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL, ERROR_DISK_QUOTA_EXCEEDED
)

// Refused reports whether nothing listens at the address that was dialled.
func Refused(err error) bool { return refused.is(err, runtime.GOOS) }

// Reset reports whether the other end, or the network, has ended a connection.
func Reset(err error) bool { return reset.is(err, runtime.GOOS) }

// AddressInUse reports whether another socket has the address that was to be bound.
func AddressInUse(err error) bool { return addressed.is(err, runtime.GOOS) }

// TooManyFiles reports whether the process or the system may not open more files.
func TooManyFiles(err error) bool { return files.is(err, runtime.GOOS) }

// Locked reports whether another process holds the lock of a file.
func Locked(err error) bool { return locked.is(err, runtime.GOOS) }

// DiskFull reports whether a disk has no space left, or a quota is used up.
func DiskFull(err error) bool { return full.is(err, runtime.GOOS) }

// is also recognizes the numbers of Unix on Windows, because simulated connections and disks use them.
func (k kind) is(err error, system string) bool {
	same := func(number syscall.Errno) bool { return errors.Is(err, number) }
	return slices.ContainsFunc(k.unix, same) || system == "windows" && slices.ContainsFunc(k.windows, same)
}

// BindAdvice returns what to try after an address could not be bound with err. It returns def if
// the address is neither in use nor privileged.
func BindAdvice(err error, def string) string {
	switch {
	case AddressInUse(err):
		return "another port, or stop what holds this one, which this shows: " + listeners(runtime.GOOS)
	case errors.Is(err, os.ErrPermission):
		return "a port above 1023"
	}
	return def
}

// listeners returns a command that shows which processes listen at which ports.
func listeners(system string) string {
	switch system {
	case "windows":
		return "netstat -abno"
	case "darwin":
		return "lsof -nP -iTCP -iUDP"
	}
	return "ss -ltnup"
}
