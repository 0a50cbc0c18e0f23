package client_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// A node whose cp replica is closed responds with NotLeader. That must not make a local read wait for a leader.
func TestLocalReadReturnsToTheOnlyOpenReplica(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		var reads atomic.Int32
		for _, n := range w.nodes {
			n.read = func(ctx context.Context, _ store.Query) (store.Page, error) {
				if n.name != "n1" {
					return store.Page{}, &store.Error{Code: store.NotLeader}
				}
				if reads.Add(1) == 2 { // it waits for the session, and so looks silent
					<-ctx.Done()
				}
				return store.Page{}, ctx.Err()
			}
		}
		ks := w.open(func(cfg *client.Config) { cfg.Near = "n1" }).Keyspace("ks")
		if _, err := ks.Get(t.Context(), "k", client.At(store.Causal)); err != nil {
			t.Fatal(err)
		}
		if _, err := ks.Get(t.Context(), "k", client.At(store.Causal)); err != nil {
			t.Error(err)
		}
	})
}
