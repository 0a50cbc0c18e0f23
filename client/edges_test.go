package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestOpenChecksItsSeeds(t *testing.T) {
	for seed, valid := range map[string]bool{
		"127.0.0.1:7400": true, "127.0.0.1:7400, 127.0.0.1:7410,\n": true, "[::1]:7400": true, ":7400": true,
		"": false, ",": false, "127.0.0.1": false, "127.0.0.1:": false, "127.0.0.1:0": false, "127.0.0.1:74000": false,
		"http://127.0.0.1:7400": false, "127.0.0.1:7400/": false, "127.0.0.1:7400,n2": false,
	} {
		c, err := client.Open(t.Context(), client.Config{Seeds: []string{seed}})
		if err == nil {
			must(t, c.Close())
		}
		if valid != (err == nil) || !valid && !errors.Is(err, store.Invalid) {
			t.Errorf("%q: %v", seed, err)
		}
	}
}

func TestLeaseMustBeOfTheKeyspace(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		foreign, err := ks.Grant(t.Context(), "", time.Hour)
		must(t, err)
		two, err := join(t, m, "").CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "two", Mode: store.CP})
		must(t, err)
		own, err := two.Grant(t.Context(), "", time.Hour)
		must(t, err)
		for _, at := range []string{"", "n1"} {
			two := join(t, m, at).Keyspace("two")
			for _, l := range []*client.Lease{foreign, nil, {}, two.Lease("", 0)} {
				wantCode(t, errOf(two.Put(t.Context(), "k", value, client.WithLease(l))), store.Invalid)
				wantCode(t, errOf(two.Get(t.Context(), "k", client.WithLease(l))), store.Invalid)
			}
			must(t, errOf(two.Put(t.Context(), "k", value, client.WithLease(own)))) // granted through another client
		}
	})
}

func TestLeaseEndsWithItsKeyspace(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		c := join(t, m, "")
		var leases []*client.Lease
		for i := range 2 {
			ks, err := c.CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "two", Mode: store.CP})
			must(t, err)
			l, err := ks.Grant(t.Context(), "", time.Hour)
			must(t, err)
			if leases = append(leases, l); i == 0 {
				must(t, c.DeleteKeyspace(t.Context(), "two"))
			}
		}
		wantCode(t, errOf(c.Keyspace("two").Put(t.Context(), "k", value, client.WithLease(leases[0]))), store.NotFound)
		wantCode(t, leases[0].Revoke(t.Context()), store.NotFound)
		must(t, leases[1].KeepAlive(t.Context()))
	})
}

func TestFallbacksReturnCopies(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, store.Unavailable }
		})
		ks, given := w.keyspace(), []byte("default")
		ask := client.Ask(func(context.Context, string, error) ([]byte, error) { return given, nil })
		for _, step := range []client.Step{client.Static(given), ask} {
			for range 2 {
				item, err := ks.Get(t.Context(), "k", client.Prefer(client.Try(client.Strong, time.Second), step))
				if err != nil || string(item.Value) != "default" {
					t.Fatalf("got %q, %v", item.Value, err)
				}
				clear(item.Value)
			}
		}
	})
}

func TestTopologyAndScannedItemsAreCopies(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		c := join(t, m, "")
		topology, err := c.Topology(t.Context())
		must(t, err)
		for _, k := range topology.Keyspaces {
			clear(k.Placement[0])
		}
		clear(topology.Nodes)
		ks := c.Keyspace("ap")
		for _, key := range []string{"a", "b", "c"} {
			must(t, errOf(ks.Put(t.Context(), key, value)))
		}
		for item, err := range ks.Scan(t.Context(), store.Query{}) {
			must(t, err)
			must(t, errOf(ks.Delete(t.Context(), item.Key, client.WithContext(item.Context))))
			clear(item.Context)
		}
	})
}

func TestHintsSpeakOfGo(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		ctx := t.Context()
		for _, at := range []string{"", "n1"} {
			c := join(t, m, at)
			carts, err := c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "carts", Mode: store.AP, Policy: store.Siblings})
			must(t, err)
			must(t, errOf(carts.Put(ctx, "k", value)))
			_, _, increment := carts.Increment(ctx, "n", 1)
			errs := map[string]error{
				"client.WithContext":    errOf(carts.Put(ctx, "k", value)),
				"store.Counter":         increment,
				"client.At(":            errOf(carts.Get(ctx, "k", client.At(client.Strong))),
				"a key of":              errOf(carts.Put(ctx, "", value)),
				"Client.CreateKeyspace": errOf(c.Keyspace("none").Mode(ctx)),
				"Client.DeleteKeyspace": errOf(c.CreateKeyspace(ctx, client.KeyspaceConfig{Name: "ks", Mode: store.AP})),
			}
			watch, err := carts.Watch(ctx, everything)
			must(t, err)
			must(t, c.DeleteKeyspace(ctx, "carts"))
			errs["Client.Keyspaces"] = errOf(watch.Next(ctx))
			for want, err := range errs {
				if e := store.AsError(err); e == nil || !strings.Contains(e.Try, want) || strings.Contains(e.Try, "--") || strings.Contains(e.Try, "kvctl") {
					t.Errorf("at %q: %#v, want a hint with %s", at, e, want)
				}
			}
		}
	})
}
