package localcluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

// A default client uses the largest keyspace like any other, also while a node is down.
func TestKeyspaceWithTheMostGroups(t *testing.T) {
	linktest.Long(t)
	const groups, keys = 256, 400
	for _, mode := range []string{"cp", "ap"} {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := memory(t, 3)
				create(t, c, &kvpb.CreateKeyspaceRequest{Name: "wide", Mode: mode, Groups: groups})
				cl, err := c.Client(t.Context(), "")
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				wide := cl.Keyspace("wide")
				watch, err := wide.Watch(t.Context(), store.WatchQuery{Prefix: "a"})
				if err != nil {
					t.Fatal(err)
				}
				putAndGet(t, wide, "a", keys)
				for seen := 0; seen < keys; {
					change, err := watch.Next(within(t, 10*time.Second))
					if err != nil {
						t.Fatalf("after %d events: %v", seen, err)
					}
					seen += len(change.Events)
				}
				watch.Close()

				if err := c.Kill(t.Context(), "n2"); err != nil {
					t.Fatal(err)
				}
				putAndGet(t, wide, "b", keys)
				if err := c.Restart(t.Context(), "n2"); err != nil {
					t.Fatal(err)
				}

				scanned := 0
				for _, err := range wide.Scan(within(t, time.Minute), store.Query{Prefix: "b"}) {
					if scanned++; err != nil {
						t.Fatal(err)
					}
				}
				if scanned != keys {
					t.Errorf("the scan has %d of %d keys", scanned, keys)
				}
				if _, err := wide.DeletePrefix(within(t, time.Minute), "a"); err != nil {
					t.Fatal(err)
				}
				if n, err := wide.Count(within(t, time.Minute), store.Query{Prefix: "a"}); n != 0 || err != nil {
					t.Errorf("%d keys are left after the delete: %v", n, err)
				}
			})
		})
	}
}

// putAndGet puts n keys with the prefix, and reads each back.
func putAndGet(t *testing.T, k *client.Keyspace, prefix string, n int) {
	t.Helper()
	for i := range n {
		key := fmt.Sprint(prefix, i)
		if _, err := k.Put(t.Context(), key, []byte(key)); err != nil {
			t.Fatal(err)
		}
		if item, err := k.Get(t.Context(), key); err != nil || string(item.Value) != key {
			t.Fatalf("get %s: %q, %v", key, item.Value, err)
		}
	}
}
