package node

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// balancePeriod is how often a node checks whether it leads too many groups. It hands over at most
// one leadership each time.
const balancePeriod = 10 * time.Second

const handWait = 5 * time.Second // for a leadership to change hands

// others returns the voters of a group except for this node.
func others(s store.Status) []string {
	return slices.DeleteFunc(slices.Clone(s.Members), func(name string) bool {
		return name == s.Node || slices.Contains(s.NonVoters, name)
	})
}

// transferLeadership transfers leadership to a voter that is not drained. If there is none, this
// node keeps leading.
func (n *Node) transferLeadership(ctx context.Context, r *cp.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, handWait)
	defer cancel()
	status := r.Status()
	var best string
	var furthest uint64
	for name, s := range n.askStatus(ctx, others(status)) {
		at := slices.IndexFunc(s.GetReplicas(), func(r *kvpb.ReplicaStatus) bool { return r.GetGroup() == status.Group.String() && r.GetReady() })
		if s.GetDraining() || at < 0 {
			continue
		}
		if applied := s.Replicas[at].Applied; best == "" || applied > furthest || applied == furthest && name < best {
			best, furthest = name, applied
		}
	}
	if best == "" {
		return errLater
	}
	return r.Transfer(ctx, best)
}

// askStatus requests the status of nodes, all at the same time. Nodes that do not answer are
// missing in the result.
func (n *Node) askStatus(ctx context.Context, names []string) map[string]*kvpb.StatusResponse {
	type answer struct {
		name   string
		status *kvpb.StatusResponse
	}
	answers := make(chan answer, len(names))
	for _, name := range names {
		go func() { answers <- answer{name, n.askStatusOf(ctx, name)} }()
	}
	all := make(map[string]*kvpb.StatusResponse)
	for range names {
		if a := <-answers; a.status != nil {
			all[a.name] = a.status
		}
	}
	return all
}

func (n *Node) askStatusOf(ctx context.Context, name string) *kvpb.StatusResponse {
	ctx, cancel := context.WithTimeout(ctx, memberWait)
	defer cancel()
	if name == n.cfg.Node {
		s, _ := n.Status(ctx, nil) // of itself it always knows
		return s
	}
	admin, err := n.pool.Admin(name)
	if err != nil {
		return nil
	}
	s, err := admin.Status(ctx, &kvpb.StatusRequest{})
	if err != nil {
		return nil
	}
	return s
}

func (n *Node) answers(ctx context.Context, name string) bool { return n.askStatusOf(ctx, name) != nil }

// balance spreads the leaders of a keyspace's groups over its nodes. It does nothing while links
// are cut or slowed on purpose, so that experiments show only the effect of their faults.
func (n *Node) balance(ctx context.Context) error {
	tick := time.NewTicker(balancePeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		if n.draining.Load() || len(n.endpoint.Rules().List()) > 0 {
			continue
		}
		for _, k := range n.catalog.Topology().Keyspaces {
			if n.moveLeader(ctx, k) {
				break
			}
		}
	}
}

// moveLeader transfers one leadership of a keyspace to a voter that leads at least two groups
// fewer. It reports whether it tried.
func (n *Node) moveLeader(ctx context.Context, k shard.Keyspace) bool {
	ctx, cancel := context.WithTimeout(ctx, handWait)
	defer cancel()
	led := make(map[string]int)
	for id, leader := range n.Topology().Leaders {
		if id.Keyspace == k.ID {
			led[leader]++
		}
	}
	mine := led[n.cfg.Node]
	for s := range k.Placement {
		r, ok := n.leads(store.GroupID{Keyspace: k.ID, Shard: uint32(s)})
		if !ok || !k.Move(uint32(s)).Settled() {
			continue
		}
		for _, to := range others(r.Status()) {
			// This node may know only few of the other's leaderships, so it asks.
			if mine-led[to] >= 2 && mine-n.leadsOf(ctx, to, k.Name, r.Status()) >= 2 {
				err := r.Transfer(ctx, to)
				n.cfg.Logger.Info("leadership is spread", "node", n.cfg.Node, "keyspace", k.Name, "shard", s, "to", to, "error", err)
				return true
			}
		}
	}
	return false
}

// leads returns the node's replica of a cp group if it is the leader.
func (n *Node) leads(id store.GroupID) (*cp.Replica, bool) {
	found, ok := n.find(id)
	if !ok {
		return nil, false
	}
	r, ok := found.(consensus)
	if !ok || r.Status().Role != "leader" {
		return nil, false
	}
	return r.Replica, true
}

// balanceLag is how many log entries a node may lag behind and still be given leadership.
const balanceLag = 64

// leadsOf asks a node how many groups of a keyspace it leads. For a node that is drained or lags
// behind in the group it returns a very large number.
func (n *Node) leadsOf(ctx context.Context, node, keyspace string, group store.Status) int {
	const many = 1 << 20
	s := n.askStatusOf(ctx, node)
	if s == nil || s.GetDraining() {
		return many
	}
	led, fit := 0, false
	for _, r := range s.GetReplicas() {
		if r.GetKeyspace() == keyspace && r.GetRole() == "leader" {
			led++
		}
		if r.GetGroup() == group.Group.String() && r.GetReady() && r.GetApplied()+balanceLag >= group.Applied {
			fit = true
		}
	}
	if !fit {
		return many
	}
	return led
}
