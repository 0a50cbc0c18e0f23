//go:build unix

package system

import (
	"bufio"
	"context"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The nodes of a plain cluster get certificates one after the other, first with --accept-plain, and
// its clients in between. No call fails, and no acknowledged write is lost.
func TestPlainClusterGetsCertificatesWhileInUse(t *testing.T) {
	linktest.Long(t)
	t.Run("this release", func(t *testing.T) { certify(t, kvctl(t)) })
	t.Run("from the released programs", func(t *testing.T) { certify(t, releasedKvctl(t, lastRelease)) })
}

// certify starts three nodes of the program without certificates, and restarts them with.
func certify(t *testing.T, before string) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	kv := func(args ...string) string { t.Helper(); return string(output(t, in("home"), kvctl(t), args...)) }
	names, seeds, nodes := []string{"n1", "n2", "n3"}, []string{linktest.FreeAddr(t), linktest.FreeAddr(t)}, map[string]*handNode{}
	for i, name := range names {
		listen := append(seeds, linktest.FreeAddr(t))[i]
		nodes[name] = &handNode{flags: []string{"--id", name, "--data", in("data-" + name), "--listen", listen, "--gossip", linktest.FreeAddr(t)}}
		if i > 0 {
			nodes[name].flags = append(nodes[name].flags, "--join", seeds[0])
		}
		nodes[name].start(t, before)
	}
	kv("keyspace", "create", "orders", "--mode", "cp", "--groups", "2", "--seeds", seeds[0])
	kv("keyspace", "create", "carts", "--mode", "ap", "--seeds", seeds[0])

	var cluster struct{ Name string }
	if err := json.Unmarshal([]byte(kv("cluster", "status", "--seeds", seeds[0], "-o", "json")), &cluster); err != nil {
		t.Fatal(err)
	}
	kv("cert", "ca", in("ca"), "--cluster", cluster.Name)
	kv("cert", "client", "alice", "--ca", in("ca"), "--out", in("alice"))
	for _, name := range names {
		kv("cert", "node", name, "--ca", in("ca"), "--out", in(name))
	}

	plain := useCluster(t, client.Config{Seeds: seeds})
	for _, name := range names {
		nodes[name].restart(t, kvctl(t), "--certs", in(name), "--accept-plain")
		plain.awaitWrites(t)
	}
	status := []string{"cluster", "status", "--seeds", seeds[0], "--certs", in("alice")}
	if status := kv(status...); !strings.Contains(status, "may pass as a node") {
		t.Errorf("nobody is told that plain connections are accepted:\n%s", status)
	}
	secure := useCluster(t, client.Config{Seeds: seeds, Certs: in("alice")})
	secure.awaitWrites(t)
	plain.stop()
	for _, name := range []string{"n2", "n3", "n1"} {
		nodes[name].restart(t, kvctl(t), "--certs", in(name))
		secure.awaitWrites(t)
	}
	secure.stop()
	plain.verify(t, secure.client)
	secure.verify(t, secure.client)

	if status := kv(status...); strings.Contains(status, "may pass as a node") {
		t.Errorf("plain connections are still accepted:\n%s", status)
	}
}

// handNode is a node that was started by hand.
type handNode struct {
	flags []string
	stop  func(t *testing.T)
}

// start runs the node with further flags, and returns when it serves.
func (n *handNode) start(t *testing.T, program string, flags ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, slices.Concat([]string{"run-node"}, n.flags, flags)...)
	terminate := func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Cancel = terminate
	log := new(strings.Builder)
	cmd.Stderr = log
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // the context of the test has ended, and the node with it
		if t.Failed() {
			t.Logf("the log of %s %q:\n%s", n.flags[1], flags, log)
		}
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil || line != "ready\n" {
		t.Fatalf("node %s says %q (%v)", n.flags[1], line, err)
	}
	n.stop = func(t *testing.T) {
		t.Helper()
		_ = terminate()
		if err := cmd.Wait(); err != nil {
			t.Fatalf("node %s ends with %v", n.flags[1], err)
		}
	}
}

// restart ends the node and starts it with other flags.
func (n *handNode) restart(t *testing.T, program string, flags ...string) {
	t.Helper()
	n.stop(t)
	n.start(t, program, flags...)
}

// usage is a client that reads and writes both keyspaces without a pause.
type usage struct {
	client  *client.Client
	writers []*writers
	stopped atomic.Bool
}

// useCluster starts to read and write. Each call that fails before stop is an error of the test. The
// client is patient: in every rolling restart a cp group has no leader for a moment, and reads on ap
// wait for writes that only the restarted node has.
func useCluster(t *testing.T, cfg client.Config) *usage {
	t.Helper()
	cfg.Timeout, cfg.Attempts, cfg.Resilience.Budget = 15*time.Second, 100, 1
	u := new(usage)
	cfg.Observe.Call = func(e client.CallEvent) {
		if e.Err != nil && !u.stopped.Load() {
			t.Errorf("%s in %s fails after %s: %v", e.Op, e.Keyspace, e.Took, e.Err)
		}
	}
	c, err := client.Open(context.WithoutCancel(t.Context()), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // the nodes may have ended
	u.client, u.writers = c, []*writers{startWriters(t, c, "orders", 1), startWriters(t, c, "carts", 1)}
	t.Cleanup(u.stop)
	return u
}

func (u *usage) stop() {
	u.stopped.Store(true)
	for _, w := range u.writers {
		w.stop()
	}
}

// verify reads back every acknowledged write through another client.
func (u *usage) verify(t *testing.T, c *client.Client) {
	t.Helper()
	for _, w := range u.writers {
		w.verify(t, c.Keyspace(w.keyspace.Name()))
	}
}

// awaitWrites waits until both keyspaces take writes.
func (u *usage) awaitWrites(t *testing.T) {
	t.Helper()
	for _, w := range u.writers {
		w.awaitWrites(t, 100)
	}
}
