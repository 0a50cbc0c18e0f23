//go:build unix

package localcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
)

// Signals that are sent to nodes.
const (
	sigEnd    = syscall.SIGTERM
	sigKill   = syscall.SIGKILL
	sigPause  = syscall.SIGSTOP
	sigResume = syscall.SIGCONT
)

// detached starts a process in a session of its own, so that it outlives its parent and the
// terminal.
func detached() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

// inspect returns when the process with this pid started, as text that no later process with the
// same pid has, and whether it is paused. ok is false if there is no such process. If the process
// is a dead child of ours, inspect reaps it.
func inspect(pid int) (started string, paused, ok bool) {
	if pid <= 0 {
		return "", false, false
	}
	started, state := fromProc(pid)
	if started == "" && !hasProc() {
		started, state = fromPS(pid)
	}
	if state == 'Z' || state == 'X' {
		var status syscall.WaitStatus
		_, _ = syscall.Wait4(pid, &status, syscall.WNOHANG, nil) // fails if it is not our child
		return "", false, false
	}
	return started, state == 'T', started != ""
}

// fromProc reads fields 3 (state) and 22 (start, in ticks since the machine booted) of proc(5),
// which come after the command in brackets.
func fromProc(pid int) (started string, state byte) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return "", 0
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	began, state := readStat(string(stat))
	if err != nil || began == "" {
		return "", 0
	}
	return strings.TrimSpace(string(boot)) + "/" + began, state
}

// readStat also reads field 20, the number of threads. A process is dead when its last thread has
// ended, and until then it holds its files and their locks.
func readStat(stat string) (began string, state byte) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 {
		return "", 0
	}
	if state = fields[0][0]; state == 'Z' && fields[17] != "0" && fields[17] != "1" {
		state = 'D' // it waits for its other threads
	}
	return fields[19], state
}

func hasProc() bool {
	_, err := os.Stat("/proc/self/stat")
	return err == nil
}

// fromPS asks ps, on systems without /proc. The result does not depend on the time zone or the locale.
func fromPS(pid int) (started string, state byte) { return runPS(pid, "TZ=UTC0", "LC_ALL=C") }

// startedInLocalTime reports whether p.Started is the start of the process in the user's time zone and locale.
// Earlier releases record it in that form on systems without /proc.
func (p Process) startedInLocalTime() bool {
	if hasProc() {
		return false
	}
	started, _ := runPS(p.PID)
	return started != "" && started == p.Started
}

// runPS runs ps with additional environment variables.
func runPS(pid int, env ...string) (started string, state byte) {
	cmd := exec.Command("ps", "-o", "state=,lstart=", "-p", strconv.Itoa(pid))
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.Output()
	condition, began, ok := strings.Cut(strings.TrimSpace(string(out)), " ")
	if err != nil || !ok {
		return "", 0
	}
	return strings.TrimSpace(began), condition[0]
}

func deliver(p *os.Process, sig syscall.Signal) error { return p.Signal(sig) }

// lockFile locks a file, and waits while another process holds the lock.
func lockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	for {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		if err == nil {
			return func() { _ = f.Close() }, nil // closing the file unlocks it
		}
		if !errors.Is(err, syscall.EINTR) {
			return nil, errors.Join(err, f.Close())
		}
	}
}
