package clienttest_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// remoteNode is a single node with the cp keyspace "app", whose clients connect under rules of their own.
type remoteNode struct {
	*localcluster.Memory
	t     *testing.T
	rules link.Rules
}

// newRemoteNode starts a node, and stores a value of the given size at the key "large".
func newRemoteNode(t *testing.T, size int) *remoteNode {
	m, err := localcluster.NewMemory(t.Context(), localcluster.MemoryConfig{Nodes: 1, Latency: time.Millisecond})
	n := &remoteNode{Memory: m, t: t}
	n.must(nil, err)
	t.Cleanup(func() { _ = m.Close() })
	app, err := n.open("", nil).CreateKeyspace(t.Context(), client.KeyspaceConfig{Name: "app", Mode: store.CP})
	n.must(nil, err)
	n.must(app.Put(t.Context(), "large", make([]byte, size)))
	return n
}

func (n *remoteNode) must(_ any, err error) {
	if n.t.Helper(); err != nil {
		n.t.Fatal(err)
	}
}

func (n *remoteNode) open(at string, rules *link.Rules) *client.Client {
	cfg, err := n.OutsideUnder(rules)
	n.must(nil, err)
	cfg.At = at
	c, err := client.Open(n.t.Context(), cfg)
	n.must(nil, err)
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (n *remoteNode) limit(uplink int64, delay time.Duration) {
	n.must(nil, n.rules.Set([]link.Rule{{From: link.Any, To: link.Any, Uplink: uplink, Delay: delay}}))
}

func TestSmallCallsPassBulkTraffic(t *testing.T) {
	linktest.Large(t)
	for _, c := range []struct {
		op            string
		size, callers int
	}{
		{"get", 300_000, 3}, {"get", 8000, 60}, {"put", 300_000, 3}, {"put", 8000, 60}, {"scan", 300_000, 3}, {"txn", 300_000, 3},
	} {
		for _, at := range []string{"", "n1"} {
			t.Run(fmt.Sprint(c, at), func(t *testing.T) {
				clienttest.Bubble(t, func(t *testing.T) {
					n := newRemoteNode(t, c.size)
					app := n.open(at, &n.rules).Keyspace("app")
					lock, err := app.Lock(t.Context(), "job", 5*time.Second)
					n.must(nil, err)
					n.limit(32_000, 10*time.Millisecond)

					ctx, stop := context.WithTimeout(t.Context(), time.Hour)
					var load sync.WaitGroup
					var done atomic.Int64
					defer load.Wait()
					defer stop()
					for range c.callers {
						load.Go(func() {
							for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
								if bulkCall(ctx, app, c.op, c.size) == nil {
									done.Add(1)
								}
							}
						})
					}
					time.Sleep(3 * time.Second)
					for range 50 {
						began := time.Now()
						n.must(app.Put(t.Context(), "small", []byte("v")))
						n.must(app.Get(t.Context(), "small"))
						if took := time.Since(began); took > time.Second {
							t.Fatalf("a small put and get took %v", took)
						}
						time.Sleep(time.Second)
					}
					select {
					case <-lock.Lost():
						t.Error("the lock was lost")
					default:
					}
					if done.Load() < int64(c.callers) {
						t.Errorf("only %d large calls succeeded", done.Load())
					}
				})
			})
		}
	}
}

func bulkCall(ctx context.Context, app *client.Keyspace, op string, size int) (err error) {
	switch op {
	case "get":
		_, err = app.Get(ctx, "large")
	case "put":
		_, err = app.Put(ctx, "large", make([]byte, size))
	case "scan":
		_, err = app.Read(ctx, store.Query{Prefix: "large", Limit: 10})
	case "txn":
		_, err = app.Write(ctx, store.Command{Op: store.Transact, Txn: &store.Txn{Then: []store.Step{client.GetStep("large")}}})
	}
	return err
}

// The client learns nothing from the sizes that it has seen: every key is new to it, and small ones came first.
func TestFloodOfUnexpectedlyLargeGetsCostsNoLock(t *testing.T) {
	for _, at := range []string{"", "n1"} {
		clienttest.Bubble(t, func(t *testing.T) {
			const keys = 40
			n := newRemoteNode(t, 1)
			writer, app := n.open("", nil).Keyspace("app"), n.open(at, &n.rules).Keyspace("app")
			for i := range keys {
				n.must(writer.Put(t.Context(), fmt.Sprint(i), make([]byte, 100_000)))
			}
			lock, err := app.Lock(t.Context(), "job", 5*time.Second)
			n.must(nil, err)
			n.must(app.Get(t.Context(), "large"))
			n.limit(32_000, 10*time.Millisecond)
			time.Sleep(3 * time.Second)

			ctx, stop := context.WithTimeout(t.Context(), time.Hour)
			var load sync.WaitGroup
			defer load.Wait()
			defer stop()
			for i := range keys {
				load.Go(func() { _, _ = app.Get(ctx, fmt.Sprint(i)) })
				time.Sleep(500 * time.Millisecond)
				n.must(app.Put(t.Context(), "small", nil, client.WithTimeout(1500*time.Millisecond)))
			}
			select {
			case <-lock.Lost():
				t.Errorf("At %q: the lock was lost", at)
			default:
			}
		})
	}
}

// Each case begins with a new client that has only the first connection.
func TestLargeCallsOfAFarClientTakeOneRoundTrip(t *testing.T) {
	const roundTrip = 150 * time.Millisecond
	for _, c := range []struct {
		op            string
		size, callers int
	}{
		{"get", 20_000, 1}, {"get", 200_000, 1}, {"put", 20_000, 1}, {"put", 200_000, 1},
		{"get", 20_000, 10}, {"put", 20_000, 10}, {"scan", 20_000, 1}, {"txn", 20_000, 1},
	} {
		for _, at := range []string{"", "n1"} {
			t.Run(fmt.Sprint(c, at), func(t *testing.T) {
				clienttest.Bubble(t, func(t *testing.T) {
					n := newRemoteNode(t, c.size)
					n.limit(0, roundTrip/2)
					app := n.open(at, &n.rules).Keyspace("app").With(client.WithTimeout(5 * time.Second))
					n.must(app.Put(t.Context(), "small", nil))
					n.must(app.Read(t.Context(), store.Query{Prefix: "small", Limit: 1, KeysOnly: true}))
					for round := range 8 {
						began := time.Now()
						var calls sync.WaitGroup
						for range c.callers {
							calls.Go(func() {
								if err := bulkCall(t.Context(), app, c.op, c.size); err != nil {
									t.Error(err)
								}
							})
						}
						n.must(app.Put(t.Context(), "small", nil))
						calls.Wait()
						if took := time.Since(began); took > roundTrip*5/4 {
							t.Errorf("round %d took %v", round, took)
						}
					}
				})
			})
		}
	}
}

// docs/regions.md states the round trips between the nodes.
func TestGetTakesTheSameRoundTripsAtAnySize(t *testing.T) {
	const roundTrip = 60 * time.Millisecond
	for mode, level := range map[store.Mode]store.Level{store.CP: store.Strong, store.AP: store.Quorum} {
		clienttest.Bubble(t, func(t *testing.T) {
			c := clienttest.Start(t, clienttest.Config{Nodes: 3})
			writer := c.Create(clienttest.Keyspace{Name: "app", Mode: mode})
			c.Slow("*", roundTrip/2)
			time.Sleep(10 * time.Second)
			readers, trips := map[string]*client.Client{"": c.Client()}, map[string]time.Duration{"": 1}
			for _, node := range c.Nodes() { // the client inside a node also serves HTTP and Redis
				readers[node], trips[node] = c.At(node), 1
				if mode == store.CP && node != c.Leader("app", "k") {
					trips[node] = 2
				}
			}
			for _, size := range []int{10, 20_000, 10, 200_000} { // the value grows after each reader has seen it
				if _, err := writer.Put(t.Context(), "k", make([]byte, size)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				for name, reader := range readers {
					began := time.Now()
					item, err := reader.Keyspace("app").Get(t.Context(), "k", client.At(level))
					if took := time.Since(began); err != nil || len(item.Value) != size || (size > 10 && took > trips[name]*roundTrip*5/4) {
						t.Errorf("%v at %q: a get of %d bytes took %v: %v", mode, name, size, took, err)
					}
				}
			}
		})
	}
}

func TestAbandonedResponseLeavesTheLink(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		n := newRemoteNode(t, store.MaxValue)
		app := n.open("", &n.rules).Keyspace("app")
		n.limit(100_000, 0)
		_, _ = app.Get(t.Context(), "large", client.WithTimeout(time.Second))
		time.Sleep(4 * time.Second) // the socket buffers drain
		n.must(app.Get(t.Context(), "large", client.WithTimeout(12*time.Second)))
	})
}
