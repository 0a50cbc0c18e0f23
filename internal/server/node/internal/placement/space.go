package placement

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// The size of a group is an estimate, and the group may grow. So a plan only avoids copies that are likely
// to fail. The node that receives a copy stops it before its disk is full (package replicas), and the
// catalog's leader then calls the move off.

// spacePause is the time between two rounds of the balancer while the moves that are left cannot begin,
// for lack of space or because balancing is paused.
const spacePause = 5 * time.Second

// statuses asks all nodes for their status, with the sizes of their replicas.
func (cfg Config) statuses(ctx context.Context, t shard.Topology) map[string]*kvpb.StatusResponse {
	cfg.Peers.GroupSizes = true
	statuses := cfg.Peers.Statuses(ctx, catalog.NodeNames(t))
	if own := statuses[cfg.Node]; own != nil {
		own.GroupSizes = cfg.Replicas.Sizes()
	}
	return statuses
}

// Space asks all nodes for the room on their disks and the sizes of their replicas.
func (c *Controller) Space(ctx context.Context, t shard.Topology) shard.Space {
	return spaceOf(c.cfg.statuses(ctx, t))
}

// spaceOf returns the space that nodes report.
func spaceOf(statuses map[string]*kvpb.StatusResponse) shard.Space {
	space := shard.Space{Room: make(map[string]uint64), Sizes: make(map[store.GroupID]uint64)}
	for node, status := range statuses {
		if disk := status.GetDisk(); disk != nil {
			space.Room[node] = disk.GetRoom()
		}
		for group, size := range status.GetGroupSizes() {
			if id, err := store.ParseGroupID(group); err == nil {
				space.Sizes[id] = max(space.Sizes[id], size)
			}
		}
	}
	return space
}

// shortages returns the replicas that wait for space in a cluster in which no move is in progress.
func shortages(t shard.Topology, plan []shard.Relocation) (list []*kvpb.SpaceShortage) {
	all := shard.RepairShortages(t)
	if len(plan) == 0 {
		all = append(all, shard.BalanceShortages(t)...)
	}
	for _, s := range all {
		list = append(list, &kvpb.SpaceShortage{
			Node: s.Node, Replicas: uint32(s.Replicas), Bytes: s.Bytes, Leaving: s.Leaving, Keyspace: s.Keyspace,
		})
	}
	return list
}

// callOffStopped calls off the moves whose target has stopped its copy for lack of space, also those of
// removals and repairs. The target then deletes the copy.
func (b *balancerTerm) callOffStopped(ctx context.Context, running []shard.Relocation, statuses map[string]*kvpb.StatusResponse) {
	for _, r := range running {
		if slices.Contains(statuses[r.To].GetDisk().GetStoppedCopies(), r.Group().String()) {
			b.record(ctx, "a move is canceled because its target has too little disk space", r, r.CallOff())
		}
	}
}
