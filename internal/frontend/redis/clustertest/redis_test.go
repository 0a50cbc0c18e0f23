package clustertest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	kv "github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/redis/redistest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/node/nodetest"
)

// cluster has nodes in this process, with disks and a network in memory, that serve clients of Redis on
// real sockets.
type cluster struct {
	network *link.Network
	nodes   []*node.Node
	stops   []func()
}

// start starts a cluster with the keyspaces orders (cp, two groups) and carts (ap, held by all nodes).
func start(t *testing.T, size int, change ...func(*node.Config)) *cluster {
	t.Helper()
	c := startEmpty(t, size, change...)
	nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 2})
	nodetest.CreateKeyspace(t, c.network, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: uint32(size), W: "all"})
	return c
}

// startEmpty starts a cluster without keyspaces.
func startEmpty(t *testing.T, size int, change ...func(*node.Config)) *cluster {
	t.Helper()
	c := &cluster{network: link.NewNetwork(link.NetworkConfig{})}
	for i := range size {
		name := fmt.Sprint("n", i+1)
		endpoint, err := c.network.Endpoint(name)
		if err != nil {
			t.Fatal(err)
		}
		cfg := node.Config{
			Node: name, Data: "/" + name, Timing: node.Classroom, Storage: node.Storage{FS: vfs.NewMem()},
			Network: node.Network{Endpoint: endpoint, DialSeed: c.network.DialClient, Redis: "127.0.0.1:0", RedisKeyspace: "orders"},
		}
		if i > 0 {
			cfg.Join = []string{"n1"}
		}
		for _, f := range change {
			f(&cfg)
		}
		c.run(t, cfg)
	}
	return c
}

// goClient returns a Go client of the cluster, which is closed when the test ends.
func (c *cluster) goClient(t *testing.T) *kv.Client {
	t.Helper()
	own, err := kv.Open(t.Context(), kv.Config{Seeds: []string{"n1"}, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return c.network.DialClient(ctx, "n1") }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := own.Close(); err != nil {
			t.Error(err)
		}
	})
	return own
}

func (c *cluster) run(t *testing.T, cfg node.Config) {
	t.Helper()
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	stopped := false
	stop := func() {
		cancel()
		if stopped {
			return
		}
		stopped = true
		if err := <-ended; err != nil {
			t.Errorf("%s ended with %v", cfg.Node, err)
		}
	}
	t.Cleanup(stop)
	c.nodes, c.stops = append(c.nodes, n), append(c.stops, stop)
	select {
	case <-n.Ready():
	case <-time.After(time.Minute):
		t.Fatalf("%s is not ready", cfg.Node)
	}
}

// client is a connection to a node.
type client struct {
	t *testing.T
	*redistest.Client
}

func newClient(t *testing.T, conn net.Conn) *client {
	t.Helper()
	return &client{t, redistest.NewClient(t, conn)}
}

func dial(t *testing.T, addr string, commands ...string) *client {
	t.Helper()
	return &client{t, redistest.Dial(t, addr, commands...)}
}

// connect connects to a node and sends commands, which must succeed.
func (c *cluster) connect(t *testing.T, at int, commands ...string) *client {
	t.Helper()
	return dial(t, c.nodes[at].RedisAddr(), commands...)
}

// check sends each command and compares the answer. A wanted text that ends with … is the beginning.
func (c *client) check(steps ...[2]string) {
	c.t.Helper()
	for _, s := range steps {
		got := c.Do(s[0])
		begins, partly := strings.CutSuffix(s[1], "…")
		if got != s[1] && !(partly && strings.HasPrefix(got, begins)) {
			c.t.Errorf("%s: got %s, want %s", s[0], got, s[1])
		}
	}
}
