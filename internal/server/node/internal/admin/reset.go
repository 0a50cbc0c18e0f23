package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// lossWait is how long groups must look lost before they are reset, so that one late answer does not suffice.
const lossWait = 3 * time.Second

// Placement returns the members of all groups in this node's copy of the catalog. It asks nobody.
func (a *Server) Placement(context.Context, *kvpb.PlacementRequest) (*kvpb.PlacementResponse, error) {
	return protocol.ToPlacement(a.cfg.Catalog.Topology()), nil
}

// ResetGroups gives each of the lost groups one new member, which founds it again.
func (a backupServer) ResetGroups(ctx context.Context, r *kvpb.ResetGroupsRequest) (*kvpb.ResetGroupsResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	k, err := a.cfg.Catalog.Keyspace(ctx, r.GetKeyspaceId(), r.GetKeyspace())
	if err != nil {
		return nil, err
	}
	t := a.cfg.Catalog.Topology()
	statuses, err := a.confirmLost(ctx, t, k, r.GetShards())
	if err != nil {
		return nil, err
	}
	placement, err := shard.Place(t, func(node string) bool { return statuses[node] != nil }, 1, len(r.GetShards()), k.LeaderZone)
	founders := make(map[uint32]string)
	for i, members := range placement {
		founders[r.GetShards()[i]] = members[0]
	}
	if err != nil || statuses[placement[0][0]] == nil {
		return nil, tryAdding.On(&store.Error{
			Code: store.Invalid, Keyspace: k.Name,
			Msg: "all reachable nodes are being removed, so none can take the groups; nothing was changed",
		})
	}
	generation, err := a.cfg.Catalog.Reset(ctx, t.Revision, k, founders)
	if err != nil {
		return nil, err
	}
	a.awaitKnown(ctx)
	return &kvpb.ResetGroupsResponse{Generation: generation}, nil
}

// confirmLost returns the statuses of the nodes that answer, once the groups have looked lost for lossWait.
func (a backupServer) confirmLost(ctx context.Context, t shard.Topology, k shard.Keyspace, shards []uint32) (map[string]*kvpb.StatusResponse, error) {
	for began := time.Now(); ; {
		statuses := a.cfg.Peers.Statuses(ctx, catalog.NodeNames(t))
		if err := checkReset(k, shards, statuses); err != nil || time.Since(began) > lossWait {
			return statuses, err
		}
		if sleep.For(ctx, retryPause) != nil {
			return nil, contract.Expired(ctx, "the members of the groups")
		}
	}
}

// checkReset returns an error unless all of the groups are lost.
func checkReset(k shard.Keyspace, shards []uint32, statuses map[string]*kvpb.StatusResponse) error {
	refuse := func(msg string) error {
		return &store.Error{Code: store.Invalid, Keyspace: k.Name, Msg: msg + "; nothing was changed", Try: "kvctl doctor"}
	}
	if len(shards) == 0 || len(shards) > int(k.Groups) {
		return refuse(fmt.Sprintf("%d groups were named, and %s has %d", len(shards), k.Name, k.Groups))
	}
	for _, s := range shards {
		if s >= k.Groups || !protocol.IsLost(k, s, statuses) {
			return refuse(fmt.Sprintf("%s has no lost group %d", k.Name, s))
		}
	}
	return nil
}

// checkGeneration returns an error unless this node's replica of the group belongs to that reset.
func (a backupServer) checkGeneration(id store.GroupID, generation uint64) error {
	switch own := a.cfg.Replicas.Generation(id); {
	case own < generation:
		return &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Group: id, Msg: "this node has not heard of the recovery yet"}
	case own > generation:
		return &store.Error{Code: store.Conflict, Node: a.cfg.Node, Group: id, Msg: "another recovery of the group has replaced this one"}
	}
	return nil
}

// PublishGroup lets a group serve that was reset.
func (a backupServer) PublishGroup(ctx context.Context, r *kvpb.PublishGroupRequest) (*kvpb.PublishGroupResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	id := store.GroupID{Keyspace: r.GetKeyspaceId(), Shard: r.GetShard()}
	if err := a.checkGeneration(id, r.GetGeneration()); err != nil {
		return nil, err
	}
	held, k, err := a.replica(r.GetCluster(), id, a.cfg.Replicas.Find)
	switch m := k.Move(id.Shard); {
	case err != nil:
		return nil, err
	case m.Generation != r.GetGeneration() || !held.Status().Ready:
		return nil, &store.Error{Code: store.Unavailable, Node: a.cfg.Node, Group: id, Msg: "the replica is not ready"}
	case !m.Recovering:
		return new(kvpb.PublishGroupResponse), nil
	}
	if causal, ok := held.(replicas.AP); ok {
		if err := a.cfg.Placement.LearnClosed(id, causal.Replica); err != nil {
			return nil, err
		}
		if err := causal.ForgoClosed(); err != nil {
			return nil, err
		}
	}
	if err := a.cfg.Catalog.Recovered(ctx, k, id.Shard); err != nil {
		return nil, err
	}
	a.awaitKnown(ctx)
	return new(kvpb.PublishGroupResponse), nil
}
