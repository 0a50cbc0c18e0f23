package clusterstate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// AddPlacement adds what only the catalog tells: the removals in progress, the intended members of each group,
// the groups that have no replica on the nodes that answer, and the redundancy of each node. It asks the nodes with
// the most recent copy first, and each may take limit to answer.
func (s *State) AddPlacement(ctx context.Context, c Cluster, limit time.Duration) {
	nodes := slices.DeleteFunc(slices.Clone(s.Nodes), func(n Node) bool { return n.Status.GetCatalog() == 0 })
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Compare(b.Status.GetCatalog(), a.Status.GetCatalog()) })
	for _, n := range nodes {
		resp, err := Call(ctx, c, n.ID, limit, kvpb.AdminClient.Placement, &kvpb.PlacementRequest{})
		if err == nil {
			s.place(protocol.FromPlacement(resp))
			return
		}
	}
}

// placeNodes compares the nodes with those of the catalog, and returns the statuses of all that are alive. A node
// that was not asked is added unless gossip counts it as alive.
func (s *State) placeNodes(t shard.Topology) map[string]*kvpb.StatusResponse {
	statuses := make(map[string]*kvpb.StatusResponse)
	for _, n := range s.Nodes {
		for _, m := range n.Status.GetMembers() {
			statuses[m.GetName()] = new(kvpb.StatusResponse)
		}
	}
	for _, known := range t.Nodes {
		asked := slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.ID == known.Name })
		if !asked && statuses[known.Name] == nil {
			s.Nodes = append(s.Nodes, newNode(known.Name, nil))
		}
	}
	for i, n := range s.Nodes {
		statuses[n.ID] = n.Status
		joining := n.Status != nil && n.Status.GetCluster() == ""
		switch known, ok := t.ByName(n.ID); {
		case ok && known.State != shard.Member:
			s.Nodes[i].Removal = known.State.String()
		case !ok && n.State != Ready && !joining:
			s.Nodes[i].Removal = shard.Removed.String()
		}
	}
	return statuses
}

func (s *State) place(t shard.Topology) {
	statuses := s.placeNodes(t)
	for i, n := range s.Nodes {
		s.Nodes[i].Redundancy = protocol.RedundancyOf(n.ID, t, statuses)
	}
	for _, placed := range t.Keyspaces {
		for number := range placed.Groups {
			lost := protocol.IsLost(placed, number, statuses) && !mutant.HideLostGroups
			listed := slices.ContainsFunc(s.Keyspaces, func(k Keyspace) bool { return k.ID == placed.ID && k.Group(number).ID != "" })
			if !lost && !listed {
				continue
			}
			k := s.keyspaceOf(placed.ID, placed.Name, placed.Mode.String())
			g := k.groupOf(number)
			k.Replicas, k.shards, g.Placed = placed.Replicas, placed.Groups, placed.Target(number)
			if lost {
				g.Lost, g.Recovering, g.Members = true, placed.Move(number).Recovering, placed.Members(number)
			}
		}
	}
	s.complete()
}

// LostGroups returns the shards of the groups that are lost.
func (k Keyspace) LostGroups() (shards []uint32) {
	for _, g := range k.Groups {
		if g.Lost {
			shards = append(shards, g.Shard)
		}
	}
	return shards
}
