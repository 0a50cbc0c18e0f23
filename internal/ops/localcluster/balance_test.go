package localcluster_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// calm is a timing with few heartbeats, under which virtual time passes quickly.
var calm = node.Timing{
	Raft:       cp.Timing{Heartbeat: time.Second, Election: time.Second, Lease: 500 * time.Millisecond, Commit: 200 * time.Millisecond},
	Membership: membership.Classroom,
}

func stateOf(t *testing.T, c localcluster.Cluster) clusterstate.State {
	return clusterstate.Ask(t.Context(), c, c.Nodes(), time.Second)
}

// planAt returns the plan of balancing, or nil if the node cannot reach the catalog.
func planAt(t *testing.T, c localcluster.Cluster, at string) *kvpb.BalancePlanResponse {
	plan, _ := clusterstate.Call(t.Context(), c, at, 5*time.Second, kvpb.AdminClient.BalancePlan, &kvpb.BalancePlanRequest{})
	return plan
}

func pause(t *testing.T, c localcluster.Cluster, paused bool) {
	t.Helper()
	if _, err := clusterstate.Call(t.Context(), c, "n2", 5*time.Second, kvpb.AdminClient.PauseBalancing, &kvpb.PauseBalancingRequest{Paused: paused}); err != nil {
		t.Fatal(err)
	}
}

// balanced waits for at most a minute until no replica has to move.
func balanced(t *testing.T, c localcluster.Cluster) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(250 * time.Millisecond) {
		plan := planAt(t, c, c.Nodes()[0])
		if plan != nil && len(plan.GetRunning())+len(plan.GetPlanned()) == 0 {
			return
		}
		if time.Since(began) > time.Minute {
			t.Fatalf("not balanced after a minute: %v, %+v", plan, stateOf(t, c).Balancing)
		}
	}
}

// perNode returns how many replicas each node has, and how many groups it leads.
func perNode(c *localcluster.Memory) (held, led []int) {
	for _, name := range c.Nodes() {
		list, _ := c.Replicas(name)
		held = append(held, len(list))
		led = append(led, len(slices.DeleteFunc(list, func(r *kvpb.ReplicaStatus) bool { return r.GetRole() != "leader" })))
	}
	return held, led
}

func gap(counts []int) int { return slices.Max(counts) - slices.Min(counts) }

// watchReplicaCounts reports an error if a client sees another number of replicas, until stop is called.
func watchReplicaCounts(t *testing.T, c localcluster.Cluster, want int) (stop func()) {
	cl, err := c.Client(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer cl.Close()
		for {
			top, _ := cl.Topology(t.Context())
			for _, k := range top.Keyspaces {
				if k.ID != contract.CatalogKeyspace && slices.ContainsFunc(k.Placement, func(members []string) bool { return len(members) != want }) {
					t.Errorf("a client sees %s on %v", k.Name, k.Placement)
				}
			}
			select {
			case <-done:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	return func() { done <- struct{}{} }
}

// grow adds three nodes to three while clients write, and checks that the cluster is balanced a minute later.
func grow(t *testing.T, cfg localcluster.MemoryConfig, groups, count int) {
	linktest.Bubble(t, func(t *testing.T) {
		cfg.Nodes, cfg.Timing = 3, calm
		c := memoryOf(t, cfg)
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: uint32(groups), Replicas: uint32(count)})
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Groups: uint32(groups), Replicas: uint32(count)})
		orders, carts, stop := write(t, c, "orders"), write(t, c, "carts"), watchReplicaCounts(t, c, count)
		began := time.Now()
		for _, name := range []string{"n4", "n5", "n6"} {
			add(t, c, name)
		}
		balanced(t, c)
		t.Logf("balanced after %v", time.Since(began))
		stop()
		eventually(t, "the leaders are spread", func() bool { _, led := perNode(c); return gap(led) <= 2 })
		if held, _ := perNode(c); gap(held) > 1 || time.Since(began) > time.Minute {
			t.Errorf("after %v the nodes have %v replicas", time.Since(began), held)
		}
		orders.check(t, c, "orders")
		if count == 1 { // the old member takes no writes while the new one gets the last of them
			carts.refused(t)
		}
		carts.checkRead(t, c, "carts", store.Quorum)
	})
}

func TestThreeNodesBecomeSixAndNoCallFails(t *testing.T) {
	linktest.Large(t)
	grow(t, localcluster.MemoryConfig{}, 4, 3)
}

func TestOtherClustersGrow(t *testing.T) {
	linktest.Long(t)
	t.Run("16 groups with TLS", func(t *testing.T) { grow(t, localcluster.MemoryConfig{Certs: true}, 16, 3) })
	t.Run("two replicas", func(t *testing.T) { grow(t, localcluster.MemoryConfig{}, 6, 2) })
	t.Run("one replica", func(t *testing.T) { grow(t, localcluster.MemoryConfig{}, 12, 1) })
}

// timePuts starts a put every 5 ms, each at its own time. stop returns how long they took, in order.
func timePuts(t *testing.T, c localcluster.Cluster, keyspace string) (stop func() []time.Duration) {
	cl, err := c.Client(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	var (
		puts    sync.WaitGroup
		stopped atomic.Bool
		mu      sync.Mutex
		took    []time.Duration
	)
	puts.Go(func() {
		for i := 0; !stopped.Load() && t.Context().Err() == nil; i++ {
			puts.Go(func() {
				began := time.Now()
				if _, err := cl.Keyspace(keyspace).Put(t.Context(), fmt.Sprint("k", i), []byte("v")); err != nil {
					t.Error(err)
				}
				mu.Lock()
				defer mu.Unlock()
				took = append(took, time.Since(began))
			})
			time.Sleep(5 * time.Millisecond)
		}
	})
	return func() []time.Duration {
		stopped.Store(true)
		puts.Wait()
		_ = cl.Close()
		slices.Sort(took)
		return took
	}
}

// A sync takes 5 ms, so that groups have writes in progress when their leaders change.
func TestPutsDoNotStallDuringBalancing(t *testing.T) {
	linktest.Long(t)
	for mode, limit := range map[string]time.Duration{"cp": 250 * time.Millisecond, "ap": 250 * time.Millisecond} {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Timing: node.Timing{Membership: membership.Classroom}})
				create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: mode, Groups: 16})
				pause(t, c, true)
				for _, name := range []string{"n4", "n5", "n6"} {
					add(t, c, name)
				}
				for _, name := range c.Nodes() {
					if err := c.SlowDisk(t.Context(), name, 5*time.Millisecond); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(5 * time.Second)
				stop := timePuts(t, c, "orders")
				time.Sleep(time.Second)
				pause(t, c, false)
				balanced(t, c)
				took := stop()
				if longest := took[len(took)-1]; longest > limit {
					t.Errorf("a put took %v; the median is %v", longest, took[len(took)/2])
				}
				t.Logf("median %v, p99 %v, longest %v", took[len(took)/2], took[len(took)*99/100], took[len(took)-1])
			})
		})
	}
}

func TestCopiesArePaced(t *testing.T) {
	linktest.Long(t)
	for _, mode := range []string{"cp", "ap"} {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				cfg := localcluster.MemoryConfig{Nodes: 1, Timing: calm, Latency: time.Millisecond, Storage: node.Storage{MemTable: 16 << 20}}
				c, err := localcluster.NewMemory(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				create(t, c, &kvpb.CreateKeyspaceRequest{Name: "files", Mode: mode, Groups: 2, Replicas: 1})
				cl, err := c.Client(t.Context(), "")
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				for i := range 400 { // about 100 MiB for each group, which is more than its log keeps
					if _, err := cl.Keyspace("files").Put(t.Context(), fmt.Sprint("k", i), make([]byte, 512<<10)); err != nil {
						t.Fatal(err)
					}
				}
				add(t, c, "n2")
				pause(t, c, true)
				// A copy rests in proportion to its time, so the link must be slow.
				if err := c.SetFaults(t.Context(), []link.Rule{{From: link.Any, To: link.Any, Bandwidth: 20 << 20}}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(6 * time.Second)
				pause(t, c, false)
				began := time.Now()
				balanced(t, c)
				paced := time.Since(began)
				mustRemove(t, c, "n2", false)
				if back := time.Since(began) - paced; paced < 2*back {
					t.Errorf("the move took %v, and %v back for a removal", paced, back)
				}
			})
		})
	}
}

// withSpareNode returns a cluster in which one move of each keyspace to the new node n4 is planned.
func withSpareNode(t *testing.T) *localcluster.Memory {
	c := memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Timing: calm})
	create(t, c, &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp", Groups: 2})
	create(t, c, &kvpb.CreateKeyspaceRequest{Name: "carts", Mode: "ap", Groups: 2})
	add(t, c, "n4")
	return c
}

// staysEmpty checks that n4 gets no replica for a while, and that the status says why.
func staysEmpty(t *testing.T, c *localcluster.Memory, why string) {
	t.Helper()
	time.Sleep(8 * time.Second)
	held, _ := c.Replicas("n4")
	if b := stateOf(t, c).Balancing; len(held) > 0 || b.Planned == 0 || b.WaitsFor != why || b.Paused != (why == "") {
		t.Errorf("n4 has %d replicas, and the status is %+v, want it to wait for %q", len(held), b, why)
	}
}

func TestBalancingWaitsForTheOperatorAndAllNodes(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withSpareNode(t)
		pause(t, c, true)
		staysEmpty(t, c, "")
		if err := c.Kill(t.Context(), "n3"); err != nil {
			t.Fatal(err)
		}
		pause(t, c, false)
		staysEmpty(t, c, "n3 does not respond")
		if err := c.Restart(within(t, 20*time.Second), "n3"); err != nil {
			t.Fatal(err)
		}
		balanced(t, c)
		eventually(t, "each node has three replicas", func() bool { held, _ := perNode(c); return gap(held) == 0 })
	})
}

// moveBegins returns as soon as n4 has a replica, and returns the first move in progress.
func moveBegins(t *testing.T, c *localcluster.Memory) *kvpb.ReplicaMove {
	t.Helper()
	first := planAt(t, c, "n4").GetPlanned()[0]
	for began := time.Now(); time.Since(began) < time.Minute; time.Sleep(time.Millisecond) {
		if held, _ := c.Replicas("n4"); len(held) > 0 {
			return first
		}
	}
	t.Fatal("no move began")
	return nil
}

// membersOf returns the members of all groups, as their replicas know them.
func membersOf(t *testing.T, c localcluster.Cluster) map[string]string {
	members := map[string]string{}
	for _, k := range stateOf(t, c).Keyspaces {
		for _, g := range k.Groups {
			members[g.ID] = strings.Join(slices.Sorted(slices.Values(g.Members)), ",")
		}
	}
	return members
}

func TestMoveToASilentNodeIsCalledOff(t *testing.T) {
	linktest.Long(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := withSpareNode(t)
		before, orders, carts := membersOf(t, c), write(t, c, "orders"), write(t, c, "carts")
		moveBegins(t, c)
		if err := c.Kill(t.Context(), "n4"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "no move runs", func() bool { plan := planAt(t, c, "n1"); return plan != nil && len(plan.GetRunning()) == 0 })
		eventually(t, "the groups have their old members", func() bool { return maps.Equal(membersOf(t, c), before) })
		if err := c.Restart(within(t, 20*time.Second), "n4"); err != nil {
			t.Fatal(err)
		}
		balanced(t, c)
		orders.check(t, c, "orders")
		carts.checkRead(t, c, "carts", store.Quorum)
	})
}

func TestMoveSurvivesCrashesAndRemovals(t *testing.T) {
	linktest.Long(t)
	for _, event := range []string{"coordinator crashes", "source crashes", "target crashes", "source is removed", "target is removed", "target is lost"} {
		t.Run(event, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := withSpareNode(t)
				orders, carts := write(t, c, "orders"), write(t, c, "carts")
				role, fate, _ := strings.Cut(event, " ")
				coordinator := statusOf(t, c, "n1").GetReplicas()[0].GetLeader()
				victim := map[string]string{"source": moveBegins(t, c).GetFrom(), "target": "n4", "coordinator": coordinator}[role]
				var err error
				if fate != "is removed" {
					err = c.Kill(t.Context(), victim)
				}
				if err == nil && fate == "crashes" {
					time.Sleep(3 * time.Second)
					err = c.Restart(within(t, 20*time.Second), victim)
				} else if err == nil {
					_, err = remove(t, c, victim, fate == "is lost")
				}
				if err != nil {
					t.Fatal(err)
				}
				balanced(t, c)
				everyGroup(t, c, "orders", 3, "")
				eventually(t, fmt.Sprint("12 replicas are spread over ", c.Nodes()), func() bool {
					held, _ := perNode(c)
					return gap(held) == 0 && held[0]*len(held) == 12
				})
				orders.check(t, c, "orders")
				carts.stop()
				<-carts.done
				carts.errs = nil // the outcome of an ap write is unknown if its node crashes
				carts.checkRead(t, c, "carts", store.Quorum)
			})
		})
	}
}

func TestLeadersOfSmallKeyspacesAreSpread(t *testing.T) {
	linktest.Long(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := memoryOf(t, localcluster.MemoryConfig{Nodes: 3, Timing: calm})
		for i := range 9 {
			create(t, c, &kvpb.CreateKeyspaceRequest{Name: fmt.Sprint("team", i), Mode: "cp"})
		}
		if err := c.Restart(within(t, 20*time.Second), "n1"); err != nil {
			t.Fatal(err)
		}
		if _, led := perNode(c); led[0] > 0 {
			t.Fatalf("after a restart of n1 the nodes lead %v groups", led)
		}
		eventually(t, "the leaders are spread", func() bool { _, led := perNode(c); return gap(led) <= 2 })
	})
}
