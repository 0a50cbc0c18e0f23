package localcluster_test

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// A node forwards the calls that enter at it, so only the node can report to which others it sends
// no calls for now.
func TestNodeReportsOpenCircuits(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := memory(t, 2)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Replicas: 1})
		away := "n1"
		if len(statusOf(t, c, "n1").GetReplicas()) > 1 { // the catalog's and that one
			away = "n2"
		}
		d := userAt(t, c, away)
		holder := c.Nodes()[1-slices.Index(c.Nodes(), away)]
		openCircuits := func() []string {
			_, _ = d.c.Keyspace("carts").Get(within(t, time.Second), "k") // it fails in the cut
			return statusOf(t, c, away).GetOpenCircuits()
		}
		if open := openCircuits(); len(open) > 0 {
			t.Errorf("open before anything has failed: %v", open)
		}
		partition(t, c, "n1|n2")
		for began := time.Now(); !slices.Equal(openCircuits(), []string{holder}); {
			if time.Since(began) > time.Minute {
				t.Fatalf("after a minute of failures %s reports %v", away, openCircuits())
			}
		}
		heal(t, c)
		for began := time.Now(); len(openCircuits()) > 0; time.Sleep(time.Second) {
			if time.Since(began) > time.Minute {
				t.Fatalf("a minute after the heal %s still reports %v", away, openCircuits())
			}
		}
	})
}
