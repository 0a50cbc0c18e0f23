package localcluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/membership"
)

// p99OfArrivals begins n calls at random times, 50 a second, and returns the 99th percentile of their latencies.
func p99OfArrivals(t *testing.T, n int, call func(i int) error) time.Duration {
	random, took := rand.New(rand.NewPCG(1, 2)), make([]time.Duration, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() {
			began := time.Now()
			if err := call(i); err != nil {
				t.Error(err)
			}
			took[i] = time.Since(began)
		})
		time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Second) / 50))
	}
	calls.Wait()
	slices.Sort(took)
	return took[n*99/100]
}

// The nodes are distant from each other, and the client is near all of them.
func TestOverlappingCallsTakeTheLeastRoundTrips(t *testing.T) {
	linktest.Large(t)
	for _, tt := range []struct {
		groups uint32
		trip   time.Duration
	}{{1, 80 * time.Millisecond}, {16, 80 * time.Millisecond}, {1, 600 * time.Millisecond}} {
		t.Run(fmt.Sprintf("%d groups, %v", tt.groups, tt.trip), func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Timing: node.Timing{Membership: membership.LAN}})
				create(t, c, &kvpb.CreateKeyspaceRequest{Name: "ks", Mode: "cp", Groups: tt.groups})
				if err := c.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: link.Any, Delay: tt.trip / 2}}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(40 * tt.trip)
				checkRoundTrips(t, c, tt.trip)
			})
		})
	}
}

func checkRoundTrips(t *testing.T, c *localcluster.Memory, trip time.Duration) {
	const calls = 120
	ks, nodes, leaders := open(t, c), c.Nodes(), make([]int, calls)
	put := func(i int) error {
		result, err := ks.Put(within(t, 10*time.Second), fmt.Sprint(i), nil, client.In(new(client.Session)))
		leaders[i] = slices.Index(nodes, result.Proof.Node)
		return err
	}
	getAt := func(afterLeader int) func(int) error {
		return func(i int) error {
			kv, err := c.KV(nodes[(leaders[i]+afterLeader)%len(nodes)])
			if group, _ := c.GroupOf("ks", fmt.Sprint(i)); err == nil {
				_, err = kv.Read(within(t, 10*time.Second), &kvpb.ReadRequest{Keyspace: "ks", Shard: group.Shard, Key: fmt.Sprint(i)})
			}
			return err
		}
	}
	check := func(name string, trips time.Duration, n int, call func(int) error) {
		p99 := p99OfArrivals(t, n, call)
		if t.Logf("%s: p99 %v", name, p99); p99 < trips*trip || p99 > trips*trip*11/10 {
			t.Errorf("%s: want %d round trips of %v", name, trips, trip)
		}
	}
	p99OfArrivals(t, calls, put) // the client finds the leaders and opens its write sessions
	p99OfArrivals(t, 20, getAt(1))

	check("put", 1, calls, put)
	check("strong get at the leader", 1, calls, getAt(0))
	check("strong get at a follower", 2, calls, getAt(1))
	time.Sleep(23 * time.Second)
	check("put after a pause", 1, 20, put)
}
