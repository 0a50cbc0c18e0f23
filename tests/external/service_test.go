//go:build unix

package external

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/nodeflags"
)

// TestMain lets the test binary act as kvnode.
func TestMain(m *testing.M) {
	if os.Args[0] != "kvnode" {
		m.Run()
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	os.Exit(nodeflags.ExitCode(nodeflags.Run(ctx, os.Args[1:], os.Getenv, os.Stdout, nodeflags.NewOutput(os.Stderr), nil)))
}

func TestNodeNotifiesSystemdAndAnswersHealth(t *testing.T) {
	dir, err := os.MkdirTemp("", "kvnode") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	socket := filepath.Join(dir, "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	if err := systemd.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	await := func(want ...string) {
		t.Helper()
		for got := map[string]bool{}; ; {
			state := make([]byte, 4096)
			n, err := systemd.Read(state)
			if err != nil {
				t.Fatalf("systemd was told %v, not all of %v: %v", got, want, err)
			}
			got[string(state[:n])] = true
			missing := 0
			for _, state := range want {
				if !got[state] {
					missing++
				}
			}
			if missing == 0 {
				return
			}
		}
	}

	admin := linktest.FreeAddr(t)
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	kvnode := exec.CommandContext(t.Context(), program)
	kvnode.Args = []string{"kvnode", "--id", "n1", "--data", filepath.Join(dir, "data"), "--new-cluster", "--listen", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--admin", admin}
	kvnode.Env = append(os.Environ(), "NOTIFY_SOCKET="+socket, "WATCHDOG_USEC=20000")
	var log strings.Builder
	kvnode.Stderr = &log
	if err := kvnode.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if t.Failed() {
			_ = kvnode.Process.Kill()
			_ = kvnode.Wait()
			t.Log(log.String())
		}
	}()
	await("READY=1", "WATCHDOG=1", "STATUS=ready")
	var out strings.Builder
	noEnv := func(string) string { return "" }
	if err := nodeflags.Run(t.Context(), []string{"--health", "--admin", admin}, noEnv, &out, nodeflags.NewOutput(io.Discard), nil); err != nil || out.String() != "n1 is ready\n" {
		t.Errorf("health: %q, %v", out.String(), err)
	}
	if err := kvnode.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	await("STOPPING=1")
	if err := kvnode.Wait(); err != nil {
		t.Error(err)
	}
}
