package main

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// socketNode is a node in this process that listens on 127.0.0.1.
type socketNode struct {
	*node.Node
	cfg  node.Config
	stop func()
}

// openNode runs a node. What cfg leaves out is on free ports and in memory.
func openNode(t *testing.T, cfg node.Config) *socketNode {
	t.Helper()
	if cfg.Network.Listen == "" {
		cfg.Network.Listen = "127.0.0.1:0"
	}
	if cfg.Storage.FS == nil {
		cfg.Storage = node.Storage{FS: vfs.NewMem(), MemTable: 256 << 10}
	}
	cfg.Data, cfg.Network.Gossip = "/data", "127.0.0.1:0"
	n, err := node.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	s := &socketNode{n, cfg, sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Logf("%s has ended: %v", cfg.Node, err)
		}
	})}
	t.Cleanup(s.stop)
	return s
}

func (n *socketNode) awaitReady(t *testing.T) *socketNode {
	t.Helper()
	select {
	case <-n.Ready():
	case <-time.After(time.Minute):
		t.Fatalf("%s is not ready: %v", n.cfg.Node, n.Health().Reasons)
	}
	return n
}

// onSockets starts n1, n2 and n3 with a cp keyspace "orders", and returns them with their addresses as seeds.
func onSockets(t *testing.T) (nodes []*socketNode, seeds string) {
	t.Helper()
	nodes = append(nodes, openNode(t, node.Config{Node: "n1", NewCluster: true, Expect: 3}))
	for _, name := range []string{"n2", "n3"} {
		nodes = append(nodes, openNode(t, node.Config{Node: name, Join: []string{nodes[0].Addr()}, Expect: 3}))
	}
	for _, n := range nodes {
		seeds += "," + n.awaitReady(t).Addr()
	}
	seeds = seeds[1:]
	awaitKvctl(t, seeds, "keyspace create orders --mode cp", "orders")
	awaitKvctl(t, seeds, "put orders/k v", "ok")
	return nodes, seeds
}

// awaitKvctl repeats a command line until it prints a text, and returns its exit status and all that it printed.
func awaitKvctl(t *testing.T, seeds, line, text string) (status int, said string) {
	t.Helper()
	for range polls(t) {
		a, stdout, stderr := quiet(map[string]string{"KV_SEEDS": seeds})
		status = a.execute(t.Context(), strings.Fields(line))
		if said = stdout.String() + stderr.String(); strings.Contains(said, text) {
			return status, said
		}
	}
	t.Fatalf("kvctl %s does not print %q: status %d\n%s", line, text, status, said)
	return 0, ""
}

// polls yields ten times a second, for a minute.
func polls(t *testing.T) func(yield func() bool) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return sleep.Ticks(ctx, 100*time.Millisecond)
}

func TestStrangerIsNotTakenForAMember(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	nodes, seeds := onSockets(t)
	nodes[2].stop()
	stranger := openNode(t, node.Config{Node: "n3", NewCluster: true, Network: node.Network{Listen: nodes[2].Addr()}}).awaitReady(t)
	awaitKvctl(t, stranger.Addr(), "keyspace create orders --mode cp --replicas 1", "orders")

	const taken = `its address is taken by node "n3" of cluster `
	if status, said := awaitKvctl(t, seeds, "doctor", "n3 does not respond: "+taken); status != 7 {
		t.Errorf("status %d\n%s", status, said)
	}
	awaitKvctl(t, seeds, "node drain n3", taken)
	awaitKvctl(t, seeds, "put orders/k lost --at n3", taken)
	awaitKvctl(t, nodes[0].Addr()+","+stranger.Addr(), "node drain n3", "the seeds belong to different clusters")
	if items, err := stranger.Peek("orders", "k"); stranger.Health().Draining || len(items) > 0 || err != nil {
		t.Errorf("the stranger is drained: %v, and has %v; %v", stranger.Health().Draining, items, err)
	}
}

func TestClientWithAtDoesNotUseAnotherMember(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	nodes, _ := onSockets(t)
	c := openClient(t, client.Config{
		Seeds: []string{nodes[0].Addr()}, At: "n3", Timeout: time.Minute,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", nodes[0].Addr())
		},
	})
	if _, err := c.Keyspace("orders").Put(t.Context(), "k", nil); err == nil || !strings.Contains(err.Error(), `taken by node "n1"`) {
		t.Errorf("a put at n3, where n1 answers: %v", err)
	}
}

func TestDoctorNamesAnAddressThatOthersCannotReach(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	nodes, seeds := onSockets(t)
	nodes[2].stop()
	cfg, wrong := nodes[2].cfg, linktest.FreeAddr(t)
	cfg.Network.Advertise = wrong
	n3 := openNode(t, cfg)
	awaitKvctl(t, seeds, "doctor", "n1 and n2 cannot reach n3 at "+wrong+": the connection is refused")

	n3.stop()
	_, port, _ := net.SplitHostPort(wrong)
	cfg.Network.Advertise = ""
	cfg.Network.AdvertiseGossipPort, _ = strconv.Atoi(port)
	n3 = openNode(t, cfg)
	awaitKvctl(t, seeds, "doctor", "n1 and n2 cannot reach n3 at "+wrong+": only gossip is blocked")

	n3.stop()
	openNode(t, nodes[2].cfg)
	awaitKvctl(t, seeds, "doctor", "no fault found")
}

func TestDoctorSaysThatAConnectionIsRefused(t *testing.T) {
	linktest.Large(t)
	t.Parallel()
	nodes, seeds := onSockets(t)
	nodes[2].stop()
	_, said := awaitKvctl(t, seeds, "doctor", "the connection to "+nodes[2].Addr()+" is refused")
	if strings.Contains(said, "machine is up") || !strings.Contains(said, "of n1 and n2 (no --admin address)") {
		t.Error(said)
	}
}
