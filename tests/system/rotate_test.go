//go:build unix

package system

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestCommandsRotateTheGossipKeyAndTheCA(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	kv := func(want int, words ...string) (out, progress string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), kvctl(t), words...)
		var stdout, stderr strings.Builder
		cmd.Stdout, cmd.Stderr = &stdout, &stderr
		_ = cmd.Run() // the status is compared
		if got := cmd.ProcessState.ExitCode(); got != want {
			t.Fatalf("kvctl %s ends with %d, want %d:\n%s%s", strings.Join(words, " "), got, want, &stdout, &stderr)
		}
		return stdout.String(), stderr.String()
	}
	kv(0, "cert", "ca", in("ca"))
	kv(0, "cert", "client", "alice", "--ca", in("ca"), "--out", in("alice"))
	var first string
	nodes := make(map[string][]string)
	stops := make(map[string]func())
	for _, node := range []string{"n1", "n2", "n3"} {
		kv(0, "cert", "node", node, "--ca", in("ca"), "--out", in(node))
		listen, join := linktest.FreeAddr(t), "--join="+first
		if first == "" {
			first, join = listen, "--new-cluster"
		}
		nodes[node] = []string{"--id", node, "--data", in("data-" + node), "--listen", listen, "--gossip", linktest.FreeAddr(t), "--certs", in(node), join}
		stops[node] = startNode(t, nodes[node]...)
	}
	rotate := []string{"--seeds", first, "--certs", in("alice"), "cert", "rotate", "gossip"}
	out, progress := kv(0, append(rotate, "-o", "json")...)
	if !strings.HasPrefix(out, `{"number":3,"rotated":"gossip"}`) || !strings.Contains(progress, "the old key is removed") {
		t.Errorf("kvctl says %s%s", out, progress)
	}

	stops["n3"]()
	if _, progress := kv(4, append(rotate, "--timeout", "5s")...); !strings.Contains(progress, "waiting: n3 does not respond") || !strings.Contains(progress, "not completely replaced yet: n3") {
		t.Errorf("without n3 kvctl says %s", progress)
	}
	startNode(t, nodes["n3"]...)
	if out, progress := kv(0, append(rotate, "-o", "json")...); !strings.HasPrefix(out, `{"number":6,`) {
		t.Errorf("the rotation that was begun goes on with %s%s", out, progress)
	}

	if out, _ := kv(0, "cert", "rotate", "ca", in("ca")); !strings.Contains(out, "2 CAs are trusted") || !strings.Contains(out, "--finish") {
		t.Errorf("a new CA: %s", out)
	}
	if out, _ := kv(0, "cert", "rotate", "ca", in("ca"), "--finish"); !strings.Contains(out, "1 old CA removed") {
		t.Errorf("its end: %s", out)
	}
}
