package node

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store/ap"
)

// placeReplica passes the members of an ap group to its replica. An ap group has no leader, so a
// member records itself that it has come or gone.
func (n *Node) placeReplica(ctx context.Context, g *group, r *ap.Replica) {
	n.onChange(ctx, g.id, never, never, func(ctx context.Context) error {
		k, ok := n.catalog.Topology().KeyspaceByID(g.id.Keyspace)
		if !ok {
			return nil
		}
		if err := r.Adopt(placementOf(k, g.id.Shard)); err != nil {
			return err
		}
		return errors.Join(n.learnClosed(g.id, r), n.advanceMember(ctx, k, g.id.Shard, r))
	})
}

func placementOf(k shard.Keyspace, s uint32) ap.Placement {
	m := k.Move(s)
	return ap.Placement{Epoch: m.Changes, Members: k.Members(s), Joining: m.Joining, Leaving: m.Leaving}
}

// advanceMember makes the next step of a member that comes or goes. A member goes only after its
// replacement has come.
func (n *Node) advanceMember(ctx context.Context, k shard.Keyspace, s uint32, r *ap.Replica) error {
	m, me := k.Move(s), n.cfg.Node
	switch {
	case slices.Contains(m.Newcomers(), me):
		return n.recordStep(ctx, moveWait, r.CatchUp, func(ctx context.Context) error { return n.catalog.Entered(ctx, k, s, me) })
	case slices.Contains(m.Leaving, me) && len(m.Newcomers()) == 0 && len(k.Target(s)) > 0:
		return n.recordStep(ctx, recordWait, r.Leave, func(ctx context.Context) error { return n.catalog.Left(ctx, k, s, me) })
	}
	return nil
}

// recordStep waits until a step is complete, unless the catalog changes before, and then records it.
func (n *Node) recordStep(ctx context.Context, patience time.Duration, wait, record func(context.Context) error) error {
	news, cancel := n.untilCatalogChanges(ctx, patience)
	err := wait(news)
	changed := errors.Is(news.Err(), context.Canceled)
	cancel()
	if err != nil && changed {
		return errLater
	}
	if err != nil {
		return err
	}
	ctx, cancel = context.WithTimeout(ctx, recordWait)
	defer cancel()
	return record(ctx)
}
