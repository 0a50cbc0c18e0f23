package setback

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	answerLimit  = 500 * time.Millisecond // for one node
	lookUpLimit  = 10 * time.Second
	pollInterval = 100 * time.Millisecond
)

// survey has the state of the nodes that have answered.
type survey []surveyed

// surveyed is the state of one node.
type surveyed struct {
	status *kvpb.StatusResponse
	skew   time.Duration // how far its clock is ahead
}

// survey asks all nodes for their state.
func (r *Recorder) survey(ctx context.Context) survey {
	nodes := r.cluster.Nodes()
	all := make(survey, len(nodes))
	clusterstate.Each(nodes, func(i int, node string) {
		if status, err := clusterstate.Status(ctx, r.cluster, node, answerLimit); err == nil {
			faults, _ := clusterstate.Faults(ctx, r.cluster, node, answerLimit) // a node that takes no faults has no skew
			all[i] = surveyed{status, time.Duration(faults.GetSkewNs())}
		}
	})
	return slices.DeleteFunc(all, func(n surveyed) bool { return n.status == nil })
}

// replica returns the node's replica of a group, or nil.
func (n surveyed) replica(id store.GroupID) *kvpb.ReplicaStatus {
	for _, rep := range n.status.GetReplicas() {
		if rep.GetGroup() == id.String() {
			return rep
		}
	}
	return nil
}

// behind returns the skew of the slowest clock, or 0 if none is behind.
func (s survey) behind() (skew time.Duration) {
	for _, n := range s {
		skew = min(skew, n.skew)
	}
	return skew
}

// revision returns the highest revision of a group on the nodes that count.
func (s survey) revision(id store.GroupID, counts func(node string) bool) (highest uint64) {
	for _, n := range s {
		if counts(n.status.GetNode()) {
			highest = max(highest, n.replica(id).GetRevision())
		}
	}
	return highest
}

// keyspaceID returns the highest ID of a keyspace with the name that has a replica, or 0.
func (s survey) keyspaceID(name string) (highest uint64) {
	for _, n := range s {
		for _, rep := range n.status.GetReplicas() {
			if id, err := store.ParseGroupID(rep.GetGroup()); err == nil && rep.GetKeyspace() == name {
				highest = max(highest, id.Keyspace)
			}
		}
	}
	return highest
}

// lookUp waits until a node knows a keyspace with the name and an ID above replaced, and returns the newest such
// keyspace. It asks every node, because a node that is cut off may know only an earlier keyspace.
func (r *Recorder) lookUp(ctx context.Context, name string, replaced uint64) (_ shard.Keyspace, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, lookUpLimit)
	defer cancel()
	for {
		nodes := r.survey(ctx)
		known := make([]shard.Keyspace, len(nodes)+1) // never empty
		clusterstate.Each(nodes, func(i int, n surveyed) { known[i] = r.knownTo(ctx, n.status.GetNode(), name) })
		if k := slices.MaxFunc(known, func(a, b shard.Keyspace) int { return cmp.Compare(a.ID, b.ID) }); k.ID > replaced {
			return k, true
		}
		if sleep.For(ctx, pollInterval) != nil {
			return shard.Keyspace{}, false
		}
	}
}

// knownTo returns a keyspace as a node knows it, or the zero Keyspace.
func (r *Recorder) knownTo(ctx context.Context, node, name string) (k shard.Keyspace) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	c, err := r.cluster.(Callable).Client(ctx, node)
	if err != nil {
		return k
	}
	defer func() { _ = c.Close() }()
	if t, err := c.Topology(ctx); err == nil {
		k, _ = t.Keyspace(name)
	}
	return k
}
