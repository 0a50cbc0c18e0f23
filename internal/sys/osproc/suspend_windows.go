package osproc

import (
	"os"
	"unsafe"

	"golang.org/x/sys/windows"
)

// The Windows API suspends only single threads. These calls of the native API cover a whole process.
var (
	ntdll                    = windows.NewLazySystemDLL("ntdll.dll")
	ntSuspendProcess         = ntdll.NewProc("NtSuspendProcess")
	ntResumeProcess          = ntdll.NewProc("NtResumeProcess")
	ntGetNextThread          = ntdll.NewProc("NtGetNextThread")
	ntQueryInformationThread = ntdll.NewProc("NtQueryInformationThread")
)

// Suspend stops all threads of a process. Unlike SIGSTOP, each call needs a Resume of its own.
func Suspend(pid int) error { return callOnProcess(ntSuspendProcess, pid) }

// Resume continues a suspended process. It must not be called for a running one: it could continue a thread that
// the Go runtime has suspended in order to preempt it.
func Resume(pid int) error { return callOnProcess(ntResumeProcess, pid) }

func callOnProcess(call *windows.LazyProc, pid int) error {
	process, err := windows.OpenProcess(windows.PROCESS_SUSPEND_RESUME, false, uint32(pid))
	if err != nil {
		return os.NewSyscallError("OpenProcess", err)
	}
	defer windows.Close(process)
	if status, _, _ := call.Call(uintptr(process)); status != 0 {
		return os.NewSyscallError(call.Name, windows.NTStatus(status).Errno())
	}
	return nil
}

// Suspended reports whether all threads of a process are suspended. It returns at the first thread that runs.
func Suspended(pid int) bool {
	process, err := windows.OpenProcess(windows.PROCESS_QUERY_INFORMATION, false, uint32(pid))
	if err != nil {
		return false
	}
	defer windows.Close(process)
	found := false
	for thread := nextThread(process, 0); thread != 0; thread = nextThread(process, thread) {
		defer windows.Close(thread)
		if Exited(thread) {
			continue
		}
		if suspendCount(thread) == 0 {
			return false
		}
		found = true
	}
	return found
}

// Exited reports whether the process or the thread of a handle has exited. The handle needs SYNCHRONIZE access.
func Exited(handle windows.Handle) bool {
	state, _ := windows.WaitForSingleObject(handle, 0) // after an error, state is WAIT_FAILED
	return state == windows.WAIT_OBJECT_0
}

// nextThread opens the thread after the given one, or the first thread after 0. It returns 0 after the last one.
func nextThread(process, thread windows.Handle) (next windows.Handle) {
	const access = windows.THREAD_QUERY_INFORMATION | windows.SYNCHRONIZE
	if status, _, _ := ntGetNextThread.Call(uintptr(process), uintptr(thread), access, 0, 0, uintptr(unsafe.Pointer(&next))); status != 0 {
		return 0
	}
	return next
}

// suspendCount returns how often a thread is suspended, or 0 if that cannot be read.
func suspendCount(thread windows.Handle) (count uint32) {
	const threadSuspendCount = 35 // of THREADINFOCLASS
	_, _, _ = ntQueryInformationThread.Call(uintptr(thread), threadSuspendCount, uintptr(unsafe.Pointer(&count)), unsafe.Sizeof(count), 0)
	return count
}
