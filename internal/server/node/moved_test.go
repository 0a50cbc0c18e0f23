package node_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
)

// site is a network in memory with nodes that keep their disks when they move.
type site struct {
	network *link.Network
	nodes   int // that each node expects
	disks   map[string]vfs.FS
	stops   []func() error
	trial   bool
}

func newSite(nodes int, network *link.Network) *site {
	return &site{network: network, nodes: nodes, disks: make(map[string]vfs.FS)}
}

// run runs a node at an address.
func (s *site) run(t *testing.T, name, address string, join ...string) *node.Node {
	t.Helper()
	n, stop := run(t, s.config(t, name, address, join...))
	s.stops = append(s.stops, stop)
	return n
}

func (s *site) config(t *testing.T, name, address string, join ...string) node.Config {
	t.Helper()
	door, err := s.network.EndpointAt(name, address)
	if err != nil {
		t.Fatal(err)
	}
	if s.disks[name] == nil {
		s.disks[name] = vfs.NewCrashableMem()
	}
	return node.Config{
		Node: name, Data: "/" + name, Join: join, Expect: s.nodes, Timing: node.Classroom, Trial: s.trial,
		Network: node.Network{Endpoint: door, DialSeed: s.network.DialClient},
		Storage: node.Storage{FS: s.disks[name], MemTable: 256 << 10},
	}
}

// stop ends all nodes.
func (s *site) stop(t *testing.T) {
	t.Helper()
	for _, stop := range s.stops {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}
	s.stops = nil
}

// keyspace is one as a client sees it that enters at an address.
func (s *site) keyspace(t *testing.T, name, address string) *client.Keyspace {
	t.Helper()
	c, err := client.Open(t.Context(), client.Config{
		Seeds: []string{address},
		Dial:  func(ctx context.Context, _, addr string) (net.Conn, error) { return s.network.DialClient(ctx, addr) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace(name)
}

// A cluster that was stopped comes back with every node at another address. One seed is
// enough for them to find each other, also if the old addresses now lead to the wrong nodes.
func TestAllNodesReturnAtNewAddresses(t *testing.T) {
	for name, at := range map[string][3]string{
		"new":     {"new1", "new2", "new3"},
		"swapped": {"old2", "old3", "old1"},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) { allReturn(t, at) })
		})
	}
}

func allReturn(t *testing.T, at [3]string) {
	s := newSite(3, link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond}))
	first := s.run(t, "n1", "old1")
	s.run(t, "n2", "old2", "old1")
	s.run(t, "n3", "old3", "old1")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	<-first.Ready()
	modes := map[string]string{"orders": "cp", "carts": "ap"}
	for name, mode := range modes {
		if _, err := first.Admin().CreateKeyspace(ctx, &kvpb.CreateKeyspaceRequest{Name: name, Mode: mode, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.keyspace(t, name, "old1").Put(ctx, "k", []byte("kept")); err != nil {
			t.Fatal(err)
		}
	}
	s.stop(t)
	s.run(t, "n1", at[0])
	s.run(t, "n2", at[1], at[0])
	s.run(t, "n3", at[2], at[0])
	began := time.Now()
	for name := range modes {
		item, err := s.keyspace(t, name, at[1]).Get(ctx, "k")
		if err != nil || string(item.Value) != "kept" {
			t.Errorf("%s: %q, %v", name, item.Value, err)
		}
	}
	if took := time.Since(began); took > 15*time.Second {
		t.Errorf("they were served after %v", took)
	}
	s.stop(t)
}

// A seed of another cluster may have a node of the same name.
func TestAddressesOfAnotherClusterAreNotTaken(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		network := link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond})
		ours, others := newSite(2, network), newSite(1, network)
		<-others.run(t, "n2", "theirs").Ready()
		ours.run(t, "n1", "old1")
		<-ours.run(t, "n2", "old2", "old1").Ready()
		ours.stop(t)
		n1 := ours.run(t, "n1", "new1", "theirs")
		time.Sleep(10 * time.Second)
		known, _ := n1.Topology().ByName("n2")
		if known.Addr != "old2" {
			t.Errorf("n1 takes n2 to be at %q", known.Addr)
		}
		ours.run(t, "n2", "new2", "theirs", "new1")
		time.Sleep(10 * time.Second)
		if known, _ = n1.Topology().ByName("n2"); known.Addr != "new2" {
			t.Errorf("n2 is at new2, and n1 takes it to be at %q", known.Addr)
		}
		ours.stop(t)
		others.stop(t)
	})
}
