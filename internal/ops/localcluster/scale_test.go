package localcluster_test

import (
	"flag"
	"fmt"
	"math"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store/cp"
)

var largeNodes = flag.Int("nodes", 100, "nodes of the larger cluster in TestLargeCluster: an even number up to 102")

const (
	smallNodes    = 20
	groupsPerNode = 10
)

// cost is a count that should not grow with the cluster.
type cost struct {
	name      string
	value     float64
	maxGrowth float64 // allowed ratio of the larger cluster to the smaller one
}

// A cluster of 100 nodes and 1,000 groups serves, also while a node is dead. A node or a client pays about
// as much for it as for a cluster of 20 nodes and 200 groups.
func TestLargeCluster(t *testing.T) {
	linktest.Long(t)
	var small, large []cost
	linktest.Bubble(t, func(t *testing.T) { small = costsOf(t, smallNodes) })
	linktest.Bubble(t, func(t *testing.T) { large = costsOf(t, *largeNodes) })
	for i, c := range large {
		t.Logf("%-45s %9.2f with %d nodes, %9.2f with %d", c.name, small[i].value, smallNodes, c.value, *largeNodes)
		if c.value > c.maxGrowth*small[i].value {
			t.Errorf("%s: grows %.1f times, want at most %.1f", c.name, c.value/small[i].value, c.maxGrowth)
		}
	}
}

// largeCluster is a cluster with a default client, and a key in each group.
type largeCluster struct {
	*localcluster.Memory
	t      *testing.T
	client *client.Client
	keys   []groupKey
}

type groupKey struct {
	keyspace, key string
	members       []string
}

func startLarge(t *testing.T, nodes int) *largeCluster {
	m, err := localcluster.NewMemory(within(t, 2*time.Minute), localcluster.MemoryConfig{
		Nodes: nodes, Seed: 1, Latency: 500 * time.Microsecond,
		Timing: node.Timing{Raft: cp.Timing{Heartbeat: 300 * time.Millisecond}}, // as kvnode
	})
	if err != nil {
		t.Fatal(err)
	}
	c := &largeCluster{Memory: m, t: t}
	t.Cleanup(func() { c.check(m.Close()) })
	return c
}

func costsOf(t *testing.T, nodes int) []cost {
	c := startLarge(t, nodes)
	costs := c.emptyCosts()

	for i, mode := range []string{"cp", "ap", "cp", "ap"} {
		create(t, c, &kvpb.CreateKeyspaceRequest{Name: fmt.Sprint(mode, i), Mode: mode, Groups: uint32(nodes * groupsPerNode / 4), Replicas: 3})
	}
	if held, _ := perNode(c.Memory); gap(held) > 1 {
		t.Errorf("the nodes have %v replicas", held)
	}
	cfg, err := c.Outside()
	c.check(err)
	c.client, err = client.Open(t.Context(), cfg)
	c.check(err)
	defer c.client.Close()
	c.findKeys()
	costs = append(costs, c.idleCosts()...)
	costs = append(costs, c.busyCosts()...)
	return append(costs, c.deadNodeCosts()...)
}

func (c *largeCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *largeCluster) catalogLeader() string {
	return statusOf(c.t, c, "n1").GetReplicas()[0].GetLeader()
}

func (c *largeCluster) findKeys() {
	top, err := c.client.Topology(c.t.Context())
	c.check(err)
	for _, k := range top.Keyspaces {
		found := make(map[uint32]bool)
		for i := 0; k.ID != contract.CatalogKeyspace && len(found) < int(k.Groups); i++ {
			if key := strconv.Itoa(i); !found[k.Shard(key)] {
				found[k.Shard(key)], c.keys = true, append(c.keys, groupKey{k.Name, key, k.Members(k.Shard(key))})
			}
		}
	}
	if want := len(c.Nodes()) * groupsPerNode; len(c.keys) != want {
		c.t.Fatalf("the client knows %d of %d groups", len(c.keys), want)
	}
}

// use puts the value under each key and reads it back, with ten callers.
func (c *largeCluster) use(all []groupKey, value string) {
	var callers sync.WaitGroup
	for keys := range slices.Chunk(all, len(all)/10) {
		callers.Go(func() {
			for _, k := range keys {
				keyspace := c.client.Keyspace(k.keyspace)
				if _, err := keyspace.Put(c.t.Context(), k.key, []byte(value)); err != nil {
					c.t.Errorf("put %q to %v: %v", value, k, err)
					return
				}
				if item, err := keyspace.Get(c.t.Context(), k.key); err != nil || string(item.Value) != value {
					c.t.Errorf("get %v: %q, %v; want %q", k, item.Value, err, value)
					return
				}
			}
		})
	}
	callers.Wait()
}

// meter returns a function that returns the usage of the matching links from now until it is called.
func (c *largeCluster) meter(match func(from, to string, kind link.Kind) bool) func() (dials, bytes float64) {
	before := c.Usage(match)
	return func() (dials, bytes float64) {
		now := c.Usage(match)
		return float64(now.Dials - before.Dials), float64(now.Bytes - before.Bytes)
	}
}

func isGossip(_, _ string, kind link.Kind) bool  { return kind == link.Gossip || kind == link.Packet }
func isClient(from, to string, _ link.Kind) bool { return from == link.Client || to == link.Client }

func isPeer(from, to string, kind link.Kind) bool {
	return from != to && !isClient(from, to, kind) && !isGossip(from, to, kind)
}

// perNodeAndSecond divides a count by the nodes and by the time in which it was taken.
func (c *largeCluster) perNodeAndSecond(count float64, d time.Duration) float64 {
	return count / float64(len(c.Nodes())) / d.Seconds()
}

// emptyCosts measures what the nodes cost without keyspaces. That is cheap enough to cover the longest
// period of their work.
func (c *largeCluster) emptyCosts() []cost {
	const period, samples = 4 * time.Minute, 16
	c.awaitVoters()
	gossip, peers := c.meter(isGossip), c.meter(isPeer)
	lasting := math.MaxInt // without the connections that a node opens now and then
	for range samples {
		time.Sleep(period / samples)
		lasting = min(lasting, c.connections())
	}
	_, gossipBytes := gossip()
	_, peerBytes := peers()
	return []cost{
		{"empty: connections per node", float64(lasting) / float64(len(c.Nodes())), 2},
		{"empty: bytes of gossip per node and second", c.perNodeAndSecond(gossipBytes, period), 2.5},
		{"empty: other bytes per node and second", c.perNodeAndSecond(peerBytes, period), 2},
	}
}

// awaitVoters waits until all nodes vote in the catalog's group, and gossip has had time to spread them.
func (c *largeCluster) awaitVoters() {
	for range 12 {
		time.Sleep(10 * time.Second)
		if catalog := statusOf(c.t, c, "n1").GetReplicas()[0]; len(catalog.GetMembers())-len(catalog.GetNonVoters()) == len(c.Nodes()) {
			return
		}
	}
	c.t.Fatal("not all nodes vote after two minutes")
}

func (c *largeCluster) connections() (sum int) {
	for _, name := range c.Nodes() {
		sum += c.Connections(name)
	}
	return sum
}

// idleCosts measures a time without calls, in which the client refreshes its topology and measures its
// distance to the nodes.
func (c *largeCluster) idleCosts() []cost {
	const period = 10 * time.Second
	peers, clients := c.meter(isPeer), c.meter(isClient)
	time.Sleep(period)
	_, peerBytes := peers()
	_, clientBytes := clients()
	return []cost{
		{"idle: connections per node", float64(c.connections()) / float64(len(c.Nodes())), 2},
		{"idle: bytes per node and second", c.perNodeAndSecond(peerBytes, period), 2},
		{"idle: bytes per client and second", clientBytes / period.Seconds(), 2},
	}
}

// busyCosts measures a put and a get in each group, until their dependencies have settled.
func (c *largeCluster) busyCosts() []cost {
	calls := c.meter(func(from, to string, kind link.Kind) bool { return isPeer(from, to, kind) && kind == link.Calls })
	revision := statusOf(c.t, c, "n1").GetCatalog()
	c.use(c.keys, "first")
	time.Sleep(10 * time.Second)
	_, callBytes := calls()
	puts := float64(len(c.keys))
	catalogWrites := float64(statusOf(c.t, c, "n1").GetCatalog()-revision) / puts
	c.t.Logf("%d nodes write to the catalog %.2f times per put", len(c.Nodes()), catalogWrites)
	return []cost{
		{"busy: bytes of calls between nodes per put", callBytes / puts, 3},
		// The smaller cluster may need no write at all, which is no base for a ratio.
		{"busy: catalog writes per put, at least 0.1", max(catalogWrites, 0.1), 2},
	}
}

// awaitSuccessor waits until the catalog has another leader. A session that uses many groups needs one.
func (c *largeCluster) awaitSuccessor(dead string) {
	alive := slices.DeleteFunc(c.Nodes(), func(name string) bool { return name == dead })
	for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(100 * time.Millisecond) {
		if leader := statusOf(c.t, c, alive[0]).GetReplicas()[0].GetLeader(); leader != "" && leader != dead {
			c.t.Logf("the catalog of %d nodes has a new leader after %v", len(alive)+1, time.Since(began))
			return
		}
	}
	c.t.Fatal("the catalog has no new leader after 30 seconds")
}

// deadNodeCosts kills the catalog's leader, uses its groups and a tenth of the others, and starts it again.
func (c *largeCluster) deadNodeCosts() []cost {
	dead := c.catalogLeader()
	c.check(c.Kill(c.t.Context(), dead))
	c.awaitSuccessor(dead)
	var keys []groupKey
	for i, k := range c.keys {
		if slices.Contains(k.members, dead) || i%10 == 0 {
			keys = append(keys, k)
		}
	}
	c.use(keys, "second")
	toDead := c.meter(func(from, to string, _ link.Kind) bool { return to == dead && from != link.Client })
	const period = 5 * time.Second
	time.Sleep(period)
	dials, _ := toDead()
	c.check(c.Restart(within(c.t, time.Minute), dead))
	rate := c.perNodeAndSecond(dials, period)
	if rate > 8 { // two for each kind of connection
		c.t.Errorf("a node dials the dead one %.1f times a second", rate)
	}
	return []cost{{"dead node: dials to it per node and second", rate, 2}}
}

// All nodes are members of the catalog's group, but only its leader keeps in touch with all of them.
func TestCatalogFollowersSendHeartbeatsToASample(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := startLarge(t, 12)
		time.Sleep(2 * time.Second)
		leader := c.catalogLeader()
		var meters []func() (dials, bytes float64)
		for _, a := range c.Nodes() {
			for _, b := range c.Nodes() {
				meters = append(meters, c.meter(func(from, to string, kind link.Kind) bool { return from == a && to == b && kind == link.Raft }))
			}
		}
		time.Sleep(3 * time.Second)
		silent := slices.DeleteFunc(meters, func(m func() (float64, float64)) bool { _, bytes := m(); return bytes > 0 })
		if len(silent) <= len(c.Nodes()) { // no node sends to itself
			t.Error("each node sends to every other")
		}

		c.check(c.Kill(t.Context(), leader))
		time.Sleep(3 * time.Second)
		c.check(tryCreate(t, c, "n12", &kvpb.CreateKeyspaceRequest{Name: "orders", Mode: "cp"}))
	})
}
