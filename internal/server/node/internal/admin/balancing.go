package admin

import (
	"context"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
)

// BalancePlan returns the moves of replicas that are in progress, and those that will follow.
func (a *Server) BalancePlan(ctx context.Context, _ *kvpb.BalancePlanRequest) (*kvpb.BalancePlanResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	t := a.cfg.Catalog.Topology()
	var plan []shard.Relocation
	if !shard.Balanced(t) { // otherwise no node has to be asked
		t.Space = a.cfg.Placement.Space(ctx, t)
		plan = shard.Balance(t)
	}
	return &kvpb.BalancePlanResponse{Paused: a.cfg.Catalog.BalancingPaused(), Running: toMoves(shard.Relocating(t)), Planned: toMoves(plan)}, nil
}

func toMoves(list []shard.Relocation) (moves []*kvpb.ReplicaMove) {
	for _, r := range list {
		moves = append(moves, &kvpb.ReplicaMove{Keyspace: r.Keyspace.Name, Group: r.Group().String(), From: r.From, To: r.To})
	}
	return moves
}

// PauseBalancing pauses or resumes the balancing of replicas and leaders. Moves in progress are completed.
func (a *Server) PauseBalancing(ctx context.Context, r *kvpb.PauseBalancingRequest) (*kvpb.PauseBalancingResponse, error) {
	if !a.cfg.Catalog.Sync(ctx) {
		return nil, a.noCatalog()
	}
	if err := a.cfg.Catalog.PauseBalancing(ctx, r.GetPaused()); err != nil {
		return nil, err
	}
	return &kvpb.PauseBalancingResponse{}, nil
}
