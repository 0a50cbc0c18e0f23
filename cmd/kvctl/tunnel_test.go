package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/reach"
	"github.com/dialkv/dialkv/internal/sys/netdial"
	"github.com/dialkv/dialkv/store"
)

// balancer passes each connection on to the next of its targets.
type balancer struct {
	net.Listener
	mu    sync.Mutex
	to    []string
	conns []net.Conn
	turn  int
	delay time.Duration // of each new connection
}

func newBalancer(t *testing.T, to ...string) *balancer {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := &balancer{Listener: l, to: to}
	t.Cleanup(func() { _ = l.Close(); b.reset() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			b.mu.Lock()
			time.AfterFunc(b.delay, func() { b.forward(c) })
			b.mu.Unlock()
		}
	}()
	return b
}

// reset closes all connections.
func (b *balancer) reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.conns {
		_ = c.Close()
	}
	b.conns = nil
}

func (b *balancer) forward(in net.Conn) {
	defer in.Close()
	b.mu.Lock()
	to := b.to[b.turn%len(b.to)]
	b.turn, b.conns = b.turn+1, append(b.conns, in)
	b.mu.Unlock()
	out, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	go func() {
		_, _ = io.Copy(out, in)
		_ = out.Close()
	}()
	_, _ = io.Copy(in, out)
}

// blocked holds the addresses that clients in this process cannot dial. Nodes have their own dialers.
var blocked sync.Map

// enableBlocking must run before any test dials.
func enableBlocking() {
	netdial.Default.Control = func(_, address string, _ syscall.RawConn) error {
		if _, ok := blocked.Load(address); ok {
			return errors.New("blocked by the test")
		}
		return nil
	}
}

// behindBalancer starts three nodes that clients reach only through a balancer, with a cp keyspace "orders".
func behindBalancer(t *testing.T) (b *balancer, advertised []string) {
	_, seeds := onSockets(t)
	advertised = strings.Split(seeds, ",")
	for _, addr := range advertised {
		blocked.Store(addr, true)
		t.Cleanup(func() { blocked.Delete(addr) })
	}
	return newBalancer(t, advertised...), advertised
}

func TestKvctlForwardsThroughABalancer(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	b, _ := behindBalancer(t)
	seed := b.Addr().String()
	if _, said := awaitKvctl(t, seed, "keyspace list", reach.Notice); strings.Count(said, reach.Notice) != 1 {
		t.Errorf("the notice is repeated:\n%s", said)
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		awaitKvctl(t, seed, "put orders/k from-"+node+" --at "+node, "ok, revision")
		awaitKvctl(t, seed, "get orders/k", "from-"+node)
	}
}

func TestKvctlForwardsThroughASlowTunnel(t *testing.T) {
	linktest.Long(t)
	t.Parallel()
	b, _ := behindBalancer(t)
	b.mu.Lock()
	b.delay = target.StatusTimeout * 11 / 10
	b.mu.Unlock()
	awaitKvctl(t, b.Addr().String(), "keyspace create carts --mode ap", "keyspace carts: ap")
}

func TestSeedThatFirstLeadsToAHungNode(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	_, seeds := onSockets(t)
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	for range polls(t) {
		b := newBalancer(t, hung.Addr().String(), strings.Split(seeds, ",")[0])
		if _, err = openClient(t, client.Config{Seeds: []string{b.Addr().String()}}).Topology(t.Context()); err == nil {
			return
		}
	}
	t.Fatal(err)
}

func TestPartitionedClientDoesNotForward(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	_, advertised := behindBalancer(t)
	blocked.Delete(advertised[0])
	awaitPut(t, openClient(t, client.Config{Seeds: []string{newBalancer(t, advertised[0]).Addr().String()}, At: "n2"}), "n2 cannot be reached at "+advertised[1])
}

func TestClientForwardsUntilDirectConnectionsWork(t *testing.T) {
	linktest.Long(t)
	t.Parallel()
	b, advertised := behindBalancer(t)
	awaitKvctl(t, b.Addr().String(), "keyspace create carts --mode ap", "carts")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	changes := make(chan bool, 16)
	c := openClient(t, client.Config{Seeds: []string{b.Addr().String()}, Observe: client.Observer{Forwarding: func(on bool) { changes <- on }}})
	orders, carts, session := c.Keyspace("orders"), c.Keyspace("carts"), client.In(c.NewSession())
	use := func(n byte) {
		value := bytes.Repeat([]byte{n}, 100<<10) // needs the bulk connection
		for _, k := range []*client.Keyspace{orders, carts} {
			check(k.Put(ctx, fmt.Sprint(n), value, session))
			if item, err := k.Get(ctx, fmt.Sprint(n), session); err != nil || !bytes.Equal(item.Value, value) {
				t.Fatalf("round %d reads %d bytes: %v", n, len(item.Value), err)
			}
		}
	}
	expect := func(want bool) {
		select {
		case on := <-changes:
			if on != want {
				t.Fatalf("forwarding is %v, want %v", on, want)
			}
		case <-ctx.Done():
			t.Fatalf("forwarding did not become %v", want)
		}
	}
	for n := range byte(4) {
		use(n)
		b.reset()
	}
	expect(true)
	for _, addr := range advertised {
		blocked.Delete(addr)
	}
	expect(false)
	_ = b.Close()
	b.reset()
	use(4)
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

func TestErrorNamesTheLeaderThatOnlyTheClientCannotReach(t *testing.T) {
	linktest.Long(t)
	t.Parallel()
	_, seeds := onSockets(t)
	cfg := client.Config{Seeds: strings.Split(seeds, ",")}
	for range polls(t) {
		for i, addr := range cfg.Seeds {
			blocked.Store(addr, true)
			_, err := openClient(t, cfg).Keyspace("orders").Put(t.Context(), "k", nil)
			blocked.Delete(addr)
			leader := fmt.Sprint("n", i+1)
			if e := store.AsError(err); e != nil && e.Msg == "the leader "+leader+" cannot be reached at "+addr {
				if e.Node != leader {
					t.Errorf("Node is %q in: %v", e.Node, err)
				}
				return
			}
		}
	}
	t.Error("no error named the leader")
}
