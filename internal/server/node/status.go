package node

import (
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/atomicfile"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// status returns the state of the node and its replicas. It asks nobody.
func (n *Node) status() *kvpb.StatusResponse {
	health, step := n.Health(), n.member.Step()
	resp := &kvpb.StatusResponse{
		Node: n.cfg.Node, Cluster: n.member.Identity().Cluster, Ready: health.Ready,
		Draining: n.placement.RefusesToLead(), AllowFaults: n.cfg.AllowFaults, Pid: uint32(os.Getpid()), Version: Version(), Self: protocol.ToNode(n.member.Self()),
		Start: n.member.Identity().Start, OpenCircuits: n.circuits.list(), Served: wake.Closed(n.ready),
		Encrypted: n.certs != nil, AcceptsPlain: n.cfg.Network.AcceptPlain == AcceptPlainAll, Users: n.catalog.HasUsers(), Catalog: n.catalog.Topology().Revision, GossipKeys: n.gossipKeys.Used().Number,
		UpgradeStep: uint32(step), NewestVersion: uint32(clusterversion.Newest),
		Rights: true, // nodes and clients of 0.9.0 need this field
	}
	if health.Ready { // otherwise the reasons say why it is not
		health.Problems = append(health.Problems, n.overloadWarnings()...)
	}
	resp.Reasons, resp.Problems = problem.Sentences(health.Problems), protocol.ToProblems(health.Problems)
	resp.Balancing, resp.Disk, resp.Failures = n.balancer.Progress(), n.replicas.DiskSpace(), n.replicas.Failures()
	resp.MemoryBytes, resp.MemoryDataBytes = uint64(n.cfg.Memory), n.replicas.SizeInMemory()
	syncTime, slow := n.placement.Disk()
	resp.SyncNs, resp.SlowDisk = int64(syncTime), slow
	resp.Replicas = append(n.Replicas(), replicas.ToStatus(contract.CatalogName, replicas.CP{Replica: n.replicas.System()}))
	slices.SortFunc(resp.Replicas, func(a, b *kvpb.ReplicaStatus) int { return replicas.CompareNames(a.Group, b.Group) })
	for _, m := range n.members.List() {
		resp.Members = append(resp.Members, &kvpb.Member{Name: m.Name, Addr: m.Addr, State: "alive"})
	}
	suspicions := n.members.Suspicions()
	resp.SuspectedAgoNs = make(map[string]int64, len(suspicions.Raised))
	for peer, at := range suspicions.Raised {
		resp.SuspectedAgoNs[peer] = int64(time.Since(at))
	}
	if !suspicions.Refuted.IsZero() {
		resp.RefutedAgoNs = max(1, int64(time.Since(suspicions.Refuted)))
	}
	return resp
}

// Replicas returns the state of the node's open replicas, except that of the catalog. It does not wait,
// and may be called before the node has joined its cluster.
func (n *Node) Replicas() []*kvpb.ReplicaStatus {
	if !n.joined.Load() {
		return nil
	}
	return n.replicas.Statuses(n.catalog.Topology())
}

// CatalogMembers returns the members of the catalog's group, as the node's replica knows them. It does not
// wait, and returns nil before the node has joined its cluster.
func (n *Node) CatalogMembers() []string {
	if !n.joined.Load() {
		return nil
	}
	return n.replicas.System().Status().Members
}

// DefaultKeyspace returns the name of the keyspace that the catalog has as database 0 of Redis, or "".
func (n *Node) DefaultKeyspace() string {
	if !n.joined.Load() {
		return ""
	}
	return n.catalog.DefaultKeyspace()
}

// Peek returns the item of a key in the node's own replica. It returns none if the key has no value, or
// if its group has no replica here. It returns Unavailable if the replica is not open yet. Peek does not
// wait, and has no effect on the node.
func (n *Node) Peek(keyspace, key string) ([]store.Item, error) {
	k, known := n.Topology().Keyspace(keyspace)
	if known {
		if r, open := n.replicas.Find(k.Group(key)); open {
			return r.Peek(key)
		}
	}
	if !wake.Closed(n.ready) || known && slices.Contains(k.Members(k.Shard(key)), n.cfg.Node) {
		return nil, &store.Error{Code: store.Unavailable, Node: n.cfg.Node, Keyspace: keyspace, Msg: "the replica is not open"}
	}
	return nil, nil
}

// Inspect describes the node's replica of the group of a key, as the admin API does. It does not wait, and
// has no effect on the node.
func (n *Node) Inspect(keyspace, key string) (*kvpb.InspectResponse, error) {
	k, known := n.Topology().Keyspace(keyspace)
	if !known {
		return nil, &store.Error{Code: store.NoSuchKeyspace, Op: "inspect", Node: n.cfg.Node, Keyspace: keyspace}
	}
	return n.replicas.Inspect(k, key)
}

// ClusterOf returns the cluster that a data directory names. The directory may be in use.
func ClusterOf(dir string) (shard.Incarnation, error) {
	var id datadir.Identity
	err := atomicfile.RetryInUse(func() (err error) { // the node may be replacing the file
		id, err = datadir.ReadIdentity(vfs.Default, dir)
		return err
	})
	return id.Incarnation(), err
}

// circuitMemory is how long an open circuit is reported without news. Only a call tests a circuit again, so one
// to a node that is no longer needed would stay open forever.
const circuitMemory = time.Minute

// circuits holds the open circuits of the node's own client, which routes calls that enter here.
type circuits struct {
	mu   sync.Mutex
	open map[string]time.Time // by node: when the circuit has changed last
}

// changed is a client.Observer.Breaker.
func (c *circuits) changed(e client.BreakerEvent) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.open == nil {
		c.open = make(map[string]time.Time)
	}
	c.open[e.Node] = time.Now()
	if e.To == client.CircuitClosed {
		delete(c.open, e.Node)
	}
}

func (c *circuits) list() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.open, func(_ string, changed time.Time) bool { return time.Since(changed) > circuitMemory })
	return slices.Sorted(maps.Keys(c.open))
}
