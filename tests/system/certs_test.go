//go:build unix

package system

import (
	"bufio"
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// startNode starts a node by hand and returns when it serves. The node ends with the test, or when
// stop is called.
func startNode(t *testing.T, args ...string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cmd := exec.CommandContext(ctx, kvctl(t), append([]string{"run-node"}, args...)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	log := new(strings.Builder)
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = sync.OnceFunc(func() { cancel(); _ = cmd.Wait() })
	t.Cleanup(stop)
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
		_ = cmd.Wait()
		t.Fatalf("the node says %q (%v) and logs\n%s", line, err, log)
	}
	return stop
}

// Nodes and clients with certificates of one CA work together, also while these are replaced, and
// nobody else is let in.
func TestOnlyThoseWithCertificatesAreLetIn(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	kv := func(want int, words ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), kvctl(t), words...)
		out, _ := cmd.CombinedOutput() // the status is compared
		if got := cmd.ProcessState.ExitCode(); got != want {
			t.Fatalf("kvctl %s ends with %d, want %d:\n%s", strings.Join(words, " "), got, want, out)
		}
		return string(out)
	}
	kv(0, "cert", "ca", in("ca"))
	kv(0, "cert", "ca", in("foreign"))
	kv(0, "cert", "client", "alice", "--ca", in("ca"), "--out", in("alice"))
	kv(0, "cert", "client", "mallory", "--ca", in("foreign"), "--out", in("mallory"))
	first, last, join := linktest.FreeAddr(t), "", "--new-cluster"
	for i, node := range []string{"n1", "n2", "n3"} {
		kv(0, "cert", "node", node, "--ca", in("ca"), "--out", in(node))
		listen := first
		if i > 0 {
			listen, join = linktest.FreeAddr(t), "--join="+first
		}
		last = listen
		startNode(t, "--id", node, "--data", in("data-"+node), "--listen", listen, "--gossip", linktest.FreeAddr(t), "--certs", in(node), join)
	}
	alice := []string{"--seeds", first, "--certs", in("alice")}
	kv(0, append(alice, "keyspace", "create", "orders", "--mode", "cp")...)
	kv(0, append(alice, "put", "orders/42", "paid")...)
	if got := kv(0, append(alice, "get", "orders/42")...); strings.TrimSpace(got) != "paid" {
		t.Errorf("alice reads %q", got)
	}
	kv(0, append(alice, "cluster", "status")...) // through the admin API of each node

	for name, flags := range map[string][]string{"without a certificate": {"--seeds", first}, "with one of another CA": {"--seeds", first, "--certs", in("mallory")}} {
		cmd := exec.CommandContext(t.Context(), kvctl(t), append(flags, "get", "orders/42")...)
		out, err := cmd.CombinedOutput()
		if err == nil || strings.Contains(string(out), "paid") || !strings.Contains(string(out), "--certs") {
			t.Errorf("a client %s gets %s", name, out)
		}
	}
	if out := kv(2, "run-node", "--id", "n4", "--data", in("data-n4"), "--listen", linktest.FreeAddr(t), "--gossip", linktest.FreeAddr(t), "--certs", in("alice"), "--join", first); !strings.Contains(out, "not that of this node") {
		t.Errorf("a client's certificate for a node: %s", out)
	}

	// The files are replaced while the node runs.
	kv(0, "cert", "node", "n1", "--ca", in("ca"), "--out", in("n1"), "--days", "10")
	for deadline := time.Now().Add(30 * time.Second); !strings.Contains(kv(0, append(alice, "cluster", "status")...), "the certificate expires on"); {
		if time.Now().After(deadline) {
			t.Fatal("nobody is told that the certificate ends soon")
		}
	}
	if got := kv(0, append(alice, "get", "orders/42")...); strings.TrimSpace(got) != "paid" {
		t.Errorf("with a new certificate alice reads %q", got)
	}

	kv(0, append(alice, "cluster", "remove", "n3")...)
	for deadline := time.Now().Add(30 * time.Second); ; {
		conn, err := net.Dial("tcp", last)
		if err != nil {
			break // the node has ended by itself
		}
		_ = conn.Close()
		if time.Now().After(deadline) {
			t.Fatal("a node that was removed goes on")
		}
	}
}
