package client_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// turning makes a node turn away what is asked at the level, and count that.
func (n *node) turning(level store.Level, code store.Code) *atomic.Int64 {
	count := new(atomic.Int64)
	n.read = func(_ context.Context, q store.Query) (store.Page, error) {
		if q.Level == level {
			count.Add(1)
			return store.Page{}, &store.Error{Code: code}
		}
		return store.Page{Revision: 3, Entry: revision(3), Proof: store.Proof{Node: n.name}}, nil
	}
	return count
}

// Nodes that cannot prove their age, or have not what sessions have seen, turn their
// callers away for as long as a cut lasts. That must not leave a write without its retry.
func TestThoseWhoAreTurnedAwayLeaveRetriesToOthers(t *testing.T) {
	for _, code := range []store.Code{store.TooStale, store.SessionUnreachable, store.Overloaded} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			w.each(func(n *node) { n.turning(store.Bounded, code) })
			ks := w.open(nil).Keyspace("ks")
			for range 1000 { // 10 s
				time.Sleep(10 * time.Millisecond)
				_, err := ks.Get(t.Context(), "k", client.Bounded(time.Second), client.WithTimeout(100*time.Millisecond))
				wantCode(t, err, code)
			}
			fails := new(atomic.Bool)
			w.each(func(n *node) {
				n.write = func(_ context.Context, c store.Command) (store.Result, error) {
					if c.Op == store.Put && fails.CompareAndSwap(true, false) {
						return store.Result{}, store.Unavailable
					}
					return store.Result{Revision: 100, Entry: revision(100)}, nil
				}
			})
			for i := range 40 {
				fails.Store(true)
				if _, err := ks.Put(t.Context(), "k", value); err != nil {
					t.Fatalf("%s: write %d was not retried: %v", code, i, err)
				}
			}
		})
	}
}

// rejectSessions makes all nodes reject causal reads, and sends enough of them to use up the retry budget. It returns
// the number of requests that the last one took.
func (w *cluster) rejectSessions(t *testing.T, c *client.Client) (requests int64) {
	var counts []*atomic.Int64
	w.each(func(n *node) { counts = append(counts, n.turning(store.Causal, store.SessionUnreachable)) })
	for range 40 {
		time.Sleep(10 * time.Millisecond)
		_, err := c.Keyspace("ks").Get(t.Context(), "k", client.In(c.NewSession()), client.At(client.Causal))
		wantCode(t, err, store.SessionUnreachable)
		requests = 0
		for _, count := range counts {
			requests += count.Swap(0)
		}
	}
	return requests
}

// In a partition, sessions that no replica can serve use up the retry budget. Other sessions must still be served.
func TestSessionFindsItsReplicaWithoutRetryBudget(t *testing.T) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		for _, holder := range []string{"n1", "n2", "n3"} {
			t.Run(mode.String()+" at "+holder, func(t *testing.T) {
				world(t, mode, func(t *testing.T, w *cluster) {
					c := w.open(func(cfg *client.Config) { cfg.Near = "n1" })
					w.rejectSessions(t, c)
					w.nodes[holder].turning(store.Bounded, store.TooStale) // rejects only bounded reads, so it serves the causal one
					item, err := c.Keyspace("ks").Get(t.Context(), "k", client.In(c.NewSession()), client.At(client.Causal))
					if err != nil || item.Proof.Node != holder {
						t.Errorf("served by %q: %v", item.Proof.Node, err)
					}
				})
			})
		}
	}
}

func TestRejectedSessionAsksEachReplicaOnceWithoutRetryBudget(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*client.Config)
		want   int64
	}{
		"the smallest budget": {func(cfg *client.Config) { cfg.Resilience.Budget = 0.001 }, 3},
		"no retries":          {func(cfg *client.Config) { cfg.Resilience.Budget = -1 }, 1},
		"one attempt":         {func(cfg *client.Config) { cfg.Attempts = 1 }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				if got := w.rejectSessions(t, w.open(c.change)); got != c.want {
					t.Errorf("a read took %d requests, want %d", got, c.want)
				}
			})
		})
	}
}

// What the nearest node turns away another may serve: then calls of the kind begin there,
// and come back to the nearest to see whether it has caught up.
func TestCallsBeginWhereOthersWereServed(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		stale := w.nodes["n1"].turning(store.Bounded, store.TooStale)
		ks, _ := w.near(nil)
		for range 1200 { // 12 s
			time.Sleep(10 * time.Millisecond)
			if _, err := ks.Get(t.Context(), "k", client.Bounded(time.Second)); err != nil {
				t.Fatal(err)
			}
		}
		if n := stale.Load(); n != 5 { // at the start, and after pauses of 0.5, 1, 2 and 4 s
			t.Errorf("in 12 s the node that is too stale was asked %d times", n)
		}
		if item, err := ks.Get(t.Context(), "k", client.At(client.Eventual)); err != nil || item.Proof.Node != "n1" {
			t.Errorf("any state will do, and %s served it: %v", item.Proof.Node, err)
		}
	})
}

func TestSessionBeginsWhereItWasServed(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		lacks := w.nodes["n1"].turning(store.Causal, store.SessionUnreachable)
		c := w.open(func(cfg *client.Config) { cfg.Near = "n1" })
		ks, session := c.Keyspace("ks"), c.NewSession()
		for range 100 { // 1 s
			time.Sleep(10 * time.Millisecond)
			if _, err := ks.Get(t.Context(), "k", client.In(session), client.At(client.Causal)); err != nil {
				t.Fatal(err)
			}
		}
		if n := lacks.Load(); n != 1 {
			t.Errorf("the node that has not what the session has seen was asked %d times", n)
		}
		w.nodes["n1"].counted()
		if item, err := ks.Get(t.Context(), "k", client.In(c.NewSession()), client.At(client.Causal)); err != nil || item.Proof.Node != "n1" {
			t.Errorf("another session was served by %s, %v", item.Proof.Node, err)
		}
		w.nodes["n1"].write = func(context.Context, store.Command) (store.Result, error) {
			return store.Result{}, store.SessionUnreachable
		}
		for range 10 {
			_, err := ks.Put(t.Context(), "k", value, client.In(session))
			must(t, err)
		}
		if got := w.puts(); strings.Count(got, "n1") != 1 {
			t.Errorf("the session's writes went to %s", got)
		}
	})
}

// A node that cannot serve a cp group, because nobody leads it, serves its ap groups all the
// same: who is near goes on coming to it. Elsewhere may be across a cut.
func TestTroubleOfACPGroupSendsNoAPWriteElsewhere(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.change(func(topology *shard.Topology) {
			orders := topology.Keyspaces[0]
			orders.ID, orders.Name, orders.Mode = 8, "orders", store.CP
			topology.Keyspaces = append(topology.Keyspaces[:1:1], orders)
		})
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) { return store.Page{}, store.Unavailable }
		})
		c := w.open(func(cfg *client.Config) { cfg.Near = "n1" })
		_, err := c.Keyspace("orders").Get(t.Context(), "k", client.At(store.Eventual))
		wantCode(t, err, store.Unavailable)
		r, err := c.Keyspace("ks").Put(t.Context(), "k", value)
		must(t, err)
		if r.Proof.Node != "n1" {
			t.Errorf("the write went to %s", r.Proof.Node)
		}
		w.each(func(n *node) { // one that n1 alone has said
			if n.name != "n1" {
				n.read = nil
			}
		})
		_, err = c.Keyspace("orders").Get(t.Context(), "k", client.At(store.Eventual))
		must(t, err)
		r, err = c.Keyspace("ks").Put(t.Context(), "k", value)
		must(t, err)
		if r.Proof.Node != "n1" {
			t.Errorf("after others served orders, the write went to %s", r.Proof.Node)
		}
	})
}
