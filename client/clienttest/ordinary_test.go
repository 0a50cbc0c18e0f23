package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// callAll starts calls with a gap between them, and returns the errors of those that fail.
func callAll(calls int, gap time.Duration, call func(key string) error) (failed []error) {
	var mu sync.Mutex
	var running sync.WaitGroup
	for i := range calls {
		running.Go(func() {
			if err := call(strconv.Itoa(i)); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, err)
			}
		})
		time.Sleep(gap)
	}
	running.Wait()
	return failed
}

func wantNoErrors(t *testing.T, failed []error) {
	t.Helper()
	if len(failed) > 0 {
		t.Errorf("%d calls failed, such as: %v", len(failed), failed[0])
	}
}

// puts describes equal puts. A timeout of 0 is the default.
type puts struct {
	calls, size  int
	gap, timeout time.Duration
}

func (p puts) run(t *testing.T, ks *client.Keyspace) []error {
	var options []client.Option
	if p.timeout > 0 {
		options = append(options, client.WithTimeout(p.timeout))
	}
	value := make([]byte, p.size)
	return callAll(p.calls, p.gap, func(key string) error {
		_, err := ks.Put(t.Context(), key, value, options...)
		return err
	})
}

func TestWorkThatFitsIsNotRejected(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		delay, sync time.Duration
		// The earlier puts meet the earlierSync, and may fail.
		earlier     puts
		earlierSync time.Duration
		pause       time.Duration
		puts
	}{
		"bursts on a LAN":         {sync: 10 * ms, pause: 3 * time.Second, puts: puts{100, 10_000, 0, 300 * ms}},
		"a stream across regions": {delay: 30 * ms, puts: puts{50, 20_000, 20 * ms, 200 * ms}},
		"a tight deadline":        {delay: 30 * ms, puts: puts{300, 1000, 3 * ms, 100 * ms}},
		"bursts across regions":   {delay: 75 * ms, pause: 400 * ms, earlier: puts{calls: 10, size: 20_000}, puts: puts{40, 20_000, 0, time.Second}},
		"after short deadlines":   {delay: 40 * ms, pause: 3 * time.Second, earlier: puts{3, 20_000, 0, 50 * ms}, puts: puts{calls: 40, size: 20_000}},
		"after a slow put":        {earlierSync: 250 * ms, pause: 5 * time.Second, earlier: puts{calls: 1}, puts: puts{1000, 1, 0, 200 * ms}},
	} {
		for _, pinned := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", pinned=", pinned), func(t *testing.T) {
				if pinned {
					linktest.Large(t)
				}
				clienttest.Bubble(t, func(t *testing.T) {
					cluster := clienttest.Start(t, clienttest.Config{})
					ks := cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
					slowDisks := func(d time.Duration) {
						for _, node := range cluster.Nodes() {
							cluster.SlowDisk(node, max(d, time.Microsecond))
						}
					}
					if c.delay > 0 {
						cluster.Slow("*", c.delay)
						time.Sleep(10 * time.Second)
					}
					if pinned {
						ks = cluster.At(cluster.Leader("app", "0")).Keyspace("app")
					}
					wantNoErrors(t, puts{calls: 1}.run(t, ks))
					slowDisks(c.earlierSync)
					c.earlier.run(t, ks)
					slowDisks(c.sync)
					for range 3 {
						time.Sleep(c.pause)
						wantNoErrors(t, c.run(t, ks))
					}
				})
			})
		}
	}
}

func TestGroupsWithoutAMajorityHoldUpNoOthers(t *testing.T) {
	linktest.Large(t)
	clienttest.Bubble(t, func(t *testing.T) {
		cluster := clienttest.Start(t, clienttest.Config{Nodes: 5})
		ks := cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.AP, Groups: 8, Replicas: 3, W: store.WMajority})
		topology, err := cluster.Client().Topology(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		app, _ := topology.Keyspace("app")
		dead := app.Members(0)[:2]
		cluster.Kill(dead[0])
		cluster.Kill(dead[1])
		time.Sleep(10 * time.Second)
		wantNoErrors(t, callAll(3000, time.Millisecond, func(key string) error {
			_, err := ks.Put(t.Context(), key, nil)
			if members := app.Members(app.Shard(key)); slices.Contains(members, dead[0]) && slices.Contains(members, dead[1]) {
				return nil
			}
			return err
		}))
	})
}

func TestCallsWaitAtAFullBulkheadUnlessItIsConfigured(t *testing.T) {
	for name, c := range map[string]struct {
		client.Bulkhead
		rejects bool
	}{
		"default":    {},
		"Calls":      {client.Bulkhead{Calls: 256}, true},
		"short Wait": {client.Bulkhead{Wait: 100 * time.Millisecond}, true},
		"long Wait":  {client.Bulkhead{Wait: time.Minute}, false},
	} {
		t.Run(name, func(t *testing.T) {
			clienttest.Bubble(t, func(t *testing.T) {
				cluster := clienttest.Start(t, clienttest.Config{Latency: 50 * time.Millisecond})
				cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
				ks, rejections := openObserved(t, cluster, func(cfg *client.Config) { cfg.Resilience.Bulkhead = c.Bulkhead })
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				failed := callAll(2500, 0, func(key string) (err error) {
					_, err = ks.Get(ctx, key)
					return err
				})
				if counted := rejections.of(client.RejectedByBulkhead); (len(failed) > 0) != c.rejects || counted != len(failed) {
					t.Errorf("%d gets failed, and %d rejections were counted: %v", len(failed), counted, failed[:min(len(failed), 1)])
				}
			})
		})
	}
}

func TestWritesOfMixedSizesWaitForTheirTurn(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		cluster := clienttest.Start(t, clienttest.Config{Latency: 50 * time.Millisecond})
		ks := cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
		wantNoErrors(t, callAll(1200, 0, func(key string) error {
			size := []int{10, 5000}[key[len(key)-1]%2]
			_, err := ks.Put(t.Context(), key, make([]byte, size), client.WithTimeout(time.Minute))
			return err
		}))
	})
}

func TestCallsLeaveTheBulkheadOfASilentNode(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		n := newRemoteNode(t, 1)
		ks := n.open("", &n.rules).Keyspace("app")
		n.must(ks.Get(t.Context(), "large"))
		n.must(nil, n.rules.Set([]link.Rule{{From: link.Any, To: link.Any, Action: link.Hole}}))
		began := time.Now()
		var quick atomic.Int64
		callAll(2000, 0, func(key string) error {
			_, err := ks.Get(t.Context(), key, client.WithTimeout(time.Minute))
			if errors.Is(err, store.Overloaded) && time.Since(began) < 2*time.Second {
				quick.Add(1)
			}
			return err
		})
		if quick.Load() < 1000 {
			t.Errorf("only %d gets left the bulkhead within 2 s", quick.Load())
		}
	})
}

// The workers of a new client change gates when it learns the sizes and the groups.
func TestWorkersOfANewClientFinishOnASlowLink(t *testing.T) {
	for _, at := range []string{"", "n1"} {
		clienttest.Bubble(t, func(t *testing.T) {
			n := newRemoteNode(t, 1)
			wantNoErrors(t, puts{calls: 24, size: 100_000}.run(t, n.open("", nil).Keyspace("app")))
			n.limit(32_000, 10*time.Millisecond)
			ks := n.open(at, &n.rules).Keyspace("app")
			wantNoErrors(t, callAll(8, 0, func(worker string) (err error) {
				first, _ := strconv.Atoi(worker)
				for i := first; i < 24 && err == nil; i += 8 {
					_, err = ks.Get(t.Context(), strconv.Itoa(i))
				}
				return err
			}))
		})
	}
}

func TestBatchThroughANodeFinishesOnSlowLinks(t *testing.T) {
	linktest.Large(t)
	for _, batch := range []puts{{calls: 60, size: 100_000}, {calls: 1500, size: 3000}} {
		clienttest.Bubble(t, func(t *testing.T) {
			cluster := clienttest.Start(t, clienttest.Config{})
			cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
			ks := cluster.At("n1").Keyspace("app")
			wantNoErrors(t, puts{calls: 1}.run(t, ks))
			cluster.Narrow("*", 250_000)
			wantNoErrors(t, batch.run(t, ks))
		})
	}
}

// rejections counts the events of Observer.Rejection.
type rejections struct {
	mu      sync.Mutex
	byCause map[client.RejectionCause]int
}

func (r *rejections) of(cause client.RejectionCause) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byCause[cause]
}

func openObserved(t *testing.T, cluster *clienttest.Cluster, change func(*client.Config)) (*client.Keyspace, *rejections) {
	cfg, r := cluster.Config(), &rejections{byCause: make(map[client.RejectionCause]int)}
	cfg.Observe.Rejection = func(e client.RejectionEvent) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.byCause[e.Cause]++
	}
	change(&cfg)
	c, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace("app"), r
}

func TestEachRejectionIsCountedWithWhoMadeIt(t *testing.T) {
	for _, at := range []string{"", "n1"} {
		clienttest.Bubble(t, func(t *testing.T) {
			cluster := clienttest.Start(t, clienttest.Config{})
			cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.CP})
			ks, counted := openObserved(t, cluster, func(cfg *client.Config) { cfg.At = at })
			wantNoErrors(t, puts{calls: 1}.run(t, ks))
			cluster.Narrow("*", 200_000)

			var byClient, byNode int
			for _, err := range (puts{400, 20_000, 20 * time.Millisecond, 2 * time.Second}).run(t, ks) {
				switch {
				case !errors.Is(err, store.Overloaded):
				case strings.Contains(err.Error(), "the client rejected"):
					byClient++
				case strings.Contains(err.Error(), "the node rejected"):
					byNode++
				default:
					t.Errorf("the error does not say who rejected the call: %v", err)
				}
			}
			if byClient < 100 || counted.of(client.RejectedByAdmission) != byClient || counted.of(client.RejectedByNode) != byNode {
				t.Errorf("At %q: the client rejected %d calls and nodes %d; counted: %v", at, byClient, byNode, counted.byCause)
			}
		})
	}
}

func TestOpenCircuitsAreCountedAsRejections(t *testing.T) {
	clienttest.Bubble(t, func(t *testing.T) {
		cluster := clienttest.Start(t, clienttest.Config{Nodes: 1})
		cluster.Create(clienttest.Keyspace{Name: "app", Mode: store.AP})
		ks, counted := openObserved(t, cluster, func(*client.Config) {})
		wantNoErrors(t, puts{calls: 1}.run(t, ks))
		cluster.Kill("n1")
		failed := puts{50, 1, 20 * time.Millisecond, 100 * time.Millisecond}.run(t, ks)
		failed = slices.DeleteFunc(failed, func(err error) bool { return store.AsError(err).Code != store.CircuitOpen })
		if len(failed) == 0 || counted.of(client.RejectedByCircuit) != len(failed) {
			t.Errorf("%d puts found the circuit open; counted: %v", len(failed), counted.byCause)
		}
	})
}
