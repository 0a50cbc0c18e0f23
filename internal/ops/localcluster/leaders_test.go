package localcluster_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// zoned is a cluster with the timing of kvnode and the cp keyspace ks. Its nodes are in the zones a, b and c in turn.
type zoned struct {
	*localcluster.Memory
	t     *testing.T
	trips zoneTrips
}

// zoneTrips holds the round trips between two zones, in milliseconds.
type zoneTrips map[string]time.Duration

var equalTrips, unequalTrips = zoneTrips{"ab": 80, "ac": 80, "bc": 80}, zoneTrips{"ab": 20, "ac": 80, "bc": 150}

func zoneOfNode(name string) string { return string('a' + (name[1]-'1')%3) }

func newZoned(t *testing.T, nodes int, trips zoneTrips, ks client.KeyspaceConfig) zoned {
	cfg := localcluster.MemoryConfig{Nodes: nodes, Zone: zoneOfNode, Timing: node.Timing{Membership: membership.LAN}}
	z := zoned{memoryOf(t, cfg), t, trips}
	ks.Name, ks.Mode = "ks", store.CP
	_, err := z.app("a").CreateKeyspace(t.Context(), ks)
	z.must(err)
	z.isolate("")
	time.Sleep(5 * time.Second) // the nodes measure the round trips
	return z
}

func (z zoned) must(err error) {
	if z.t.Helper(); err != nil {
		z.t.Fatal(err)
	}
}

func (z zoned) delay(from, to string) time.Duration {
	return (z.trips[from+to] + z.trips[to+from]) * time.Millisecond / 2
}

// isolate sets the delays between the zones, and disconnects the nodes of one zone, if any.
func (z zoned) isolate(zone string) {
	var rules []link.Rule
	for _, from := range z.Nodes() {
		for _, to := range z.Nodes() {
			if a, b := zoneOfNode(from), zoneOfNode(to); (a == zone) != (b == zone) {
				rules = append(rules, link.Rule{From: from, To: to, Action: link.Hole})
			} else if d := z.delay(a, b); d > 0 {
				rules = append(rules, link.Rule{From: from, To: to, Delay: d})
			}
		}
	}
	z.must(z.SetFaults(z.t.Context(), rules))
}

// app returns a client in a zone.
func (z zoned) app(zone string) *client.Client {
	var list []link.Rule
	for _, name := range z.Nodes() {
		if d := z.delay(zone, zoneOfNode(name)); d > 0 {
			list = append(list, link.Rule{From: link.Client, To: name, Delay: d}, link.Rule{From: name, To: link.Client, Delay: d})
		}
	}
	rules := new(link.Rules)
	z.must(rules.Set(list))
	cfg, err := z.OutsideUnder(rules)
	z.must(err)
	c, err := client.Open(z.t.Context(), cfg)
	z.must(err)
	z.t.Cleanup(func() { _ = c.Close() })
	return c
}

// inRole returns the nodes whose replicas of ks have a role, once for each group, and the sum of their terms.
func (z zoned) inRole(role string) (nodes []string, terms uint64) {
	for _, name := range z.Nodes() {
		replicas, _ := z.Replicas(name)
		for _, r := range replicas {
			if r.GetRole() == role {
				nodes, terms = append(nodes, name), terms+r.GetTerm()
			}
		}
	}
	return nodes, terms
}

// wantLeaders waits, checks the leaders, and returns the sum of their terms.
func (z zoned) wantLeaders(after time.Duration, want string) uint64 {
	z.t.Helper()
	time.Sleep(after)
	got, terms := z.inRole("leader")
	if strings.Join(got, " ") != want {
		z.t.Fatalf("the leaders are %v, want %s", got, want)
	}
	return terms
}

// transfer transfers the leadership of the only group.
func (z zoned) transfer(to string) {
	z.t.Helper()
	leaders, _ := z.inRole("leader")
	_, err := clusterstate.Call(z.t.Context(), z, leaders[0], time.Minute, kvpb.AdminClient.TransferLeader, &kvpb.TransferLeaderRequest{Keyspace: "ks", To: to})
	z.must(err)
}

// steadyPuts begins n puts at a fixed interval. It returns the longest time between two results, and the errors.
func steadyPuts(t *testing.T, c *client.Client, n int, every time.Duration) (gap time.Duration, err error) {
	ends, errs := make([]time.Time, n), make([]error, n)
	var puts sync.WaitGroup
	for i := range n {
		puts.Go(func() {
			_, errs[i] = c.Keyspace("ks").Put(t.Context(), fmt.Sprint(i), nil)
			ends[i] = time.Now()
		})
		time.Sleep(every)
	}
	puts.Wait()
	slices.SortFunc(ends, time.Time.Compare)
	for i := 1; i < n; i++ {
		gap = max(gap, ends[i].Sub(ends[i-1]))
	}
	return gap, errors.Join(errs...)
}

func TestStopOfADistantLeaderPausesWritesBriefly(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		z := newZoned(t, 3, equalTrips, client.KeyspaceConfig{})
		apps := []*client.Client{z.app("a"), z.app("b"), z.app("c")}
		for _, leader := range z.Nodes() {
			z.transfer(leader)
			time.Sleep(25 * time.Second) // idle connections are closed
			var writers sync.WaitGroup
			for i, c := range apps {
				writers.Go(func() {
					_, first := steadyPuts(t, c, 1, time.Second)
					gap, err := steadyPuts(t, c, 120, 29*time.Millisecond)
					if t.Logf("%s stops: client %d has a gap of %v", leader, i+1, gap); gap > 350*time.Millisecond || first != nil || err != nil {
						t.Errorf("want at most 350 ms and no error: %v", errors.Join(first, err))
					}
				})
			}
			time.Sleep(2500 * time.Millisecond)
			z.must(z.Stop(t.Context(), leader))
			writers.Wait()
			z.must(z.Restart(t.Context(), leader))
			time.Sleep(3 * time.Second)
		}
	})
}

func TestOneCampaignReplacesADistantLeader(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		z, elections, repeated := newZoned(t, 3, unequalTrips, client.KeyspaceConfig{}), linktest.Repeats(100), 0
		c := z.app("a")
		for i := range elections {
			z.transfer("n1")
			time.Sleep(2 * time.Second)
			term := z.wantLeaders(time.Duration(i)*7*time.Millisecond, "n1")
			if i%4 > 0 { // the far follower misses the last entry
				_, err := steadyPuts(t, c, 1, 0)
				z.must(err)
			}
			z.isolate("a")
			// A campaign that fails lasts for about 900 ms or more.
			var campaign time.Duration
			for _, now := z.inRole("leader"); now <= term && campaign < time.Minute; _, now = z.inRole("leader") {
				if candidates, _ := z.inRole("candidate"); campaign > 0 || slices.Contains(candidates, "n2") || slices.Contains(candidates, "n3") {
					campaign += 20 * time.Millisecond
				}
				time.Sleep(20 * time.Millisecond)
			}
			if campaign >= 900*time.Millisecond {
				repeated++
			}
			z.isolate("")
			time.Sleep(3 * time.Second)
		}
		if t.Logf("%d of %d elections needed a second campaign", repeated, elections); repeated > elections/10 {
			t.Fail()
		}
	})
}

func TestHandoverChoosesTheNearestVoter(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		z := newZoned(t, 5, unequalTrips, client.KeyspaceConfig{})
		z.transfer("n2")
		z.transfer("")
		z.wantLeaders(0, "n5")
		_, err := clusterstate.Call(t.Context(), z, "n5", time.Minute, kvpb.AdminClient.Drain, new(kvpb.DrainRequest))
		z.must(err)
		z.wantLeaders(time.Second, "n2")
		z.transfer("n1")
		z.must(z.Stop(t.Context(), "n1"))
		z.wantLeaders(0, "n4")
	})
}

func TestLeadersAreSpreadWithinTheirZoneAndReturnToIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		z := newZoned(t, 5, nil, client.KeyspaceConfig{Groups: 4, LeaderZone: "b"})
		if z.wantLeaders(15*time.Second, "n2 n2 n5 n5") != z.wantLeaders(25*time.Second, "n2 n2 n5 n5") {
			t.Error("the leaders have not come to rest")
		}
		z.must(z.Stop(t.Context(), "n2"))
		z.wantLeaders(0, "n5 n5 n5 n5")
		z.must(z.Kill(t.Context(), "n5"))
		time.Sleep(5 * time.Second)
		c := z.app("a")
		_, err := steadyPuts(t, c, 20, 0)
		z.must(err)
		z.must(z.Restart(t.Context(), "n2"))
		z.wantLeaders(15*time.Second, "n2 n2 n2 n2")
		z.must(c.SetLeaderZone(t.Context(), "ks", ""))
		z.wantLeaders(30*time.Second, "n1 n2 n3 n4")
	})
}

func TestOperatorOverridesTheLeaderZone(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		z := newZoned(t, 3, unequalTrips, client.KeyspaceConfig{LeaderZone: "c"})
		z.wantLeaders(10*time.Second, "n3")
		z.transfer("n1")
		z.wantLeaders(15*time.Second, "n1")
		z.must(z.app("a").SetLeaderZone(t.Context(), "ks", "b"))
		term := z.wantLeaders(4*time.Second, "n2")
		_, err := clusterstate.Call(t.Context(), z, "n2", time.Minute, kvpb.AdminClient.Drain, new(kvpb.DrainRequest))
		z.must(err)
		if z.wantLeaders(15*time.Second, "n1") != term+1 {
			t.Error("the leadership has returned to the drained node")
		}
	})
}

func TestLeaderWithASlowDiskHandsOverOnce(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		z := newZoned(t, 3, unequalTrips, client.KeyspaceConfig{LeaderZone: "a"})
		c, term := z.app("a"), z.wantLeaders(10*time.Second, "n1")
		for _, delay := range []time.Duration{500 * time.Millisecond, 0, 500 * time.Millisecond, 0} {
			z.must(z.SlowDisk(t.Context(), "n1", delay))
			_, _ = steadyPuts(t, c, 30, 500*time.Millisecond) // the slow disk may fail some
			if now := z.wantLeaders(0, "n2"); now != term+1 {
				t.Fatalf("%d elections, want 1", now-term)
			}
		}
		z.wantLeaders(5*time.Minute, "n1")
	})
}

func TestGroupShrinksToADrainedMemberInTheLeaderZone(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		z := newZoned(t, 3, nil, client.KeyspaceConfig{LeaderZone: "b"})
		_, err := clusterstate.Call(t.Context(), z, "n2", time.Minute, kvpb.AdminClient.Drain, new(kvpb.DrainRequest))
		z.must(err)
		z.must(z.app("a").AlterKeyspace(within(t, 10*time.Second), "ks", 1))
		z.wantLeaders(0, "n2")
	})
}
