package kvbench

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// amongData runs a measurement in a keyspace with a key of an application, and checks that only this key remains.
func amongData(t *testing.T, mode store.Mode, nodes int, measure func(*testing.T, Cluster, *client.Keyspace, Config)) {
	linktest.Bubble(t, func(t *testing.T) {
		ctx := t.Context()
		m, err := localcluster.NewMemory(ctx, localcluster.MemoryConfig{Nodes: nodes, Seed: 1, Latency: 20 * time.Millisecond})
		must(t, err)
		defer m.Close()
		c, err := m.Client(ctx, "")
		must(t, err)
		defer c.Close()
		k, err := c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "shop", Mode: mode})
		must(t, err)
		_, err = k.Put(ctx, "bench-00007", []byte("oak"))
		must(t, err)

		measure(t, m, k, Config{
			Keyspace: "shop", Levels: []Level{{}}, Clients: 64, Rate: 50, Op: "put", Time: time.Second,
			Progress: t.Logf, Second: func(Second) {}, Breaker: func(BreakerChange) {},
		})

		time.Sleep(time.Second) // until all replicas are equal
		count, err := k.Count(ctx, store.Query{})
		must(t, err)
		if item, err := k.Get(ctx, "bench-00007"); err != nil || string(item.Value) != "oak" || count != 1 {
			t.Errorf("%d keys remain, and that of the application is %.20q: %v", count, item.Value, err)
		}
	})
}

func TestBenchLeavesKeysAndWatchesAlone(t *testing.T) {
	for _, op := range []string{"put", "incr", "txn", "scan", "watch"} {
		t.Run(op, func(t *testing.T) {
			if op == "scan" {
				linktest.Large(t) // it writes all keys
			}
			amongData(t, store.CP, 1, func(t *testing.T, c Cluster, k *client.Keyspace, cfg Config) {
				w, err := k.Watch(t.Context(), store.WatchQuery{Prefix: "b"})
				must(t, err)
				defer w.Close()
				cfg.Op = op
				if r, err := Measure(t.Context(), c, cfg); err != nil || r.Runs[0].Errors > 0 {
					t.Fatalf("%+v, %v", r, err)
				}
				_, err = k.Put(t.Context(), "bye", nil)
				must(t, err)
				last, err := k.Delete(t.Context(), "bye")
				must(t, err)
				for seen := uint64(0); seen < last.Revision; {
					change, err := w.Next(t.Context())
					must(t, err)
					seen = change.Revision
				}
			})
		})
	}
}

func TestInterruptedBenchDeletesItsKeys(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		amongData(t, mode, 3, func(t *testing.T, c Cluster, _ *client.Keyspace, cfg Config) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			cfg.Rate = 500
			if _, err := Measure(ctx, c, cfg); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%v: %v", mode, err)
			}
		})
	}
}
