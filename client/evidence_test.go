package client_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// The other nodes have responded just before the partition, so only the rejection hints at it.
func TestRejectedWriteIsNotSentToASilentNode(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		var rejected atomic.Bool
		w.nodes["n1"].write = func(context.Context, store.Command) (store.Result, error) {
			if !rejected.Swap(true) {
				time.Sleep(time.Millisecond)
				return store.Result{}, store.SessionUnreachable
			}
			return store.Result{}, nil
		}
		ks := w.open(func(cfg *client.Config) { cfg.Near = "n1" }).Keyspace("ks")
		for range 4 { // the last one starts the survey of all nodes
			_, err := ks.Get(t.Context(), "other")
			must(t, err)
			time.Sleep(400 * time.Millisecond)
		}
		defer w.nodes["n2"].hang()()
		defer w.nodes["n3"].hang()()
		_, err := ks.Put(t.Context(), "k", value)
		if got := w.puts(); err != nil || got != "n1:1 n1:3" { // number 2 was for the attempt that found no other node
			t.Errorf("puts arrived at %s: %v", got, err)
		}
	})
}

func TestWriteReachesNodesThatAreSlowerThanAnAttempt(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		ks := w.keyspace()
		_, err := ks.Put(t.Context(), "k", value)
		must(t, err)
		time.Sleep(2 * time.Second)
		w.each(func(n *node) { n.mu.Lock(); n.way = 800 * time.Millisecond; n.mu.Unlock() })
		_, err = ks.Put(t.Context(), "k", value, client.WithTimeout(20*time.Second))
		must(t, err)
	})
}

func TestOneSeedAmongSilentOnesIsEnough(t *testing.T) {
	world(t, store.AP, func(t *testing.T, w *cluster) {
		const seeds = 25
		for position := range seeds {
			ks := w.open(func(cfg *client.Config) {
				cfg.Seeds = nil
				for i := range seeds {
					cfg.Seeds = append(cfg.Seeds, fmt.Sprint("silent", i))
				}
				cfg.Seeds[position] = "n1"
				cfg.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
					if addr != "n1" {
						return nil, hole(ctx)
					}
					return w.connect(ctx, addr)
				}
			}).Keyspace("ks")
			_, err := ks.Put(t.Context(), "k", value)
			must(t, err)
		}
	})
}

// failingWrite is a write that fails with err after a delay, whatever its deadline is.
type failingWrite struct {
	after time.Duration
	err   error
}

func TestBusyLeaderKeepsItsRank(t *testing.T) {
	for name, fail := range map[string]failingWrite{
		"unavailable": {90 * time.Millisecond, store.Unavailable},
		"overloaded":  {0, &store.Error{Code: store.Overloaded, RetryAfter: time.Second}},
		"no response": {time.Second, store.Unknown},
	} {
		world(t, store.CP, func(t *testing.T, w *cluster) {
			w.led("n2")
			w.nodes["n2"].write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Key == "late" {
					time.Sleep(fail.after)
					return store.Result{}, fail.err
				}
				return store.Result{Revision: 9}, nil
			}
			ks, seen := w.near(nil)
			for range 30 {
				_, _ = ks.Put(t.Context(), "late", value, client.WithTimeout(100*time.Millisecond))
			}
			if got := w.puts(); strings.Count(got, "n2") != 30 || strings.Count(got, "n") != 30 || seen.String() != "" {
				t.Errorf("%s: puts arrived at %s; circuits: %s", name, got, seen)
			}
			time.Sleep(time.Second) // until the handlers have returned
		})
	}
}

// The near node responds to pings and small writes, as behind a link that drops only large packets.
func TestWritesAvoidANodeThatKeepsFailingThem(t *testing.T) {
	for name, fail := range map[string]failingWrite{
		"not replicated": {time.Second, store.NotReplicated},
		"no response":    {2500 * time.Millisecond, store.Unknown},
	} {
		world(t, store.AP, func(t *testing.T, w *cluster) {
			w.nodes["n1"].write = func(_ context.Context, c store.Command) (store.Result, error) {
				if len(c.Value) > 1400 {
					time.Sleep(fail.after)
					return store.Result{}, fail.err
				}
				return store.Result{}, nil
			}
			ks, _ := w.near(nil)
			failed := 0
			for range 60 {
				var small sync.WaitGroup
				small.Go(func() {
					for range 4 {
						time.Sleep(450 * time.Millisecond)
						_, _ = ks.Put(t.Context(), "small", value, client.WithW(store.WMajority))
					}
				})
				if _, err := ks.Put(t.Context(), "large", make([]byte, 2000), client.WithW(store.WMajority)); err != nil {
					failed++
				}
				small.Wait()
			}
			if failed != 5 { // at the start, and after 5, 10, 20 and 40 s
				t.Errorf("%s: %d of 60 puts failed, want 5", name, failed)
			}
		})
	}
}
