package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// forwarder passes connections on to a node. It may refuse those of clients, as a firewall would.
type forwarder struct {
	net.Listener
	mu    sync.Mutex
	to    string
	conns []net.Conn
}

func newForwarder(t *testing.T, nodesOnly bool) *forwarder {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &forwarder{Listener: l}
	t.Cleanup(func() { _ = l.Close(); f.reset("") })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go f.forward(c, nodesOnly)
		}
	}()
	return f
}

// reset closes all connections, and passes later ones on to an address.
func (f *forwarder) reset(to string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.conns {
		_ = c.Close()
	}
	f.to, f.conns = to, nil
}

func (f *forwarder) forward(in net.Conn, nodesOnly bool) {
	defer in.Close()
	f.mu.Lock()
	to := f.to
	f.conns = append(f.conns, in)
	f.mu.Unlock()
	first := make([]byte, 1)
	if _, err := in.Read(first); err != nil || nodesOnly && first[0] == 'P' { // of "PRI * HTTP/2.0"
		return
	}
	out, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(out, io.MultiReader(bytes.NewReader(first), in))
		_ = out.Close()
	}()
	_, _ = io.Copy(in, out)
}

// behindTunnel starts three nodes whose advertised addresses only nodes can use, with a cp keyspace "orders". It
// returns a tunnel to a follower, that follower's name, and the text by which an error names the leader.
func behindTunnel(t *testing.T) (tunnel *forwarder, follower, leader string) {
	var nodes []*socketNode
	var join []string
	listen := map[string]string{}
	for _, name := range []string{"n1", "n2", "n3"} {
		front := newForwarder(t, true)
		listen[name] = linktest.FreeAddr(t)
		front.reset(listen[name])
		nodes = append(nodes, openNode(t, node.Config{
			Node: name, Join: join, Expect: 3, Network: node.Network{Listen: listen[name], Advertise: front.Addr().String()},
		}))
		join = []string{listen["n1"]}
	}
	for _, n := range nodes {
		n.awaitReady(t)
	}
	c := openClient(t, client.Config{
		Seeds: []string{"n1"}, Timeout: time.Minute,
		Dial: func(ctx context.Context, name, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", listen[cmp.Or(name, "n1")])
		},
	})
	if _, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Keyspace("orders").Put(t.Context(), "k", []byte("old")); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		if r := n.Replicas(); len(r) == 1 && r[0].GetRole() == "leader" {
			leader = n.cfg.Node + " cannot be reached at " + n.Addr()
		} else {
			follower = n.cfg.Node
		}
	}
	tunnel = newForwarder(t, false)
	tunnel.reset(listen[follower])
	return tunnel, follower, leader
}

func TestClientBehindATunnelIsToldWhichAddressItNeeds(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	tunnel, follower, leader := behindTunnel(t)
	seed := tunnel.Addr().String()
	awaitKvctl(t, seed, "get orders/k", "old")
	if _, said := awaitKvctl(t, seed, "put orders/k new", "the leader "+leader); !strings.Contains(said, "--at NODE") {
		t.Error(said)
	}
	awaitKvctl(t, seed, "keyspace delete orders --yes", "no node responds at its own address: n1 at 127.0.0.1:")
	awaitKvctl(t, seed, "put orders/k new --at "+follower, "ok")

	awaitPut(t, openClient(t, client.Config{Seeds: []string{seed}}), "the leader "+leader)
	pinned := openClient(t, client.Config{Seeds: []string{seed}, At: follower})
	awaitPut(t, pinned, "<nil>")
	tunnel.reset(tunnel.to)
	awaitPut(t, pinned, "<nil>")
}

func openClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// awaitPut repeats a put until its error has a text.
func awaitPut(t *testing.T, c *client.Client, text string) {
	t.Helper()
	var err error
	for range polls(t) {
		if _, err = c.Keyspace("orders").Put(t.Context(), "k", nil); strings.Contains(fmt.Sprint(err), text) {
			return
		}
	}
	t.Fatalf("a put returns %v, want %s", err, text)
}
