//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

// A parent must get its signal before its children: otherwise a script goes on with its next step.
func TestFamilyHasParentsBeforeChildren(t *testing.T) {
	const root, generations = 100, 50
	table := map[int]process{7: {parent: 1, began: "another's"}}
	f := family{root: root}
	for pid := root; pid > root-generations; pid-- {
		table[pid-1] = process{parent: pid, began: "now"}
		if pid == root-generations/2 {
			f.update(table) // the rest starts later
		}
	}
	f.update(table)
	if len(f.members) != generations {
		t.Fatalf("%d members, want %d", len(f.members), generations)
	}
	for i, m := range f.members {
		if m.pid != root-1-i {
			t.Fatalf("place %d has process %d, want its parent first: %+v", i, m.pid, f.members)
		}
	}
}

// A process is found through its parents, even after they have ended, both with ps and in /proc.
func TestFamilyRemembersOrphans(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "sh -c 'echo $$; exec sleep 600' & read x")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	var orphan int
	if _, err := fmt.Fscanln(out, &orphan); err != nil {
		t.Fatal(err)
	}
	f := family{root: cmd.Process.Pid}
	if n := f.refresh(); n != 1 || f.members[0].pid != orphan {
		t.Errorf("got %+v, want process %d", f.members, orphan)
	}
	if p := psTable()[orphan]; p.parent != cmd.Process.Pid {
		t.Errorf("to ps the parent of %d is %d, want %d", orphan, p.parent, cmd.Process.Pid)
	}
	_ = in.Close()
	_, _ = cmd.Process.Wait()
	if n := f.refresh(); n != 1 {
		t.Errorf("%d members after the parent has ended, want 1", n)
	}
	f.signal(syscall.SIGKILL)
	for f.refresh() > 0 {
		if t.Context().Err() != nil {
			t.Fatal("it still runs")
		}
	}
}

// startHeld runs a shell script as the work under a lock, with a lease of an hour.
func startHeld(t *testing.T, script string) (*holder, *heldWork) {
	t.Helper()
	a, _, _ := quiet(nil)
	h := &holder{access: access{app: a}, what: "lock", name: "deploy", command: []string{"sh", "-c", script}}
	w, err := startWork(t.Context(), a, h.command, os.Environ(), workOrder{Sent: time.Now(), Term: time.Hour, Kill: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return h, w
}

// A command that ignores SIGTERM is killed when its lock is lost.
func TestLostLockKillsCommandThatIgnoresSIGTERM(t *testing.T) {
	h, w := startHeld(t, `trap "" TERM; while :; do sleep 1; done`)
	lost := make(chan struct{})
	close(lost)
	if err := h.waitForWork(t.Context(), lost, w); !errors.As(err, new(errLost)) {
		t.Errorf("got %v", err)
	}
}

func TestCommandStatusIsAsInShell(t *testing.T) {
	for script, want := range map[string]int{"exit 0": 0, "exit 9": 9, "kill -9 $$": 137, "exec no/such/program": 127} {
		h, w := startHeld(t, script)
		if err := h.waitForWork(t.Context(), make(chan struct{}), w); exitCode(err) != want {
			t.Errorf("%s: status %d, %v", script, exitCode(err), err)
		}
	}
	ctx, interrupt := context.WithCancel(t.Context())
	interrupt()
	h, w := startHeld(t, "exec sleep 60")
	if err := h.waitForWork(ctx, make(chan struct{}), w); exitCode(err) != 128+15 {
		t.Errorf("an interrupted command ended with %v", err)
	}
}

func TestKilledSupervisorIsAnError(t *testing.T) {
	h, w := startHeld(t, "kill -9 $PPID; exec sleep 60")
	if err := h.waitForWork(t.Context(), make(chan struct{}), w); exitCode(err) != 1 || !strings.Contains(err.Error(), "supervisor") {
		t.Errorf("got %v", err)
	}
}

// If the lock was lost before the command ended, the result is errLost, whatever the command's
// status.
func TestReleaseReportsLostLock(t *testing.T) {
	a, _, _ := quiet(nil)
	h := &holder{access: access{app: a}, what: "lock", name: "deploy"}
	for released, want := range map[error]int{nil: 9, store.NotFound: 1, store.Unavailable: 9} {
		got := holding{release: func(context.Context) error { return released }}
		if err := h.release(t.Context(), got, exitStatus(9)); exitCode(err) != want || errors.Is(err, errReported) == (want == 1) {
			t.Errorf("%v: status %d, %v", released, exitCode(err), err)
		}
	}
}
