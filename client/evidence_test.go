package client_test

import (
	"context"
	"fmt"
	"net"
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
		if got := w.puts(); err != nil || got != "n1:1 n1:2" {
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
