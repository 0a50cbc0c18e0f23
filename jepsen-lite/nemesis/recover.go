package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// Recoverer is a cluster that can be recovered after the loss of a majority.
type Recoverer interface {
	// Recover does what kvctl cluster recover does, with the named nodes. They must be down.
	Recover(survivors ...string) error
}

// supersedeLimit is how long a recovered cluster may take to stop a node that it has left behind.
const supersedeLimit = 5 * time.Second

// recoverFrom ends all nodes and recovers the cluster from half of them, rounded down. Of these, only
// best has every acknowledged write, so a correct recovery loses none. Then the nodes that were thought
// lost come back one at a time. Each must end, before they are enough to elect a second leader. The heal
// recovers the cluster again with all nodes, which makes them members again.
func (n *nemesis) recoverFrom(best string) fault {
	first, _ := n.view.quorums(best)
	side := append(slices.Clone(first), best)
	survivors := append(n.view.without(side...)[:len(n.view.nodes)/2-1], best)
	lost := n.view.without(survivors...)
	var ended []string
	rejoined := false
	return fault{
		detail: fmt.Sprintf("from %s, without %s", strings.Join(survivors, ","), strings.Join(lost, ",")),
		begin: func(ctx context.Context) error {
			if err := n.runPhases(ctx, phase{n.view.isolateSide(side), exchangeTime}); err != nil {
				return err
			}
			if err := n.view.awaitApplied(ctx, best); err != nil {
				return err
			}
			if err := n.recoverWith(ctx, survivors); err != nil {
				return err
			}
			ended = slices.DeleteFunc(slices.Clone(lost), func(node string) bool { return !n.endsSuperseded(ctx, node) })
			return sleep.For(ctx, exchangeTime)
		},
		effect: func(context.Context) string {
			if len(ended) < len(lost) {
				return ""
			}
			return strings.Join(ended, ", ") + " came back and ended"
		},
		heal: func(ctx context.Context) error {
			if len(ended) < len(lost) && !rejoined { // there may be two clusters, and then no recovery is right
				return errors.Join(n.cluster.SetFaults(ctx, nil), n.power(n.view.nodes).heal(ctx))
			}
			if !rejoined {
				if err := n.recoverWith(ctx, n.view.nodes); err != nil {
					return err
				}
				rejoined = true
			}
			return forEachNode(n.view.nodes, func(node string) error { return n.view.votesEverywhere(ctx, node) })
		},
	}
}

// recoverWith ends all nodes, heals the links, recovers the cluster from the survivors, and starts these.
func (n *nemesis) recoverWith(ctx context.Context, survivors []string) error {
	ctx, cancel := context.WithTimeout(ctx, healLimit)
	defer cancel()
	_ = concurrently(n.view.nodes, func(node string) error { return n.cluster.Kill(ctx, node) }) // Recover checks that they are down
	if err := errors.Join(n.cluster.SetFaults(ctx, nil), n.cluster.(Recoverer).Recover(survivors...)); err != nil {
		return err
	}
	return concurrently(survivors, func(node string) error { return n.cluster.Restart(ctx, node) })
}

// supersededText is part of the error with which a node ends that a recovery has left behind. The error of
// a process is known only as the text in its log.
const supersededText = "recovered from another node"

// endsSuperseded starts a node, and reports whether it ends within supersedeLimit because the cluster
// was recovered without it.
func (n *nemesis) endsSuperseded(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, supersedeLimit)
	defer cancel()
	_ = n.cluster.Restart(ctx, node) // it fails if the node ends before it is ready
	for {
		if why := n.cluster.(Disks).Ended(node); why != nil {
			return strings.Contains(why.Error(), supersededText)
		}
		if sleep.For(ctx, pollInterval) != nil {
			return false
		}
	}
}
