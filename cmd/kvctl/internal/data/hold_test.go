//go:build unix

// Not on Windows: the tests need sh and signals; package supervisor has tests for Windows.

package data

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/supervisor"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
	"github.com/dialkv/dialkv/store"
)

// TestMain lets the test binary act as kvctl lock, because kvctl starts itself to supervise the command
// under a lock.
func TestMain(m *testing.M) {
	if os.Args[0] != "kvctl" {
		m.Run()
		return
	}
	ui, _, _ := quiet()
	cmd := New(ui, nil).Lock()
	cmd.SetArgs(os.Args[2:])
	os.Exit(exitCode(cmd.Execute()))
}

// exitCode returns the status with which kvctl exits after err.
func exitCode(err error) int {
	if status := cli.ExitStatus(0); errors.As(err, &status) {
		return int(status)
	}
	return nodeflags.ExitCode(err)
}

// startHeld runs a shell script as the work under a lock, with a lease of an hour.
func startHeld(t *testing.T, script string) (*holder, *supervisor.Work) {
	t.Helper()
	ui, _, _ := quiet()
	h := &holder{access: access{ui: ui}, what: "lock", name: "deploy", command: []string{"sh", "-c", script}}
	w, err := supervisor.Start(t.Context(), supervisor.Command{Args: h.command, Env: os.Environ(), Stdin: ui.In, Stdout: ui.Out, Stderr: ui.Err}, supervisor.Order{Sent: time.Now(), Term: time.Hour, Kill: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return h, w
}

// A command that ignores SIGTERM is killed when its lock is lost.
func TestLostLockKillsCommandThatIgnoresSIGTERM(t *testing.T) {
	linktest.Large(t) // it starts processes
	h, w := startHeld(t, `trap "" TERM; while :; do sleep 1; done`)
	lost := make(chan struct{})
	close(lost)
	if err := h.waitForWork(t.Context(), lost, w); !errors.As(err, new(errLost)) {
		t.Errorf("got %v", err)
	}
}

func TestCommandStatusIsAsInShell(t *testing.T) {
	linktest.Large(t) // it starts processes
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
	linktest.Large(t) // it starts processes
	h, w := startHeld(t, "kill -9 $PPID; exec sleep 60")
	if err := h.waitForWork(t.Context(), make(chan struct{}), w); exitCode(err) != 1 || !strings.Contains(err.Error(), "supervisor") {
		t.Errorf("got %v", err)
	}
}

// If the lock was lost before the command ended, the result is errLost, whatever the command's
// status.
func TestReleaseReportsLostLock(t *testing.T) {
	ui, _, _ := quiet()
	h := &holder{access: access{ui: ui}, what: "lock", name: "deploy"}
	for released, want := range map[error]int{nil: 9, store.NotFound: 1, store.Unavailable: 9} {
		got := holding{release: func(context.Context) error { return released }}
		if err := h.release(t.Context(), got, cli.ExitStatus(9)); exitCode(err) != want || errors.Is(err, cli.ErrReported) == (want == 1) {
			t.Errorf("%v: status %d, %v", released, exitCode(err), err)
		}
	}
}
