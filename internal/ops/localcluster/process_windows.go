package localcluster

import (
	"errors"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/windows"

	"github.com/dialkv/dialkv/internal/sys/osproc"
)

// Windows has no signals. deliver maps these to its calls.
const (
	sigEnd    = syscall.SIGTERM
	sigKill   = syscall.SIGKILL
	sigPause  = syscall.Signal(19)
	sigResume = syscall.Signal(18)
)

// detached starts a process without a console, so that it outlives its parent and the terminal.
func detached() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{CreationFlags: windows.DETACHED_PROCESS | windows.CREATE_NEW_PROCESS_GROUP}
}

// inspect returns when the process with this pid started, as text that no later process with the
// same pid has, and whether it is paused. ok is false if there is no such process.
func inspect(pid int) (started string, paused, ok bool) {
	process, err := windows.OpenProcess(windows.PROCESS_QUERY_LIMITED_INFORMATION|windows.SYNCHRONIZE, false, uint32(pid))
	if err != nil {
		return "", false, false
	}
	defer windows.Close(process)
	var created, unused windows.Filetime
	if osproc.Exited(process) || windows.GetProcessTimes(process, &created, &unused, &unused, &unused) != nil {
		return "", false, false
	}
	return strconv.FormatInt(created.Nanoseconds(), 10), osproc.Suspended(pid), true
}

func (p Process) startedInLocalTime() bool { return false }

func deliver(p *os.Process, sig syscall.Signal) (err error) {
	switch {
	case sig == sigEnd:
		err = osproc.Terminate(p)
	case sig == sigKill:
		err = p.Kill()
	case sig == sigPause && !osproc.Suspended(p.Pid):
		err = osproc.Suspend(p.Pid)
	case sig == sigResume && osproc.Suspended(p.Pid):
		err = osproc.Resume(p.Pid)
	}
	if err != nil && exiting(p) {
		return nil // Windows denies access to such a process
	}
	return err
}

// exiting reports whether a process has begun to exit. It may still hold its files.
func exiting(p *os.Process) bool {
	const stillActive = 259
	code := uint32(stillActive)
	_ = p.WithHandle(func(handle uintptr) { _ = windows.GetExitCodeProcess(windows.Handle(handle), &code) })
	return code != stillActive
}

// lockFile locks a file, and waits while another process holds the lock.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	handle := windows.Handle(f.Fd())
	if err := windows.LockFileEx(handle, windows.LOCKFILE_EXCLUSIVE_LOCK, 0, 1, 0, new(windows.Overlapped)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() {
		_ = windows.UnlockFileEx(handle, 0, 1, 0, new(windows.Overlapped)) // closing alone may unlock it late
		_ = f.Close()
	}, nil
}
