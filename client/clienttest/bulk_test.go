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
					for range 30 {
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

func TestLargeGetsTakeOneRoundTripOnAFastLink(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		n := newRemoteNode(t, 100_000)
		n.limit(0, 40*time.Millisecond)
		for _, at := range []string{"", "n1"} {
			app := n.open(at, &n.rules).Keyspace("app")
			for i := range 40 {
				began := time.Now()
				n.must(app.Get(t.Context(), "large"))
				if took := time.Since(began); i > 1 && took > 100*time.Millisecond {
					t.Fatalf("get %d with At=%q took %v", i, at, took)
				}
			}
		}
	})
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
