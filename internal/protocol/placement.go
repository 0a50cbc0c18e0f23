package protocol

import (
	"slices"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// ToPlacement returns the states of the nodes and the members of the groups in a copy of the catalog.
func ToPlacement(t shard.Topology) *kvpb.PlacementResponse {
	resp := new(kvpb.PlacementResponse)
	for _, n := range t.Nodes {
		resp.Nodes = append(resp.Nodes, &kvpb.PlacedNode{Name: n.Name, State: uint32(n.State)})
	}
	for _, k := range t.Keyspaces {
		placed := &kvpb.PlacedKeyspace{Id: k.ID, Name: k.Name, Mode: k.Mode.String(), Replicas: uint32(k.Replicas)}
		for s, members := range k.Placement {
			m := k.Move(uint32(s))
			placed.Groups = append(placed.Groups, &kvpb.PlacedGroup{
				Members: members, Joining: m.Joining, Leaving: m.Leaving, Recovering: m.Recovering,
			})
		}
		resp.Keyspaces = append(resp.Keyspaces, placed)
	}
	return resp
}

// FromPlacement reverses ToPlacement. It leaves out keyspaces of an unknown mode.
func FromPlacement(resp *kvpb.PlacementResponse) (t shard.Topology) {
	for _, n := range resp.GetNodes() {
		t.Nodes = append(t.Nodes, shard.Node{Name: n.GetName(), State: shard.State(n.GetState())})
	}
	for _, placed := range resp.GetKeyspaces() {
		mode, err := store.ParseMode(placed.GetMode())
		if err != nil {
			continue
		}
		k := shard.Keyspace{ID: placed.GetId(), Name: placed.GetName(), Mode: mode, Replicas: int(placed.GetReplicas())}
		for _, g := range placed.GetGroups() {
			k.Groups++
			k.Placement = append(k.Placement, g.GetMembers())
			k.Moves = append(k.Moves, shard.Move{Joining: g.GetJoining(), Leaving: g.GetLeaving(), Recovering: g.GetRecovering()})
		}
		t.Keyspaces = append(t.Keyspaces, k)
	}
	return t
}

// IsLost reports whether a group cannot serve again unless a silent node returns, or an operator recovers it.
// statuses are those of the nodes that answer. A member that has not opened its replica yet may hold the data.
func IsLost(k shard.Keyspace, s uint32, statuses map[string]*kvpb.StatusResponse) bool {
	move, group := k.Move(s), store.GroupID{Keyspace: k.ID, Shard: s}.String()
	if move.Recovering {
		return true
	}
	silent := false
	for _, member := range k.Members(s) {
		status := statuses[member]
		replicas := status.GetReplicas()
		i := slices.IndexFunc(replicas, func(r *kvpb.ReplicaStatus) bool { return r.GetGroup() == group })
		switch {
		case status == nil:
			silent = true
		case i >= 0 && replicas[i].GetReady(), i < 0 && !slices.Contains(move.Joining, member):
			return false
		}
	}
	return silent || len(k.Serving(s)) == 0
}
