package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// openTogether calls open n times at once, and returns the results. It ends the test if a call fails.
func openTogether[T interface{ Close() }](t *testing.T, n int, open func(i int) (T, error)) []T {
	t.Helper()
	opened, errs := make([]T, n), make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { opened[i], errs[i] = open(i) })
	}
	wg.Wait()
	for _, err := range errs {
		must(t, err)
	}
	return opened
}

func closeAll[T interface{ Close() }](opened []T) {
	for _, x := range opened {
		x.Close()
	}
}

// eachWayFromAfar runs a test for both modes, with and without Config.At, in a client that is 150 ms from the cluster.
func eachWayFromAfar(t *testing.T, f func(t *testing.T, ks *client.Keyspace)) {
	for _, name := range []string{"ks", "ap"} {
		for _, at := range []string{"", "n2"} {
			t.Run(name+" "+at, func(t *testing.T) {
				whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
					must(t, m.SetClientFaults([]link.Rule{{From: link.Any, To: link.Any, Delay: 75 * time.Millisecond}}))
					f(t, join(t, m, at).Keyspace(name))
				})
			})
		}
	}
}

func TestThousandsOfWatchesOpenWithinTheDefaultTimeout(t *testing.T) {
	linktest.Large(t)
	eachWayFromAfar(t, func(t *testing.T, ks *client.Keyspace) {
		must(t, errOf(ks.Put(t.Context(), "0", []byte("before"))))
		watches := openTogether(t, 4000, func(i int) (*client.Watch, error) {
			return ks.Watch(t.Context(), store.WatchQuery{Key: fmt.Sprint(i % 1000)})
		})
		defer closeAll(watches)
		must(t, errOf(ks.Put(t.Context(), "0", []byte("after"))))
		for i := 0; i < len(watches); i += 1000 {
			c, err := watches[i].Next(within(t, 5*time.Second))
			if err != nil || string(c.Events[0].Value) != "after" {
				t.Fatalf("the first change is %+v, %v", c, err)
			}
		}
	})
}

func TestMoreMirrorsOpenTogetherThanAReplicaKeepsViews(t *testing.T) {
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		var twoPages store.Txn
		for i := range 260 {
			twoPages.Then = append(twoPages.Then, store.Step{Op: store.Put, Key: fmt.Sprint(i)})
		}
		must(t, errOf(ks.Write(t.Context(), store.Command{Op: store.Transact, Txn: &twoPages})))
		mirrors := openTogether(t, 2*engine.MaxPins, func(int) (*client.Mirror, error) {
			return ks.Mirror(t.Context(), client.MirrorConfig{})
		})
		defer closeAll(mirrors)
		for _, m := range mirrors {
			if n := len(m.Items()); n != len(twoPages.Then) {
				t.Fatalf("a mirror has %d items", n)
			}
		}
	})
}

func TestMirrorWhoseScansAllLoseTheirViewGivesUp(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.each(func(n *node) {
			n.read = func(context.Context, store.Query) (store.Page, error) {
				return store.Page{}, &store.Error{Code: store.Compacted}
			}
		})
		wantCode(t, errOf(w.keyspace().Mirror(t.Context(), client.MirrorConfig{})), store.Compacted)
	})
}

func TestWatchOmitsAChangeThatPrecedesItWhileAnotherOpens(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		const delay = 50 * time.Millisecond
		var rules link.Rules
		cfg, err := m.OutsideUnder(&rules)
		must(t, err)
		c, err := client.Open(t.Context(), cfg)
		must(t, err)
		defer c.Close()
		far := c.Keyspace("ks")
		must(t, errOf(far.Get(t.Context(), "key")))
		must(t, rules.Set([]link.Rule{{From: link.Any, To: link.Any, Delay: delay}}))

		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { _, _ = far.Watch(t.Context(), store.WatchQuery{Key: "other"}) })
		time.Sleep(delay + delay/5) // its position is on the way back
		must(t, errOf(ks.Put(t.Context(), "key", []byte("before"))))
		w, err := far.Watch(t.Context(), store.WatchQuery{Key: "key"})
		must(t, err)
		defer w.Close()
		must(t, errOf(ks.Put(t.Context(), "key", []byte("after"))))

		change, err := w.Next(within(t, time.Second))
		must(t, err)
		if got := string(change.Events[0].Value); got != "after" {
			t.Errorf("the first change has the value %q", got)
		}
	})
}

// While 64 watches read positions of their own, the first further one reads a position, and a second one opens.
func TestWatchSharesAPositionOnlyIfThatServesIt(t *testing.T) {
	const slow = 100 * time.Millisecond
	for _, c := range []struct {
		name         string
		firstKey     string
		firstTimeout time.Duration
		write        bool // the session writes between the two calls
		reads        int32
	}{
		{name: "same session", firstKey: "first", firstTimeout: time.Second, reads: 1},
		{name: "the session has moved on", firstKey: "first", firstTimeout: time.Second, write: true, reads: 2},
		{name: "the first is denied", firstKey: "denied", firstTimeout: time.Second, reads: 2},
		{name: "the first gives up", firstKey: "first", firstTimeout: slow / 2, reads: 2},
	} {
		t.Run(c.name, func(t *testing.T) {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				var reads atomic.Int32
				w.feed()
				w.each(func(n *node) {
					n.scan = func(_ store.GroupID, q store.Query) (store.Page, error) {
						if q.Prefix != "crowd" {
							reads.Add(1)
						}
						time.Sleep(slow)
						if q.Prefix == "denied" {
							return store.Page{}, &store.Error{Code: store.Denied}
						}
						return store.Page{Revision: 3, Entry: revision(3)}, nil
					}
				})
				ks := w.keyspace()
				var first sync.WaitGroup
				defer first.Wait()
				for range 64 {
					first.Go(func() { _, _ = ks.Watch(t.Context(), store.WatchQuery{Key: "crowd"}) })
				}
				time.Sleep(slow / 4)
				first.Go(func() {
					_, _ = ks.Watch(t.Context(), store.WatchQuery{Key: c.firstKey}, client.WithTimeout(c.firstTimeout))
				})
				time.Sleep(slow / 4)
				if c.write {
					must(t, errOf(ks.Put(t.Context(), "second", nil)))
				}
				second, err := ks.Watch(t.Context(), store.WatchQuery{Key: "second"})
				must(t, err)
				second.Close()
				if reads.Load() != c.reads {
					t.Errorf("there were %d reads, want %d", reads.Load(), c.reads)
				}
			})
		})
	}
}

func TestThousandsOfMirrorsOpenWithinTheirDeadline(t *testing.T) {
	linktest.Large(t)
	eachWayFromAfar(t, func(t *testing.T, ks *client.Keyspace) {
		ctx := within(t, time.Minute)
		mirrors := openTogether(t, 2000, func(i int) (*client.Mirror, error) {
			return ks.Mirror(ctx, client.MirrorConfig{Prefix: fmt.Sprint(i%10, "/")})
		})
		defer closeAll(mirrors)
		r, err := ks.Put(ctx, "0/key", nil)
		must(t, err)
		for i := 0; i < len(mirrors); i += 10 {
			must(t, mirrors[i].Await(ctx, r))
		}
	})
}
