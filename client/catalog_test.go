package client_test

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestKeyspaceIsCreatedAlteredAndDeleted(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		for _, at := range []string{"", "n2"} {
			c := join(t, m, at)
			orders, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: 2})
			must(t, err)
			_, err = orders.Put(t.Context(), "k", value)
			must(t, err)
			_, err = c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "likes", Mode: store.AP, Policy: store.Counter, Replicas: 2})
			must(t, err)
			must(t, c.AlterKeyspace(t.Context(), "likes", 3))

			list, err := c.Keyspaces(t.Context())
			must(t, err)
			for _, want := range []client.KeyspaceConfig{
				{Name: "orders", Mode: store.CP, Groups: 2, Replicas: 3},
				{Name: "likes", Mode: store.AP, Groups: 1, Replicas: 3, Policy: store.Counter, W: store.WLocal, Durability: store.Fsync},
			} {
				if !slices.Contains(list, want) {
					t.Errorf("%+v is not in %+v", want, list)
				}
			}

			must(t, c.DeleteKeyspace(t.Context(), "orders"))
			must(t, c.DeleteKeyspace(t.Context(), "likes"))
			list, err = c.Keyspaces(t.Context())
			must(t, err)
			if len(list) != 2 || list[0].Name != "ap" || list[1].Name != "ks" {
				t.Errorf("after the deletes there are %+v", list)
			}
			_, err = orders.Get(t.Context(), "k")
			wantCode(t, err, store.NoSuchKeyspace)
		}
	})
}

func TestKeyspaceErrorsHaveCodes(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		c := join(t, m, "")
		for want, cfg := range map[store.Code]client.KeyspaceConfig{
			store.Invalid:       {Name: "orders"},
			store.AlreadyExists: {Name: "ks", Mode: store.CP},
			store.Unsupported:   {Name: "orders", Mode: store.CP, Policy: store.LWW},
		} {
			_, err := c.CreateKeyspace(t.Context(), cfg)
			wantCode(t, err, want)
			if e := store.AsError(err); e.Keyspace != cfg.Name || e.Try == "" {
				t.Errorf("%v is about keyspace %q, try: %q", err, e.Keyspace, e.Try)
			}
		}
		wantCode(t, c.AlterKeyspace(t.Context(), "none", 3), store.NoSuchKeyspace)
		wantCode(t, c.AlterKeyspace(t.Context(), "ks", 9), store.Invalid)
		wantCode(t, c.DeleteKeyspace(t.Context(), "none"), store.NoSuchKeyspace)
	})
}

// The client finds the side with a majority by itself. A client that enters on the other side
// creates nothing.
func TestKeyspaceIsCreatedDuringAPartition(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		isolate(t, m, "n1")
		_, err := join(t, m, "n1").CreateKeyspace(within(t, 3*time.Second), client.KeyspaceConfig{Name: "small", Mode: store.CP})
		if err == nil {
			t.Error("a node without a majority has created a keyspace")
		}
		free := join(t, m, "")
		orders, err := free.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP})
		must(t, err)
		_, err = orders.Put(t.Context(), "k", value)
		must(t, err)
		must(t, m.SetFaults(t.Context(), []link.Rule{}))
	})
}

// A keyspace of which most replicas are on nodes that are down exists, and does not serve.
func TestKeyspaceThatDoesNotServeIsReported(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		// Placement avoids a node that is down, so n3 is unreachable only for the client.
		c, _ := clientUnder(t, m, []link.Rule{{From: link.Client, To: "n3", Action: link.Hole}})
		_, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "orders", Mode: store.CP, Groups: 3, Replicas: 1})
		wantCode(t, err, store.NotReplicated)
		list, err := c.Keyspaces(t.Context())
		must(t, err)
		if !slices.ContainsFunc(list, func(k client.KeyspaceConfig) bool { return k.Name == "orders" }) {
			t.Errorf("there are %+v", list)
		}
	})
}

func TestLookUpPassesOverANodeThatLagsBehind(t *testing.T) {
	linktest.Large(t)
	for _, lagging := range []string{"n1", "n2", "n3"} {
		t.Run(lagging, func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				c := clienttest.Start(t, clienttest.Config{Nodes: 3})
				c.Create(clienttest.Keyspace{Name: "ks", Mode: store.AP})
				c.Settle()
				c.Isolate(lagging)
				time.Sleep(10 * time.Second)
				must(t, c.Client().DeleteKeyspace(t.Context(), "ks"))
				for range 5 {
					wantCode(t, c.Client().DeleteKeyspace(t.Context(), "ks"), store.NoSuchKeyspace)
				}
			})
		})
	}
}
