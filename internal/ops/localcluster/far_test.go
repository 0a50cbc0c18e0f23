package localcluster_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// far returns a cluster with a keyspace. trips has the round-trip times between clients and nodes.
func far(t *testing.T, mode string, trips map[string]time.Duration) *localcluster.Memory {
	t.Helper()
	c := memory(t, len(trips))
	create(t, c, &kvpb.CreateKeyspaceRequest{Name: "ks", Mode: mode})
	var rules []link.Rule
	for node, trip := range trips {
		rules = append(rules, link.Rule{From: link.Client, To: node, Delay: trip / 2}, link.Rule{From: node, To: link.Client, Delay: trip / 2})
	}
	if err := c.SetClientFaults(rules); err != nil {
		t.Fatal(err)
	}
	return c
}

func open(t *testing.T, c *localcluster.Memory) *client.Keyspace {
	t.Helper()
	cl, err := c.Client(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // fails only if a connection was broken
	return cl.Keyspace("ks")
}

// A connection takes two round trips, and a client first has to find the node to ask. Over a
// satellite that takes longer than a client waits for a node that may be dead.
func TestClientFarAwayFindsItsWay(t *testing.T) {
	for _, trip := range []time.Duration{250 * time.Millisecond, 320 * time.Millisecond, 450 * time.Millisecond, 600 * time.Millisecond} {
		t.Run(trip.String(), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				ks := open(t, far(t, "cp", map[string]time.Duration{"n1": trip, "n2": trip, "n3": trip}))
				if _, err := ks.Put(within(t, 10*time.Second), "k", []byte("v")); err != nil {
					t.Errorf("the first write: %v", err)
				}
				if _, err := ks.Get(t.Context(), "k"); err != nil {
					t.Errorf("a read after it: %v", err)
				}
			})
		})
	}
}

func TestNearestOfFarNodesIsAskedFirst(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := far(t, "ap", map[string]time.Duration{"n1": 280 * time.Millisecond, "n2": 135 * time.Millisecond, "n3": 280 * time.Millisecond})
		for range 5 { // each client begins at another node
			ks := open(t, c)
			for i := range 20 {
				item, err := ks.Get(within(t, 10*time.Second), "k", client.At(store.Eventual))
				if err != nil {
					t.Fatal(err)
				}
				if i >= 10 && item.Proof.Node != "n2" { // the client has looked around
					t.Errorf("read %d went to %s", i, item.Proof.Node)
				}
				time.Sleep(500 * time.Millisecond)
			}
		}
	})
}

// seeded opens a client with one seed, and counts its dials.
func seeded(t *testing.T, c *localcluster.Memory, seed string) (ks *client.Keyspace, dials *atomic.Int32) {
	t.Helper()
	cfg, err := c.Outside()
	if err != nil {
		t.Fatal(err)
	}
	dial := cfg.Dial
	dials = new(atomic.Int32)
	cfg.Seeds, cfg.Dial = []string{seed}, func(ctx context.Context, name, addr string) (net.Conn, error) {
		dials.Add(1)
		return dial(ctx, name, addr)
	}
	cl, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // fails only if a connection was broken
	return cl.Keyspace("ks"), dials
}

// A connection takes one and a half round trips here, where a socket takes two, and finding the
// keyspace takes one. The node that was asked for the keyspace then serves the call on the same
// connection.
func TestFirstCallStaysWhereTheClientHasAsked(t *testing.T) {
	const trip = 100 * time.Millisecond
	linktest.Bubble(t, func(t *testing.T) {
		c := far(t, "ap", map[string]time.Duration{"n1": trip, "n2": trip, "n3": trip})
		for _, seed := range c.Nodes() {
			for range 3 { // each client would begin at another node
				ks, dials := seeded(t, c, seed)
				began := time.Now()
				item, err := ks.Get(within(t, 10*time.Second), "k")
				if err != nil {
					t.Fatal(err)
				}
				if took := time.Since(began); took > 36*trip/10 || dials.Load() != 1 || item.Proof.Node != seed {
					t.Errorf("the first read of a client of %s took %v by %s, %d dials", seed, took, item.Proof.Node, dials.Load())
				}
			}
		}
	})
}

func TestClientsOfOneSeedSpread(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := far(t, "ap", map[string]time.Duration{"n1": time.Millisecond, "n2": time.Millisecond, "n3": time.Millisecond})
		at := make(map[string]int)
		const clients = 60 // so the chance that no client chooses n2, or none n3, is below 1e-10
		for range clients {
			ks, _ := seeded(t, c, "n1")
			for range 3 { // at the second it looks around
				item, err := ks.Get(within(t, 10*time.Second), "k")
				if err != nil {
					t.Fatal(err)
				}
				if time.Sleep(2 * time.Second); item.Proof.Node != "n1" {
					at[item.Proof.Node]++
				}
			}
		}
		if len(at) != 2 {
			t.Errorf("%d clients of n1 have read elsewhere only at %v", clients, at)
		}
	})
}
