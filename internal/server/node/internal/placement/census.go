package placement

import (
	"context"
	"slices"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// census collects the facts by which package shard ranks voters. It begins with the leaders that this node knows,
// and assumes the best of a node until it has asked it.
type census struct {
	cfg      *Config
	slowDisk bool                            // of this node
	led      map[string][]store.GroupID      // by node, without the catalog's group
	statuses map[string]*kvpb.StatusResponse // of the nodes that were asked; nil without a response
}

func (c *Controller) newCensus() *census {
	s := &census{cfg: &c.cfg, led: make(map[string][]store.GroupID), statuses: make(map[string]*kvpb.StatusResponse)}
	_, s.slowDisk = c.Disk()
	for id, leader := range c.cfg.Topology.Get().Leaders {
		if id != contract.CatalogGroup {
			s.led[leader] = append(s.led[leader], id)
		}
	}
	return s
}

// ask requests the status of the nodes, and returns those that do not respond. The list may have duplicates.
func (s *census) ask(ctx context.Context, nodes []string) (silent []string) {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	client := s.cfg.Peers
	for _, node := range nodes {
		client.Slack = max(client.Slack, 4*s.cfg.RoundTrip(node)) // the call may need a new connection
	}
	responses := client.Statuses(ctx, nodes)
	for _, node := range nodes {
		if s.statuses[node], s.led[node] = responses[node], nil; responses[node] == nil {
			silent = append(silent, node)
		}
		for _, r := range responses[node].GetReplicas() {
			if id, err := store.ParseGroupID(r.GetGroup()); err == nil && id != contract.CatalogGroup && r.GetRole() == "leader" {
				s.led[node] = append(s.led[node], id)
			}
		}
	}
	return silent
}

// voter describes a voter of a group.
func (s *census) voter(g ledGroup, name string) shard.Voter {
	node, _ := s.cfg.Catalog.Topology().ByName(name)
	v := shard.Voter{
		Name: name, InLeaderZone: node.In(g.keyspace.LeaderZone), RoundTrip: s.cfg.RoundTrip(name), LedInAll: len(s.led[name]),
		SlowDisk:   s.statuses[name].GetSlowDisk() || name == s.cfg.Node && s.slowDisk,
		LastResort: slices.Contains(g.keyspace.Move(g.status.Group.Shard).Leaving, name),
	}
	if r := peers.ReplicaOf(s.statuses[name], g.status.Group); r != nil {
		v.Applied = r.GetApplied()
		v.LastResort = v.LastResort || v.Applied+shard.MaxLag < g.status.Applied || g.replica.Lags(name)
	}
	for _, id := range s.led[name] {
		if id.Keyspace == g.status.Group.Keyspace {
			v.Led++
		}
	}
	return v
}

// voters returns the other voters of a group, without those that were found silent, drained or not ready.
func (s *census) voters(g ledGroup) (voters []shard.Voter) {
	for _, name := range otherVoters(g.status) {
		status, asked := s.statuses[name]
		if !asked || !status.GetDraining() && peers.ReplicaOf(status, g.status.Group).GetReady() {
			voters = append(voters, s.voter(g, name))
		}
	}
	return voters
}

// assign returns the transfer of a group to a node, and counts it as complete.
func (s *census) assign(g ledGroup, to, reason string) transfer {
	if id := g.status.Group; id != contract.CatalogGroup {
		s.led[to] = append(s.led[to], id)
	}
	return transfer{ledGroup: g, to: to, reason: reason}
}
