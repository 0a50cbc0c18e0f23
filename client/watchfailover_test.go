package client_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// nearN1 returns a keyspace of a new client that prefers n1.
func nearN1(t *testing.T, cfg client.Config, keyspace string) *client.Keyspace {
	t.Helper()
	cfg.Near = "n1"
	c, err := client.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace(keyspace)
}

// keyWatch is a watch whose revisions must not decrease.
type keyWatch struct {
	*client.Watch
	t        *testing.T
	revision uint64
}

func watchPrefix(t *testing.T, ks *client.Keyspace, prefix string) *keyWatch {
	t.Helper()
	w, err := ks.Watch(t.Context(), store.WatchQuery{Prefix: prefix}, client.Progress())
	must(t, err)
	t.Cleanup(w.Close)
	return &keyWatch{Watch: w, t: t}
}

// nextKey returns the key of the next event.
func (w *keyWatch) nextKey(limit time.Duration) (string, error) {
	for ctx := within(w.t, limit); ; {
		c, err := w.Next(ctx)
		if err != nil {
			return "", err
		}
		if c.Revision < w.revision+uint64(len(c.Events)) {
			w.t.Errorf("%+v follows revision %d", c, w.revision)
		}
		if w.revision = c.Revision; len(c.Events) > 0 {
			return c.Events[0].Key, nil
		}
	}
}

func (w *keyWatch) want(key string, limit time.Duration) {
	w.t.Helper()
	if got, err := w.nextKey(limit); got != key {
		w.t.Fatalf("the watch returned %q, %v, want %q", got, err, key)
	}
}

func TestWatchEndsAndMirrorContinuesAfterACrashLostTheirWrites(t *testing.T) {
	linktest.Large(t)
	for _, durability := range []store.Durability{store.Memory, store.OS} {
		for _, size := range []struct{ nodes, crashes int }{{1, 1}, {3, 1}, {2, 2}} {
			t.Run(fmt.Sprintf("%v,%+v", durability, size), func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) {
					c := clienttest.Start(t, clienttest.Config{Nodes: size.nodes})
					c.Create(clienttest.Keyspace{Name: "ks", Mode: store.AP, Durability: durability})
					for round, losses := 0, 0; losses < 2; round++ { // at the second loss, the positions name closed actors
						ks, prefix := nearN1(t, c.Config(), "ks"), fmt.Sprint(round)
						watch, mirror := watchPrefix(t, ks, prefix), openMirror(t, ks, client.MirrorConfig{Prefix: prefix})
						if size.nodes > 1 {
							c.Isolate("n1")
						}
						putText(t, ks, prefix+"lost", "v")
						watch.want(prefix+"lost", time.Second)
						for _, node := range c.Nodes()[:size.crashes] {
							c.Kill(node)
						}
						if c.Heal(); size.crashes == size.nodes {
							c.RestartAll()
						} else {
							c.Restart("n1")
						}
						putText(t, c.At("n1").Keyspace("ks"), prefix+"new", "v")

						// With os, a crash loses "possibly its latest writes" (docs/concepts.md). About one in 100 survives.
						item, err := c.At("n1").Keyspace("ks").Get(t.Context(), prefix+"lost")
						if must(t, err); item.Found && durability == store.OS && round < 5 {
							watch.want(prefix+"new", 3*time.Second)
							continue
						}
						_, err = watch.nextKey(3 * time.Second)
						wantCode(t, err, store.WritesLost)
						time.Sleep(3 * time.Second)
						wantMirrored(t, mirror, prefix+"new=v")
						if losses++; losses == 1 {
							time.Sleep(40 * time.Second)
						}
					}
				})
			})
		}
	}
}

func TestWatchesAndMirrorsLeaveASilentNode(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		cfg, err := m.Outside()
		must(t, err)
		ks, elsewhere := nearN1(t, cfg, "ap"), join(t, m, "n2").Keyspace("ap")
		idle, old, recent, stranded := watchPrefix(t, ks, "idle"), watchPrefix(t, ks, "old"), watchPrefix(t, ks, "recent"), watchPrefix(t, ks, "x")
		mirror := openMirror(t, ks, client.MirrorConfig{Prefix: "x"})
		putText(t, ks, "old1", "v")
		time.Sleep(25 * time.Second)
		putText(t, ks, "recent1", "v", client.WithW(store.WAll))
		isolate(t, m, "n1")
		putText(t, ks, "x1", "v")
		for range 5 {
			putText(t, ks, "unwatched", "v")
		}
		time.Sleep(1500 * time.Millisecond)
		old.want("old1", time.Second)
		recent.want("recent1", time.Second)
		stranded.want("x1", time.Second)

		must(t, m.SetClientFaults(link.Isolate("n1", []string{"n1", link.Client})))
		for _, key := range []string{"idle2", "old2", "recent2", "x2"} {
			putText(t, elsewhere, key, "v")
		}
		time.Sleep(7 * time.Second)
		idle.want("idle2", time.Millisecond)
		old.want("old2", time.Millisecond)
		recent.want("recent2", time.Millisecond)
		wantMirrored(t, mirror, "x2=v")
		// No other replica can show a state that includes x1.
		if _, err := stranded.nextKey(15 * time.Second); !errors.Is(err, store.Unavailable) || !errors.Is(err, store.SessionUnreachable) {
			t.Errorf("the watch that has returned an unreplicated write says %v", err)
		}

		must(t, errors.Join(m.SetFaults(t.Context(), nil), m.SetClientFaults(nil)))
		stranded.want("x2", 8*time.Second)
		putText(t, elsewhere, "recent3", "v")
		recent.want("recent3", time.Second)
		time.Sleep(5 * time.Second)
		wantMirrored(t, mirror, "x1=v x2=v")
	})
}

// The client of a node that has left a failed replica reports a session and revisions that no other replica has.
func TestForwardedWatchResumesAfterItsNodeLeftAFailedReplica(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := clienttest.Start(t, clienttest.Config{Nodes: 4})
		c.Create(clienttest.Keyspace{Name: "ks", Mode: store.AP, Replicas: 3})
		failing, other := c.At("n1").Keyspace("ks"), c.At("n2").Keyspace("ks")
		c.Cut("n1,n4|n2,n3") // n4 has no replica
		time.Sleep(5 * time.Second)
		watch := watchPrefix(t, c.At("n4").Keyspace("ks"), "w")
		for range 5 {
			putText(t, failing, "unwatched", "v")
		}
		time.Sleep(2 * time.Second)
		c.Kill("n1")
		c.Heal()
		putText(t, other, "w1", "v")
		watch.want("w1", 7*time.Second)

		c.Restart("n4")
		putText(t, other, "w2", "v")
		watch.want("w2", 7*time.Second)
		c.Restart("n1")
		putText(t, other, "w3", "v")
		watch.want("w3", 7*time.Second)
	})
}
