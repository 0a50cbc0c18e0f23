//go:build unix

package system

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// brokenPipe returns a pipe whose reader has gone.
func brokenPipe(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	if err = errors.Join(err, r.Close()); err != nil {
		t.Fatal(err)
	}
	return w
}

// fullPipe returns a pipe that takes no further byte, and is never read.
func fullPipe(t *testing.T) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	raw, err := w.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) {
			for full := error(nil); full == nil; { // the descriptor does not block
				_, full = syscall.Write(int(fd), []byte{'\n'})
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestNodeOutlivesItsOutput(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pipe    func(*testing.T) *os.File
		dropped string
	}{"reader is gone": {brokenPipe, `[1-9]`}, "reader is stuck": {fullPipe, `0`}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program, listen, admin := kvctl(t), linktest.FreeAddr(t), linktest.FreeAddr(t)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			node := exec.CommandContext(ctx, program, "run-node", "--id", "n1", "--data", filepath.Join(t.TempDir(), "data"),
				"--new-cluster", "--listen", listen, "--gossip", linktest.FreeAddr(t), "--admin", admin)
			pipe := c.pipe(t)
			node.Stdout, node.Stderr = pipe, pipe
			if err := errors.Join(node.Start(), pipe.Close()); err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 1)
			go func() { ended <- node.Wait(); cancel() }()

			ready := regexp.MustCompile(`(?m)^kv_node_ready 1$`)
			for !ready.Match(metricsAt(ctx, admin)) {
				if sleep.For(ctx, 20*time.Millisecond) != nil {
					t.Fatalf("the node was never ready, and has ended with %v", <-ended)
				}
			}
			if err := node.Process.Signal(syscall.SIGHUP); err != nil {
				t.Fatal(err)
			}
			output(t, t.TempDir(), program, "keyspace", "create", "orders", "--mode", "cp", "--seeds", listen, "--timeout", "1m")
			if want := `(?m)^kv_node_output_dropped_lines_total ` + c.dropped; !regexp.MustCompile(want).Match(metricsAt(ctx, admin)) {
				t.Errorf("the metrics do not match %s", want)
			}
			if err := errors.Join(node.Process.Signal(syscall.SIGTERM), <-ended); err != nil {
				t.Error(err)
			}
		})
	}
}

// metricsAt returns the metrics of a node, or nil if it does not answer.
func metricsAt(ctx context.Context, admin string) []byte {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+admin+"/metrics", nil)
	if err != nil {
		return nil
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return text
}
