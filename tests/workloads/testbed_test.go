package workloads

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client/clienttest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

const keyspace = "app"

// testbed is a running cluster with its keyspace. It finds nodes by their role, and injects faults.
type testbed struct {
	*clienttest.Cluster
	spec cluster
	// tags has a key prefix for each group, and members has its replicas.
	tags    []string
	members [][]string
	// victims are the nodes that the outage hits. It affects the groups in which they are a majority.
	victims           []string
	healthy, affected []int
	// frontends carries the connections to the HTTP API and the Redis protocol. It is nil without cluster.memory.
	frontends *link.Network
	// toClients and toNodes limit the bandwidth of the clients.
	toClients, toNodes *wire
}

func startTestbed(t *testing.T, w workload) *testbed {
	spec := w.cluster
	b := &testbed{spec: spec, toClients: &wire{rate: spec.bandwidth}, toNodes: &wire{rate: spec.bandwidth}}
	if spec.memory > 0 {
		b.frontends = hookNodes(t, w)
	} else {
		hookMemTable(t)
	}
	b.Cluster = clienttest.Start(t, clienttest.Config{Nodes: spec.nodes, Latency: spec.latency, Seed: w.jitterSeed()})
	b.Create(clienttest.Keyspace{Name: keyspace, Mode: spec.mode, Groups: spec.groups, Replicas: spec.replicas, W: spec.w})
	topology, err := b.Client().Topology(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	layout, _ := topology.Keyspace(keyspace)
	for n := 0; len(b.tags) < int(spec.groups); n++ {
		tag := fmt.Sprintf("{%d}", n)
		if group := layout.Shard(tag); int(group) == len(b.tags) {
			b.tags = append(b.tags, tag)
			b.members = append(b.members, layout.Members(group))
		}
	}
	majority := int(spec.replicas)/2 + 1
	if w.outage.kind != "" {
		b.victims = b.members[0][:majority]
	}
	for group, members := range b.members {
		if len(b.withoutVictims(members)) >= majority {
			b.healthy = append(b.healthy, group)
		} else {
			b.affected = append(b.affected, group)
		}
	}
	if len(b.healthy) == 0 {
		t.Fatalf("an outage of %v affects all groups: %v", b.victims, b.members)
	}
	return b
}

func (b *testbed) withoutVictims(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(b.victims, node) })
}

// tagsOf returns the key prefixes of groups.
func (b *testbed) tagsOf(groups []int) []string {
	var tags []string
	for _, group := range groups {
		tags = append(tags, b.tags[group])
	}
	return tags
}

// leader returns the leader of a healthy cp group, or the first replica of an ap group.
func (b *testbed) leader(group int) string {
	if b.spec.mode == store.AP || b.spec.replicas == 1 {
		return b.withoutVictims(b.members[group])[0]
	}
	return b.Leader(keyspace, b.tags[group])
}

// nodesByRole returns the nodes that the outage spares: first the leader of the first healthy group, then its
// followers, and then the other nodes.
func (b *testbed) nodesByRole() []string {
	group := b.healthy[0]
	nodes := []string{b.leader(group)}
	for _, node := range b.withoutVictims(slices.Concat(b.members[group], b.Nodes())) {
		if !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// entryNode returns the Config.At for a route.
func (b *testbed) entryNode(r route) string {
	if r == direct {
		return ""
	}
	nodes := b.nodesByRole()
	if r == atFollower && len(nodes) > 1 {
		return nodes[1]
	}
	return nodes[0]
}

// groupsFor returns the healthy groups that a client with this Config.At uses. The node has the same role in all of
// them, so that the latency does not depend on which node won which election.
func (b *testbed) groupsFor(node string) []int {
	if node == "" || len(b.healthy) == 1 {
		return b.healthy
	}
	type role struct{ replica, leader bool }
	roleIn := func(group int) role {
		return role{slices.Contains(b.members[group], node), b.spec.mode == store.CP && b.leader(group) == node}
	}
	first := roleIn(b.healthy[0])
	return slices.DeleteFunc(slices.Clone(b.healthy), func(group int) bool { return roleIn(group) != first })
}

// applyDelays gives the links and disks their usual delays.
func (b *testbed) applyDelays() {
	b.setSyncTime(b.spec.sync)
	if b.spec.distance > 0 {
		b.Slow("*", b.spec.distance)
	}
	if !b.spec.remoteFollower {
		return
	}
	nodes := b.nodesByRole()
	remote := nodes[len(nodes)-1]
	for _, node := range nodes[:len(nodes)-1] {
		b.Slow(remote+"<->"+node, 2*b.spec.distance)
	}
}

func (b *testbed) setSyncTime(d time.Duration) {
	for _, node := range b.Nodes() {
		b.SlowDisk(node, d)
	}
}

// beginIncident injects the fault of an incident, and returns a function that ends it. A partition or a crash hits
// the leader, or with keepLeader a follower.
func (b *testbed) beginIncident(i incident, keepLeader bool) (end func()) {
	nodes := b.nodesByRole()
	victim := nodes[0]
	if keepLeader {
		victim = nodes[len(nodes)-1]
	}
	heal := func() {
		b.Heal()
		b.applyDelays()
	}
	switch {
	case i.kind == diskPause:
		b.setSyncTime(250 * ms)
		return func() { b.setSyncTime(b.spec.sync) }
	case i.kind == crash:
		b.Kill(victim)
		return func() { b.Restart(victim) }
	case i.kind == slowLinks && len(nodes) > 1:
		b.Slow("*", 100*ms)
		return heal
	case i.kind == partition && len(nodes) > 1:
		b.Isolate(victim)
		return heal
	}
	return func() {}
}

// beginOutage injects the fault of an outage. It lasts until the cluster stops.
func (b *testbed) beginOutage(kind outageKind) {
	for _, node := range b.victims {
		if kind == slowReplica {
			b.SlowDisk(node, 400*ms)
		} else {
			b.Kill(node)
		}
	}
}

// dial connects a client to a node, over the link that all clients share.
func (b *testbed) dial(ctx context.Context, a api, node string) (conn net.Conn, err error) {
	if a.pooled() {
		conn, err = b.frontends.DialClient(ctx, frontendAddress(node, a))
	} else {
		conn, err = b.Config().Dial(ctx, node, node)
	}
	if err != nil {
		return nil, err
	}
	return &wiredConn{Conn: conn, in: b.toClients, out: b.toNodes, closed: make(chan struct{})}, nil
}
