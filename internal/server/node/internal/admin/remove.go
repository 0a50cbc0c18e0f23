package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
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
	err := a.decideStates(ctx, func(t shard.Topology) error {
		before = t
		node, err := a.findNode(t, r.Node)
		if err != nil || node.State >= state {
			return err
		}
		if err := a.mayLeave(ctx, t, r); err != nil {
			return err
		}
		return a.cfg.Catalog.SetState(ctx, t.Revision, state, node)
	})
	if err != nil {
		return nil, err
	}
	return a.awaitRemoved(ctx, before, r.Node)
}

// CancelRemoval makes a leaving node a member again or, if the request names none, all of them. It does nothing for
// a member. The replicas that have moved already return by balancing.
func (a *Server) CancelRemoval(ctx context.Context, r *kvpb.CancelRemovalRequest) (*kvpb.CancelRemovalResponse, error) {
	err := a.decideStates(ctx, func(t shard.Topology) error {
		nodes := slices.Clone(t.Nodes)
		if r.GetNode() != "" {
			node, err := a.findNode(t, r.GetNode())
			if err != nil {
				return err
			}
			if node.State >= shard.Dead {
				return advice.AddNode().Advice().On(&store.Error{
					Code: store.Invalid, Op: "remove", Node: node.Name,
					Msg: node.Name + " is out or was declared dead, which cannot be undone",
				})
			}
			nodes = []shard.Node{node}
		}
		nodes = slices.DeleteFunc(nodes, func(n shard.Node) bool { return n.State != shard.Leaving })
		if len(nodes) == 0 {
			return nil
		}
		return a.cfg.Catalog.SetState(ctx, t.Revision, shard.Member, nodes...)
	})
	return new(kvpb.CancelRemovalResponse), err
}

// decideStates calls decide with the current catalog, and again if it returns Conflict, or Unavailable after the
// states of the nodes have changed.
func (a *Server) decideStates(ctx context.Context, decide func(shard.Topology) error) error {
	for {
		if !a.cfg.Catalog.Sync(ctx) {
			return tryMajority.On(&store.Error{
				Code: store.Unavailable, Op: "remove", Node: a.cfg.Node,
				Msg: "the catalog's majority cannot be reached from here; nothing was changed",
			})
		}
		t := a.cfg.Catalog.Topology()
		err := decide(t)
		outdated := errors.Is(err, store.Unavailable) && a.cfg.Catalog.Sync(ctx) &&
			!slices.EqualFunc(t.Nodes, a.cfg.Catalog.Topology().Nodes, func(was, is shard.Node) bool { return was.State == is.State })
		if !outdated && !errors.Is(err, store.Conflict) {
			return err
		}
	}
}

// findNode returns a node of t, or one that was removed.
func (a *Server) findNode(t shard.Topology, name string) (shard.Node, error) {
	if err := contract.CheckName("node", name); err != nil {
		return shard.Node{}, err
	}
	if a.cfg.Catalog.Removed(name) {
		return shard.Node{Name: name, State: shard.Removed}, nil
	}
	node, ok := t.ByName(name)
	if !ok {
		return node, &store.Error{
			Code: store.NotFound, Op: "remove", Msg: fmt.Sprintf("the cluster has no node %q", name),
			Try: "one of " + strings.Join(catalog.NodeNames(t), ", "),
		}
	}
	return node, nil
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
			return nil, advice.Format("%v again, to wait for it", advice.Remove(node)).On(&store.Error{
				Code: store.Unknown, Reason: store.RemovalUnfinished, Op: "remove", Node: node, Cause: context.Cause(ctx),
				Msg: fmt.Sprintf("the removal of %s was begun and goes on; it still has %s to give away", node, format.Count(len(replicas.PlacedOn(t, node)), "replica")),
			})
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
