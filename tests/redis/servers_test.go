package redis

import (
	"bufio"
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
)

// startRedis starts a redis-server and returns its address. It skips the test if none is installed.
func startRedis(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skipf("this test needs the package redis-server: %v", err)
	}
	addr := linktest.FreeAddr(t)
	host, port, _ := net.SplitHostPort(addr)
	cmd := exec.CommandContext(t.Context(), "redis-server", "--bind", host, "--port", port, "--dir", t.TempDir(), "--save", "")
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	var log strings.Builder
	for lines := bufio.NewScanner(io.TeeReader(out, &log)); lines.Scan(); {
		if strings.Contains(lines.Text(), "Ready to accept connections") {
			return addr
		}
	}
	t.Fatalf("redis-server has ended:\n%s", &log)
	return ""
}

// startNode starts a node in this process, and returns the address at which it serves a cp keyspace of two groups
// to clients of Redis.
func startNode(t *testing.T) string {
	t.Helper()
	network := link.NewNetwork(link.NetworkConfig{})
	endpoint, err := network.Endpoint("n1")
	if err != nil {
		t.Fatal(err)
	}
	n, stop := nodetest.Start(t, node.Config{
		Node: "n1", Data: "/n1", Timing: node.Classroom, Storage: node.Storage{FS: vfs.NewMem()},
		Network: node.Network{Endpoint: endpoint, DialSeed: network.DialClient, Redis: "127.0.0.1:0", RedisKeyspace: "orders"},
	})
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("the node ended with %v", err)
		}
	})
	nodetest.CreateKeyspace(t, network, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 2})
	return n.RedisAddr()
}
