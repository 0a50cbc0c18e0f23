package client_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// outage is a way in which no node serves anything.
type outage struct {
	name string
	do   func(n *node, ctx context.Context) error
}

var outages = []outage{
	{"nobody has a majority", func(*node, context.Context) error { return store.Unavailable }},
	{"nobody leads", func(*node, context.Context) error { return store.NotLeader }},
	{"all hang", func(_ *node, ctx context.Context) error { <-ctx.Done(); return ctx.Err() }},
	{"all break off", func(n *node, _ context.Context) error { n.cut(); return store.Unavailable }},
	{"all are flooded", func(*node, context.Context) error {
		return &store.Error{Code: store.Overloaded, RetryAfter: 50 * time.Millisecond}
	}},
}

// strike makes no node serve anything from now on, and counts the requests that they get.
func (w *cluster) strike(out outage) *atomic.Int64 {
	got := new(atomic.Int64)
	w.each(func(n *node) {
		n.read = func(ctx context.Context, _ store.Query) (store.Page, error) {
			got.Add(1)
			return store.Page{}, out.do(n, ctx)
		}
		n.write = func(ctx context.Context, c store.Command) (store.Result, error) {
			if c.Op == store.OpenSession {
				return store.Result{Revision: 100}, nil
			}
			got.Add(1)
			return store.Result{}, out.do(n, ctx)
		}
	})
	return got
}

// A cluster that serves nothing must not be finished off by those who ask again: neither by
// a busy client nor by many quiet ones, and whatever they have saved up before.
func TestTotalOutageIsAmplifiedByAFifthAtMost(t *testing.T) {
	linktest.Long(t)
	for _, mode := range []store.Mode{store.CP, store.AP} {
		for _, out := range outages {
			for _, rate := range []int{1, 10, 200} {
				t.Run(fmt.Sprintf("%s, %s, %d a second", mode, out.name, rate), func(t *testing.T) {
					if mode == store.AP && out.name == "nobody leads" {
						t.Skip("nobody does, ever")
					}
					world(t, mode, func(t *testing.T, w *cluster) { amplify(t, w, out, rate) })
				})
			}
		}
	}
}

// amplify makes so many calls a second for a minute of outage, after a thousand that were served.
func amplify(t *testing.T, w *cluster, out outage, rate int) {
	ks := w.keyspace()
	_, err := ks.Put(t.Context(), "k", value) // which opens a session
	must(t, err)
	for range 1000 {
		_, err := ks.Get(t.Context(), "k")
		must(t, err)
	}
	got, calls := w.strike(out), min(60*rate, 1200)
	var wg sync.WaitGroup
	for i := range calls {
		wg.Go(func() {
			began, err := time.Now(), error(nil)
			if i%2 == 0 {
				_, err = ks.Get(t.Context(), "k")
			} else {
				_, err = ks.Put(t.Context(), "k", value)
			}
			if err == nil || time.Since(began) > 2*time.Second {
				t.Errorf("a call ended after %v: %v", time.Since(began), err)
			}
		})
		time.Sleep(time.Second / time.Duration(rate))
	}
	wg.Wait()
	t.Logf("%d calls became %d requests: %.2f", calls, got.Load(), float64(got.Load())/float64(calls))
	most := int64(calls) * 12 / 10
	if out.name == "nobody leads" {
		most = max(most, int64(calls)+50) // a leader is looked for every 50 ms, for two seconds
	}
	if got.Load() > most {
		t.Errorf("%d calls became %d requests", calls, got.Load())
	}
}

// The budget that spares a cluster in an outage lets every call outlive a leader, of a client
// that makes one a second and of one that makes hundreds.
func TestCallsOutliveALeaderThatHangs(t *testing.T) {
	linktest.Large(t)
	for _, rate := range []int{1, 10, 100} {
		t.Run(fmt.Sprintf("%d a second", rate), func(t *testing.T) {
			world(t, store.CP, func(t *testing.T, w *cluster) {
				w.led("n1")
				ks := w.keyspace()
				var wg sync.WaitGroup
				write := func(seconds int) {
					for range seconds * rate {
						wg.Go(func() {
							if _, err := ks.Put(t.Context(), "k", value); err != nil {
								t.Errorf("a write failed: %v", err)
							}
						})
						time.Sleep(time.Second / time.Duration(rate))
					}
				}
				write(20)
				w.nodes["n1"].hang()
				w.each(func(n *node) {
					elected := time.Now().Add(1100 * time.Millisecond)
					n.write = func(context.Context, store.Command) (store.Result, error) {
						switch {
						case time.Now().Before(elected):
							return store.Result{}, store.NotLeader
						case n.name != "n2":
							return store.Result{}, &store.Error{Code: store.NotLeader, Leader: "n2"}
						}
						return store.Result{Revision: 5, Entry: revision(5)}, nil
					}
				})
				write(10)
				wg.Wait()
			})
		})
	}
}

// A new client has few retries, and the writes that wait at a hung leader use them up. The others still move to the next
// leader, although that node has reported during its election that it had no majority.
func TestWritesMoveToANewLeaderWithoutRetryBudget(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.led("n1")
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)

		w.nodes["n1"].hang()
		w.each(func(n *node) {
			n.write = func(context.Context, store.Command) (store.Result, error) {
				switch {
				case w.electing.Load():
					return store.Result{}, store.NotLeader
				case n.name != "n2":
					return store.Result{}, &store.Error{Code: store.NotLeader, Leader: "n2"}
				}
				return store.Result{Revision: 5, Entry: revision(5)}, nil
			}
		})
		w.electing.Store(true)
		time.AfterFunc(time.Second, func() { w.electing.Store(false) })

		var writes sync.WaitGroup
		for i := range 60 {
			writes.Go(func() {
				if _, err := ks.Put(t.Context(), "k", value); err != nil {
					t.Errorf("write %d: %v", i, err)
				}
			})
			time.Sleep(25 * time.Millisecond)
		}
		writes.Wait()
	})
}
