package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const removedLook = 100 * time.Millisecond // Raft does not say when its members change

// RemoveNode removes a node from the cluster and returns when it is out. It checks first that
// nothing is lost by it. Once the removal is recorded it is completed whoever fails: the catalog's
// leader plans it, and the leaders of the groups carry it out. After Unknown the same call waits
// for it again.
func (a *Server) RemoveNode(ctx context.Context, r *kvpb.RemoveNodeRequest) (*kvpb.RemoveNodeResponse, error) {
	ctx, cancel := leaveAnswerTime(ctx)
	defer cancel()
	state := shard.Leaving
	if r.Dead {
		state = shard.Dead
	}
	var before shard.Topology
	err := a.decideState(ctx, r.Node, func(t shard.Topology, now shard.State) error {
		before = t
		if now >= state {
			return nil
		}
		if err := a.mayLeave(ctx, t, r); err != nil {
			return err
		}
		return a.cfg.Catalog.SetState(ctx, t.Revision, r.Node, state)
	})
	if err != nil {
		return nil, err
	}
	return a.awaitRemoved(ctx, before, r.Node)
}

// CancelRemoval makes a node a member again that is being removed. It does nothing for a member. The replicas
// that have moved already return by balancing.
func (a *Server) CancelRemoval(ctx context.Context, r *kvpb.CancelRemovalRequest) (*kvpb.CancelRemovalResponse, error) {
	err := a.decideState(ctx, r.Node, func(t shard.Topology, now shard.State) error {
		switch now {
		case shard.Member:
			return nil
		case shard.Leaving:
			return a.cfg.Catalog.SetState(ctx, t.Revision, r.Node, shard.Member)
		}
		return &store.Error{
			Code: store.Invalid, Op: "remove", Node: r.Node, Try: "kvctl cluster add",
			Msg: r.Node + " is out or was declared dead, which cannot be undone",
		}
	})
	return new(kvpb.CancelRemovalResponse), err
}

// decideState calls decide with the current catalog and the state of a node in it. It begins again if decide
// returns Conflict.
func (a *Server) decideState(ctx context.Context, node string, decide func(shard.Topology, shard.State) error) error {
	if err := store.CheckName("node", node); err != nil {
		return err
	}
	for {
		if !a.cfg.Catalog.Sync(ctx) {
			return &store.Error{
				Code: store.Unavailable, Op: "remove", Node: a.cfg.Node, Try: tryMajority,
				Msg: "the catalog's majority cannot be reached from here; nothing was changed",
			}
		}
		t := a.cfg.Catalog.Topology()
		known, ok := t.ByName(node)
		if a.cfg.Catalog.Removed(node) {
			known.State = shard.Removed
		} else if !ok {
			return &store.Error{
				Code: store.NotFound, Op: "remove", Msg: fmt.Sprintf("the cluster has no node %q", node),
				Try: "one of " + strings.Join(catalog.NodeNames(t), ", "),
			}
		}
		if err := decide(t, known.State); !errors.Is(err, store.Conflict) {
			return err
		}
	}
}

// electionWait is how long a removal waits for groups that are electing a leader, for example
// because the node has just died.
const electionWait = 5 * time.Second

func (a *Server) mayLeave(ctx context.Context, t shard.Topology, r *kvpb.RemoveNodeRequest) error {
	for began := time.Now(); ; {
		v := removal{topology: t, node: r.Node, dead: r.Dead, statuses: a.cfg.Peers.Statuses(ctx, catalog.NodeNames(t))}
		err := v.check()
		if !errors.Is(err, errNoLeader) || time.Since(began) > electionWait || sleep.For(ctx, retryPause) != nil {
			return err
		}
	}
}

// awaitRemoved waits until the node is out, and returns the groups that have another member in its
// place. It is out when the catalog's group no longer counts it; before that, one more loss could
// be too many.
func (a *Server) awaitRemoved(ctx context.Context, before shard.Topology, node string) (*kvpb.RemoveNodeResponse, error) {
	look := time.NewTicker(removedLook)
	defer look.Stop()
	current := false // the node's copy of the catalog has the removal, or something later
	for {
		current = current || a.cfg.Catalog.Sync(ctx)
		next, t := a.cfg.Catalog.Next(), a.cfg.Catalog.Topology()
		if a.cfg.Catalog.Expelled(node) {
			return &kvpb.RemoveNodeResponse{Moved: replaced(before, a.cfg.Catalog.Topology(), node)}, nil
		}
		if known, ok := t.ByName(node); current && ok && known.State == shard.Member {
			return nil, &store.Error{Code: store.Conflict, Op: "remove", Node: node, Msg: "the removal of " + node + " was canceled"}
		}
		select {
		case <-next:
		case <-look.C:
		case <-ctx.Done():
			return nil, &store.Error{
				Code: store.Unknown, Op: "remove", Node: node, Cause: context.Cause(ctx),
				Msg: fmt.Sprintf("the removal of %s was begun and goes on; it still has %d replicas to give away", node, len(replicas.PlacedOn(t, node))),
				Try: "kvctl cluster remove " + node + " again, to wait for it",
			}
		}
	}
}

func replaced(before, after shard.Topology, node string) []string {
	var moved []string
	for id, k := range replicas.PlacedOn(before, node) {
		now, ok := after.KeyspaceByID(k.ID)
		if ok && len(now.Target(id.Shard)) >= len(k.Target(id.Shard)) {
			moved = append(moved, id.String())
		}
	}
	slices.SortFunc(moved, replicas.CompareNames)
	return moved
}
