package target

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// isolated starts three nodes, isolates one, and waits until all have noticed.
func isolated(t *testing.T, node string) localcluster.Cluster {
	t.Helper()
	c, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 3, Seed: 1, Latency: 20 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if err := c.SetFaults(t.Context(), link.Isolate(node, c.Nodes())); err != nil {
		t.Fatal(err)
	}
	<-time.After(10 * time.Second)
	return c
}

// lateContext ends a moment after its deadline, as any context may.
type lateContext struct {
	context.Context
	deadline time.Time
}

func (c lateContext) Deadline() (time.Time, bool) { return c.deadline, true }

func TestNodesThatHadNoTimeAreNotCalledSilent(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := isolated(t, "n1")
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		err := OnAnyNode(lateContext{ctx, time.Now()}, c, func(kvpb.AdminClient) error { return nil })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout", err)
		}
	})
}

func TestCatalogChangesSucceedWhicheverNodeIsIsolated(t *testing.T) {
	for _, node := range []string{"n1", "n2", "n3"} {
		linktest.Bubble(t, func(t *testing.T) {
			c := isolated(t, node)
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if _, err := CreateKeyspace(ctx, c, &kvpb.CreateKeyspaceRequest{Name: "k", Mode: "cp", Replicas: 2}); err != nil {
				t.Fatalf("create without %s: %v", node, err)
			}
			for range 10 { // a client may choose any seed
				topology, err := Topology(ctx, c)
				if _, ok := topology.Keyspace("k"); !ok {
					t.Fatalf("without %s, %s does not list the keyspace: %v", node, topology.Node, err)
				}
			}
			if _, err := CallAny(ctx, c, kvpb.AdminClient.DeleteKeyspace, &kvpb.DeleteKeyspaceRequest{Name: "k"}); err != nil {
				t.Errorf("delete without %s: %v", node, err)
			}
		})
	}
}

func TestAwaitServingNamesOnlyTheNodesThatAreNotReady(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := isolated(t, "n3")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		k, _ := CreateKeyspace(ctx, c, &kvpb.CreateKeyspaceRequest{Name: "k", Mode: "ap"})
		k.Placement = append(k.Placement, []string{"n3"})                                                  // a group that cannot serve without n3
		for limit := 10 * time.Millisecond; limit < 300*time.Millisecond; limit += 10 * time.Millisecond { // some expire during a poll
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			err := AwaitServing(ctx, c, k)
			cancel()
			if !errors.Is(err, store.NotReplicated) || !strings.HasSuffix(store.AsError(err).Msg, " on n3") {
				t.Fatalf("after %v: %v", limit, err)
			}
		}
	})
}
