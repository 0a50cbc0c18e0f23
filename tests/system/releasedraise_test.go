//go:build unix

package system

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// These releases have no rolling upgrade to this one. Directories of 0.1.0 name their peers only in the catalog.
func TestReleasedOldClusterIsRaisedOnlyWithoutOldNodes(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"0.1.0", "0.6.0"} {
		t.Run(release, func(t *testing.T) { raiseOldCluster(t, releasedKvctl(t, release)) })
	}
}

func raiseOldCluster(t *testing.T, released string) {
	dir := t.TempDir()
	home, data := filepath.Join(dir, "home"), func(node string) string { return filepath.Join(dir, node) }
	nodes, addrs := map[string]*handNode{}, map[string]string{}
	flags := func(name string) []string {
		addrs[name] = linktest.FreeAddr(t)
		flags := []string{"--id", name, "--data", data(name), "--listen", addrs[name], "--gossip", linktest.FreeAddr(t)}
		if name != "n1" {
			flags = append(flags, "--join", addrs["n1"])
		}
		return flags
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes[name] = &handNode{flags: flags(name)}
		nodes[name].start(t, released)
	}
	at := func(node string, args ...string) []string {
		return append(args, "--seeds", addrs[node], "--at", node, "--timeout", "30s")
	}
	before, now := runner(t, home, released), runner(t, home, kvctl(t))
	keyspaces := map[string]string{"orders": "cp", "carts": "ap"}
	for keyspace, mode := range keyspaces {
		before("keyspace", "create", keyspace, "--mode", mode, "--seeds", addrs["n1"])
		before(at("n1", "put", keyspace+"/early", "v")...)
		for node := range nodes {
			awaitOutput(t, home, "v", released, at(node, "get", keyspace+"/early", "--level", "eventual")...)
		}
	}

	// A rolling upgrade is refused, and the release runs on the directory again.
	nodes["n1"].stop(t)
	fails(t, home, "an older release still runs on n2, n3", kvctl(t), append([]string{"run-node"}, nodes["n1"].flags...)...)
	nodes["n1"].start(t, released)
	fails(t, home, "a node of this release cannot join it", kvctl(t), append([]string{"run-node"}, flags("n4")...)...)
	if status := before("cluster", "status", "--seeds", addrs["n1"]); strings.Contains(status, "n4") {
		t.Errorf("the refused node has left a record:\n%s", status)
	}

	// After a full stop, two nodes are enough.
	for _, n := range nodes {
		n.stop(t)
	}
	nodes["n1"].launch(t, kvctl(t))
	nodes["n2"].start(t, kvctl(t))

	// n3 is started with the release by mistake. It neither receives nor spreads a write.
	nodes["n3"].launch(t, released)
	awaitOutput(t, home, "stop n3, and start it with this release", kvctl(t), "cluster", "status", "--seeds", addrs["n1"])
	before(at("n3", "put", "carts/apart", "v")...)
	for keyspace := range keyspaces {
		now(at("n1", "put", keyspace+"/late", "v")...)
		awaitOutput(t, home, "v", kvctl(t), at("n2", "get", keyspace+"/late", "--level", "eventual")...)
	}
	for keyspace := range keyspaces {
		fails(t, home, "is absent", released, at("n3", "get", keyspace+"/late", "--level", "eventual")...)
	}
	fails(t, home, "is absent", kvctl(t), at("n1", "get", "carts/apart", "--level", "eventual")...)
	// Today's client does not reach it either, because it would ignore fields of a request.
	fails(t, home, "n3", kvctl(t), "put", "carts/ignored", "v", "--seeds", addrs["n1"], "--at", "n3")
	fails(t, home, "is absent", released, at("n3", "get", "carts/ignored", "--level", "eventual")...)
	for node, want := range map[string]bool{"n1": true, "n2": true, "n3": false} {
		if hasNewestVersion(data(node), true) != want {
			t.Errorf("the directory of %s is raised: %t", node, !want)
		}
	}

	nodes["n3"].restart(t, kvctl(t))
	for node := range nodes {
		for _, key := range []string{"orders/early", "orders/late", "carts/early", "carts/late", "carts/apart"} {
			awaitOutput(t, home, "v", kvctl(t), at(node, "get", key, "--level", "eventual")...)
		}
	}
}

// launch is start for a node that cannot become ready yet. Its stop kills it.
func (n *handNode) launch(t *testing.T, program string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, slices.Concat([]string{"run-node"}, n.flags)...)
	log := new(strings.Builder)
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill := sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // it reports the signal
	})
	n.stop = func(*testing.T) { kill() }
	t.Cleanup(func() {
		kill()
		if t.Failed() {
			t.Logf("the log of %s:\n%s", n.flags[1], log)
		}
	})
}

// awaitOutput repeats a command until its standard output contains says.
func awaitOutput(t *testing.T, home, says, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var out []byte
	var err error
	for range sleep.Ticks(ctx, 200*time.Millisecond) {
		out, err = commandAt(t, home, program, args...).Output()
		if strings.Contains(string(out), says) {
			return
		}
	}
	t.Fatalf("%q never says %q: %v\n%s", args, says, err, out)
}
