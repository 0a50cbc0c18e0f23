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

	kv "github.com/dialkv/dialkv/client"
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
func start(t *testing.T, size int, change ...func(*node.Config)) *cluster {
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
	c.create(t, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 2})
	c.create(t, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: uint32(size), W: "all"})
	return c
}

func (c *cluster) create(t *testing.T, r *kvpb.CreateKeyspaceRequest) {
	t.Helper()
	conn, err := protocol.Dial("n1", func(ctx context.Context, _ string) (net.Conn, error) { return c.network.DialClient(ctx, "n1") })
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := kvpb.NewAdminClient(conn).CreateKeyspace(t.Context(), r); err != nil {
		t.Fatal(err)
	}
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
	return c.ask(command).String()
}

func (c *client) send(bytes string) {
	c.t.Helper()
	if _, err := io.WriteString(c, bytes); err != nil {
		c.t.Fatal(err)
	}
}

// reply is an answer as it was sent.
type reply struct {
	kind  byte   // its first byte; 0 if the connection is closed
	text  string // a string, or else the rest of the first line
	null  bool
	items []reply // of an array or a set, or the keys and values of a map
}

func (c *client) reply() reply {
	c.t.Helper()
	line, err := c.in.ReadString('\n')
	if err == io.EOF && line == "" {
		return reply{}
	}
	if err != nil {
		c.t.Fatalf("%q, %v", line, err)
	}
	r := reply{kind: line[0], text: strings.TrimSuffix(line[1:], "\r\n")}
	size, _ := strconv.Atoi(r.text)
	switch {
	case strings.IndexByte("+-:", r.kind) >= 0:
	case r.kind == '_' || size < 0:
		r.null = true
	case r.kind == '$' || r.kind == '=':
		value := make([]byte, size+2)
		if _, err := io.ReadFull(c.in, value); err != nil {
			c.t.Fatal(err)
		}
		r.text = string(value[:size])
	default:
		if r.kind == '%' {
			size *= 2
		}
		for r.text = ""; size > 0; size-- {
			r.items = append(r.items, c.reply())
		}
	}
	return r
}

// String returns the reply in short: a string as it is, a number with its colon, a status with its plus, an
// error with its minus, nil, arrays and maps in brackets, or "closed".
func (r reply) String() string {
	switch {
	case r.kind == 0:
		return "closed"
	case r.null:
		return "nil"
	case r.kind == '$' || r.kind == '=':
		return r.text
	case strings.IndexByte("+-:", r.kind) >= 0:
		return string(r.kind) + r.text
	}
	return fmt.Sprint(r.items)
}

// answer returns the next answer in short.
func (c *client) answer() string {
	c.t.Helper()
	return c.reply().String()
}

// ask sends an inline command and returns the reply.
func (c *client) ask(command string) reply {
	c.t.Helper()
	c.send(command + "\r\n")
	return c.reply()
}

// eval returns the inline command that runs a script. rest begins with the number of keys.
func eval(script, rest string) string { return "EVAL " + strconv.Quote(script) + " " + rest }

// bulk returns a command as an array.
func bulk(words ...string) string {
	var out strings.Builder
	fmt.Fprintf(&out, "*%d\r\n", len(words))
	for _, w := range words {
		fmt.Fprintf(&out, "$%d\r\n%s\r\n", len(w), w)
	}
	return out.String()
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
