package redis_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
)

// cluster has nodes in this process, with disks and a network in memory, that serve clients of Redis on
// real sockets.
type cluster struct {
	network *link.Network
	nodes   []*node.Node
	stops   []func()
}

// start starts a cluster with the keyspaces orders (cp, two groups) and carts (ap, held by all nodes).
func start(t *testing.T, size int) *cluster {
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
		c.run(t, cfg)
	}
	conn, err := protocol.Dial("n1", func(ctx context.Context, _ string) (net.Conn, error) { return c.network.DialClient(ctx, "n1") })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, r := range []*kvpb.CreateKeyspaceRequest{
		{Name: "orders", Mode: "cp", Groups: 2},
		{Name: "carts", Mode: "ap", Replicas: uint32(size), W: "all"},
		{Name: "tags", Mode: "ap", Conflict: "set"},
		{Name: "hits", Mode: "ap", Conflict: "counter"},
	} {
		if _, err := kvpb.NewAdminClient(conn).CreateKeyspace(t.Context(), r); err != nil {
			t.Fatal(err)
		}
	}
	return c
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
	net.Conn
	in *bufio.Reader
}

// connect connects to a node and sends commands, which must succeed.
func (c *cluster) connect(t *testing.T, at int, commands ...string) *client {
	t.Helper()
	return dial(t, c.nodes[at].RedisAddr(), commands...)
}

func dial(t *testing.T, addr string, commands ...string) *client {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	r := newClient(t, conn)
	for _, command := range commands {
		if got := r.do(command); strings.HasPrefix(got, "-") {
			t.Fatalf("%s: %s", command, got)
		}
	}
	return r
}

// newClient returns a client on conn, which is closed when the test ends.
func newClient(t *testing.T, conn net.Conn) *client {
	t.Helper()
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	return &client{t, conn, bufio.NewReader(conn)}
}

// do sends an inline command and returns the answer in short.
func (c *client) do(command string) string {
	c.t.Helper()
	c.send(command + "\r\n")
	return c.answer()
}

func (c *client) send(bytes string) {
	c.t.Helper()
	if _, err := io.WriteString(c, bytes); err != nil {
		c.t.Fatal(err)
	}
}

// answer returns the next answer in short: a string as it is, a number with its colon, a status with its
// plus, an error with its minus, nil, and arrays and maps in brackets. It returns "closed" at the end.
func (c *client) answer() string {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err == io.EOF && line == "" {
		return "closed"
	}
	if err != nil {
		c.t.Fatalf("%q, %v", line, err)
	}
	line = strings.TrimSuffix(line, "\r\n")
	size, _ := strconv.Atoi(line[1:])
	switch {
	case line[0] == '_' || size < 0 && line[0] != ':':
		return "nil"
	case line[0] == '$':
		value := make([]byte, size+2)
		if _, err := io.ReadFull(c.in, value); err != nil {
			c.t.Fatal(err)
		}
		return string(value[:size])
	case line[0] == '%':
		size *= 2
	case line[0] != '*':
		return line
	}
	items := make([]string, size)
	for i := range items {
		items[i] = c.answer()
	}
	return "[" + strings.Join(items, " ") + "]"
}

// check sends each command and compares the answer. A wanted text that ends with … is the beginning.
func (c *client) check(steps ...[2]string) {
	c.t.Helper()
	for _, s := range steps {
		got := c.do(s[0])
		begins, partly := strings.CutSuffix(s[1], "…")
		if got != s[1] && !(partly && strings.HasPrefix(got, begins)) {
			c.t.Errorf("%s: got %s, want %s", s[0], got, s[1])
		}
	}
}
