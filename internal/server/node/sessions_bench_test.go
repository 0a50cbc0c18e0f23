package node_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

// BenchmarkSharedSession compares the puts of 64 goroutines in the client's own session with those
// in a new session for each call. The three nodes use real sockets and disks. The two ways take turns,
// so that other load on the machine affects both.
//
//	go test -run '^$' -bench SharedSession -benchtime 8x ./internal/server/node
func BenchmarkSharedSession(b *testing.B) {
	for _, mode := range []store.Mode{store.CP, store.AP} {
		for _, groups := range []uint32{1, 16} {
			b.Run(fmt.Sprintf("%v/groups=%d", mode, groups), func(b *testing.B) {
				c := clientOfThree(b)
				k, err := c.CreateKeyspace(b.Context(), client.KeyspaceConfig{Name: "bench", Mode: mode, Groups: groups})
				if err != nil {
					b.Fatal(err)
				}
				shared := func() []client.Option { return nil }
				fresh := func() []client.Option { return []client.Option{client.In(new(client.Session))} }
				putRate(b, k, shared)
				var sharedRate, freshRate float64
				for b.Loop() {
					sharedRate += putRate(b, k, shared)
					freshRate += putRate(b, k, fresh)
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(sharedRate/float64(b.N), "shared-puts/s")
				b.ReportMetric(freshRate/float64(b.N), "new-puts/s")
				b.ReportMetric(sharedRate/freshRate, "ratio")
			})
		}
	}
}

// putRate puts for half a second, and returns the puts per second.
func putRate(b *testing.B, k *client.Keyspace, options func() []client.Option) float64 {
	const goroutines, keys, duration = 64, 10_000, 500 * time.Millisecond
	var puts atomic.Int64
	var running sync.WaitGroup
	began, value := time.Now(), make([]byte, 100)
	for range goroutines {
		running.Go(func() {
			for time.Since(began) < duration {
				if _, err := k.Put(b.Context(), fmt.Sprint("key", puts.Add(1)%keys), value, options()...); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
	return float64(puts.Load()) / time.Since(began).Seconds()
}

// clientOfThree starts three nodes with default settings, and returns a client of them.
func clientOfThree(b *testing.B) *client.Client {
	b.Helper()
	var seeds []string
	for _, name := range []string{"n1", "n2", "n3"} {
		n, err := node.Open(node.Config{Node: name, Data: b.TempDir(), Join: seeds, Network: node.Network{Listen: "127.0.0.1:0", Gossip: "127.0.0.1:0"}})
		if err != nil {
			b.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.WithoutCancel(b.Context()))
		done := make(chan error, 1)
		go func() { done <- n.Run(ctx) }()
		b.Cleanup(func() {
			if cancel(); <-done != nil {
				b.Errorf("%s has ended with an error", name)
			}
		})
		select {
		case <-n.Ready():
		case <-time.After(time.Minute):
			b.Fatalf("%s is not ready", name)
		}
		seeds = append(seeds, n.Addr())
	}
	c, err := client.Open(b.Context(), client.Config{Seeds: seeds})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return c
}
