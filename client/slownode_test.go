package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// behavior is how a node responds to writes. Its pings always say that it can serve them.
type behavior struct {
	name string
	took time.Duration
	// failures is the share of writes that get Unavailable at once.
	failures float64
}

func (b behavior) String() string { return b.name }

var (
	slowNode     = behavior{name: "slow", took: 400 * time.Millisecond}
	verySlowNode = behavior{name: "very slow", took: 1600 * time.Millisecond}
	failingNode  = behavior{name: "failing", failures: 1}
	flakyNode    = behavior{name: "flaky", failures: 0.7}
)

// withBehaviors runs a test with a client that is nearest to the first of three ap nodes.
func withBehaviors(t *testing.T, nodes [3]behavior, test func(*testing.T, *client.Client)) {
	t.Run(fmt.Sprint(nodes), func(t *testing.T) {
		world(t, store.AP, func(t *testing.T, w *cluster) {
			for i, b := range nodes {
				w.nodes[fmt.Sprint("n", i+1)].write = func(context.Context, store.Command) (store.Result, error) {
					if rand.Float64() < b.failures {
						return store.Result{}, store.Unavailable
					}
					time.Sleep(b.took)
					return store.Result{}, nil
				}
			}
			test(t, w.open(func(cfg *client.Config) { cfg.Near = "n1" }))
		})
	})
}

// An error arrives sooner than the response of a slow node. That is no reason to send further writes where it came from.
func TestWritesDoNotLeaveASlowNodeForOneThatFails(t *testing.T) {
	others := []behavior{slowNode, verySlowNode, failingNode, flakyNode}
	for _, nearest := range []behavior{slowNode, verySlowNode} {
		for i, second := range others {
			for _, third := range others[i:] {
				withBehaviors(t, [3]behavior{nearest, second, third}, func(t *testing.T, c *client.Client) {
					if n := countFailedPuts(t, c, 300); n > 0 {
						t.Errorf("%d writes failed", n)
					}
				})
			}
		}
	}
}

func TestWritesLeaveAFailingNodeForASlowOne(t *testing.T) {
	for _, second := range []behavior{slowNode, verySlowNode} {
		withBehaviors(t, [3]behavior{failingNode, second, failingNode}, func(t *testing.T, c *client.Client) {
			countFailedPuts(t, c, 200) // the retry budget does not last until a test has found the slow node
			if n := countFailedPuts(t, c, 300); n > 0 {
				t.Errorf("%d writes failed", n)
			}
		})
	}
}

// countFailedPuts lets each of so many users write a key. They arrive independently, 20 in a second.
func countFailedPuts(t *testing.T, c *client.Client, users int) int64 {
	var running sync.WaitGroup
	var failed atomic.Int64
	for i := range users {
		running.Go(func() {
			if _, err := c.Keyspace("ks").Put(t.Context(), fmt.Sprint(i), value, client.In(c.NewSession())); err != nil {
				failed.Add(1)
			}
		})
		time.Sleep(time.Duration(rand.ExpFloat64() * float64(time.Second/20)))
	}
	running.Wait()
	return failed.Load()
}
