package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

const (
	movePoll       = 10 * time.Millisecond // a small group moves in a fraction of a second
	disturbanceFor = 2 * time.Second
)

// A disturbance is what happens to a move that has just begun.
type disturbance int

const (
	cutSource disturbance = iota
	killTarget
	killCoordinator
	onlyRemoval
	disturbances // their number
)

func (d disturbance) String() string {
	return [...]string{"its source is cut off", "its target is killed", "the catalog's leader is killed", "nothing fails"}[d]
}

// rebalancing is one fault Rebalance.
type rebalancing struct {
	*nemesis
	disturbance  disturbance
	removeTarget bool // and not the source

	added   string
	move    *kvpb.ReplicaMove // set once it has begun
	pending *fault            // the disturbance, until it is healed
}

// rebalance adds a node, and waits until the cluster begins to move a replica to it. It disturbs that move,
// and then removes its source or its target. The disturbances take turns, from a random one.
func (n *nemesis) rebalance() fault {
	if n.rebalances == 0 {
		n.rebalances = n.dice.rng.IntN(int(disturbances))
	}
	n.rebalances++
	r := &rebalancing{nemesis: n, disturbance: disturbance(n.rebalances) % disturbances, removeTarget: n.dice.rng.IntN(2) == 0}
	return fault{detail: "a new node gets a replica, and " + r.disturbance.String(), begin: r.begin, effect: r.effect, heal: r.heal}
}

func (r *rebalancing) begin(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*healLimit)
	defer cancel()
	if r.added, err = r.cluster.(Members).Add(ctx, ""); err != nil {
		return err
	}
	r.view.refresh()
	if r.move, err = r.awaitMove(ctx); r.move == nil {
		return err
	}
	if r.pending = r.disturb(ctx); r.pending != nil {
		if err = r.pending.begin(ctx); err == nil {
			err = sleep.For(ctx, disturbanceFor)
		}
	}
	return err
}

// awaitMove returns the first move to the new node as soon as that has a replica. It returns nil if
// no such move is planned.
func (r *rebalancing) awaitMove(ctx context.Context) (*kvpb.ReplicaMove, error) {
	plan, err := clusterstate.Call(ctx, r.cluster, r.added, healLimit, kvpb.AdminClient.BalancePlan, &kvpb.BalancePlanRequest{})
	if err != nil {
		return nil, err
	}
	moves := slices.Concat(plan.GetRunning(), plan.GetPlanned())
	i := slices.IndexFunc(moves, func(m *kvpb.ReplicaMove) bool { return m.GetTo() == r.added && m.GetFrom() != "" })
	switch {
	case plan.GetPaused():
		return nil, errors.New("balancing is paused")
	case i < 0:
		return nil, nil
	}
	for range sleep.Ticks(ctx, movePoll) {
		if len(r.view.status(ctx, r.added).GetReplicas()) > 1 { // one is of the catalog
			return moves[i], nil
		}
	}
	return nil, contract.Expired(ctx, "a replica to move to "+r.added)
}

// disturb returns the fault that disturbs the move, or nil.
func (r *rebalancing) disturb(ctx context.Context) *fault {
	var f fault
	switch r.disturbance {
	case cutSource:
		f = r.partition(ctx, []string{r.move.GetFrom()})
	case killTarget:
		f = r.kill([]string{r.added})
	case killCoordinator:
		replicas := r.view.status(ctx, r.added).GetReplicas()
		i := slices.IndexFunc(replicas, func(s *kvpb.ReplicaStatus) bool {
			return s.GetKeyspace() == contract.CatalogName && s.GetLeader() != ""
		})
		if i < 0 {
			return nil
		}
		f = r.kill([]string{replicas[i].GetLeader()})
	default:
		return nil
	}
	return &f
}

func (r *rebalancing) effect(context.Context) string {
	if r.move == nil {
		return ""
	}
	return fmt.Sprintf("group %s began to move from %s to %s, and %s is removed", r.move.GetGroup(), r.move.GetFrom(), r.added, r.surplus())
}

// surplus returns the node whose removal gives the cluster its former size.
func (r *rebalancing) surplus() string {
	if r.move == nil || r.removeTarget {
		return r.added
	}
	return r.move.GetFrom()
}

func (r *rebalancing) heal(ctx context.Context) error {
	if r.pending != nil {
		if err := r.pending.heal(ctx); err != nil {
			return err
		}
		r.pending = nil
	}
	if slices.Contains(r.cluster.Nodes(), r.surplus()) {
		if _, err := r.cluster.(Members).Remove(ctx, r.surplus(), false, nil); err != nil {
			return err
		}
	}
	r.view.refresh()
	return r.view.allReady(ctx, r.view.nodes)
}
