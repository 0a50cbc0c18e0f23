package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// rebuildable is a cluster of one real node, which can be lost and started anew.
type rebuildable struct {
	*localcluster.Memory
	t *testing.T
}

func startRebuildable(t *testing.T, certs bool) rebuildable {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // for timers that outlive the node
	m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 1, Certs: certs, Latency: time.Millisecond})
	must(t, err)
	t.Cleanup(func() { must(t, m.Close()) })
	r := rebuildable{m, t}
	r.createKeyspace()
	return r
}

func (r rebuildable) open(at, token string) *client.Client {
	c, err := r.ClientAs(r.t.Context(), at, token)
	must(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (r rebuildable) createKeyspace() {
	_, err := r.open("", "").CreateKeyspace(r.t.Context(), client.KeyspaceConfig{Name: "ks", Mode: store.CP})
	must(r.t, err)
}

// rebuild starts the node on an empty disk, and creates a keyspace with the name and the ID of the old one.
func (r rebuildable) rebuild() {
	must(r.t, r.Kill(r.t.Context(), "n1"))
	must(r.t, r.Unmount("n1"))
	must(r.t, r.Restart(r.t.Context(), "n1"))
	r.createKeyspace()
}

// eachRebuildable runs a test with and without certificates, and with and without Config.At.
func eachRebuildable(t *testing.T, test func(t *testing.T, r rebuildable, at string)) {
	for _, certs := range []bool{false, true} {
		for _, at := range []string{"", "n1"} {
			t.Run(fmt.Sprintf("certs=%v,at=%s", certs, at), func(t *testing.T) {
				linktest.Bubble(t, func(t *testing.T) { test(t, startRebuildable(t, certs), at) })
			})
		}
	}
}

func wantReplaced(t *testing.T, what string, err error) {
	t.Helper()
	if e := store.AsError(err); !errors.Is(err, store.ClusterReplaced) || e.Retryable() || !strings.Contains(e.Try, "new client") {
		t.Errorf("%s: got %v, want ClusterReplaced with advice", what, err)
	}
}

func TestRebuiltClusterEndsAllThatAClientDoes(t *testing.T) {
	linktest.Large(t)
	eachRebuildable(t, func(t *testing.T, r rebuildable, at string) {
		ctx, c := t.Context(), r.open(at, "")
		ks := c.Keyspace("ks")
		lock, err := ks.Lock(ctx, "l", time.Hour)
		must(t, err)
		_, err = ks.Campaign(ctx, "e", value, time.Hour)
		must(t, err)
		lease, err := ks.Grant(ctx, "", time.Hour)
		must(t, err)
		leaseLost, err := lease.AutoRenew(ctx)
		must(t, err)
		mirror, err := r.open(at, "").Keyspace("ks").Mirror(ctx, client.MirrorConfig{})
		must(t, err)
		defer mirror.Close()
		watch, err := r.open(at, "").Keyspace("ks").Watch(ctx, store.WatchQuery{Key: "k"})
		must(t, err)
		waiting := make(chan error, 3)
		go func() { _, err := ks.Lock(ctx, "l", time.Hour); waiting <- err }()
		go func() { _, err := ks.Campaign(ctx, "e", value, time.Hour); waiting <- err }()
		go func() {
			var last error
			for _, err := range ks.Observe(ctx, "e") {
				last = err
			}
			waiting <- last
		}()
		time.Sleep(time.Second)

		r.rebuild()
		time.Sleep(25 * time.Second)

		if len(waiting) != cap(waiting) {
			t.Fatalf("%d of Lock, Campaign and Observe have returned", len(waiting))
		}
		for range cap(waiting) {
			wantReplaced(t, "a waiting call", <-waiting)
		}
		for _, lost := range []<-chan struct{}{lock.Lost(), leaseLost} {
			select {
			case <-lost:
			default:
				t.Error("the lock or the lease is not reported as lost")
			}
		}
		wantReplaced(t, "Mirror.Err", mirror.Err())
		for what, call := range map[string]func() error{
			"Next":           func() error { _, err := watch.Next(ctx); return err },
			"Get":            func() error { _, err := ks.Get(ctx, "k"); return err },
			"Put":            func() error { _, err := ks.Put(ctx, "k", value); return err },
			"Count":          func() error { _, err := ks.Count(ctx, store.Query{}); return err },
			"Mode":           func() error { _, err := ks.Mode(ctx); return err },
			"Watch":          func() error { _, err := ks.Watch(ctx, store.WatchQuery{Key: "k"}); return err },
			"TryLock":        func() error { _, err := ks.TryLock(ctx, "l", time.Hour); return err },
			"Unlock":         func() error { return lock.Unlock(ctx) },
			"AutoRenew":      func() error { _, err := lease.AutoRenew(ctx); return err },
			"Topology":       func() error { _, err := c.Topology(ctx); return err },
			"DeleteKeyspace": func() error { return c.DeleteKeyspace(ctx, "ks") },
		} {
			wantReplaced(t, what, call())
		}
	})
}

func TestRebuiltClusterTakesNothingOfTheOldOne(t *testing.T) {
	eachRebuildable(t, func(t *testing.T, r rebuildable, at string) {
		ctx, c := t.Context(), r.open(at, "")
		ks, s := c.Keyspace("ks"), c.NewSession()
		_, err := ks.Put(ctx, "k", value, client.In(s))
		must(t, err)
		lease, err := ks.Grant(ctx, "", time.Hour)
		must(t, err)
		_, err = c.Topology(ctx)
		must(t, err)

		r.rebuild()
		time.Sleep(2 * time.Second) // the client connects again

		_, err = ks.Put(ctx, "k", value, client.In(c.NewSession()))
		wantCode(t, err, store.Unavailable)
		_, err = ks.Get(ctx, "k", client.In(c.NewSession()))
		wantCode(t, err, store.Unavailable)
		fresh := r.open("", "").Keyspace("ks")
		if item, err := fresh.Get(ctx, "k"); err != nil || item.Found {
			t.Errorf("the new cluster has %+v, %v", item, err)
		}
		_, err = fresh.Get(ctx, "k", client.In(s))
		wantCode(t, err, store.TokenMismatch)
		_, err = fresh.Put(ctx, "k", value, client.WithLease(lease))
		wantCode(t, err, store.Invalid)
	})
}

func TestUserWhomTheRebuiltClusterLacksLearnsOfIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		r := startRebuildable(t, true)
		admin, err := r.Admin("n1")
		must(t, err)
		_, err = admin.SetUser(t.Context(), &kvpb.SetUserRequest{Name: "alice"})
		must(t, err)
		token, err := admin.AddToken(t.Context(), &kvpb.AddTokenRequest{User: "alice"})
		must(t, err)
		c := r.open("", token.GetSecret())
		_, err = c.Topology(t.Context())
		must(t, err)

		r.rebuild()
		time.Sleep(25 * time.Second)

		_, err = c.Topology(t.Context())
		wantReplaced(t, "Topology", err)
	})
}

func TestNodesOfACertifiedClusterKeepOneEpoch(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		r := startRebuildable(t, true)
		c := r.open("", "")
		s := c.NewSession()
		_, err := c.Keyspace("ks").Put(t.Context(), "k", value, client.In(s))
		must(t, err)
		_, err = r.Add(t.Context(), "n2")
		must(t, err)
		must(t, r.RestartAll(t.Context()))
		for _, at := range r.Nodes() {
			_, err = r.open(at, "").Keyspace("ks").Get(t.Context(), "k", client.In(s), client.WithTimeout(time.Minute))
			must(t, err)
		}
	})
}

// takeable returns a client of w, and a function that gives addresses to another cluster. The other nodes
// of w are then reachable or not, as up says.
func takeable(t *testing.T, w *cluster) (c *client.Client, take func(up bool, addrs ...string)) {
	other := newCluster(t, store.CP)
	t.Cleanup(other.stop)
	other.change(func(t *shard.Topology) { t.Cluster = strings.Repeat("ab", 16) })
	var taken atomic.Pointer[[]string]
	var down atomic.Bool
	taken.Store(new([]string))
	c = w.open(func(cfg *client.Config) {
		cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
			switch {
			case slices.Contains(*taken.Load(), addr):
				return other.connect(ctx, addr)
			case down.Load():
				return nil, refused(ctx)
			}
			return w.connect(ctx, addr)
		}
	})
	_, err := c.Topology(t.Context())
	must(t, err)
	return c, func(up bool, addrs ...string) {
		taken.Store(&addrs)
		down.Store(!up)
		w.each((*node).cut)
		other.each((*node).cut)
	}
}

func TestClientEndsOnlyWhenItsClusterStaysReplaced(t *testing.T) {
	linktest.Large(t)
	for name, c := range map[string]struct {
		up    bool
		taken []string
		lasts time.Duration
		ends  bool
	}{
		"a long outage":                   {false, nil, 10 * time.Minute, false},
		"one node of its cluster is up":   {true, []string{"n1", "n2"}, 10 * time.Minute, false},
		"a stray node in a long outage":   {false, []string{"n1"}, 10 * time.Minute, false},
		"two addresses in a short outage": {false, []string{"n1", "n2"}, 100 * time.Second, false},
		"all addresses for a moment":      {false, []string{"n1", "n2", "n3"}, 8 * time.Second, false},
		"all addresses":                   {false, []string{"n1", "n2", "n3"}, 25 * time.Second, true},
		"a new cluster with fewer nodes":  {false, []string{"n1", "n2"}, 140 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				cl, take := takeable(t, w)
				for range 2 { // the times do not add up
					take(c.up, c.taken...)
					time.Sleep(c.lasts)
					take(true)
					time.Sleep(10 * time.Second)
				}
				_, err := cl.Keyspace("ks").Get(t.Context(), "k")
				if c.ends {
					wantReplaced(t, "Get", err)
				} else {
					must(t, err)
				}
			})
		})
	}
}

func TestWriteInProgressStaysUnknownWhenItsClusterIsReplaced(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.write = func(ctx context.Context, _ store.Command) (store.Result, error) {
				<-ctx.Done()
				return store.Result{}, store.Unknown
			}
		})
		w.place("n1")
		c, take := takeable(t, w)
		time.AfterFunc(time.Second, func() { take(false, "n2", "n3") })
		_, err := c.Keyspace("ks").Put(t.Context(), "k", value, client.WithTimeout(time.Hour))
		e := store.AsError(err)
		if store.OutcomeOf(err) != store.Unclear || e.Retryable() || !errors.Is(e.Cause, store.ClusterReplaced) {
			t.Errorf("got %v, want an unknown outcome that is caused by ClusterReplaced", err)
		}
	})
}
