package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Recoverer is a cluster that can be recovered after the loss of a majority.
type Recoverer interface {
	// Recover does what kvctl cluster recover does, with the named nodes. They must be down.
	Recover(survivors ...string) error
}

// Inspector is a cluster that can read the disks of nodes that are down.
type Inspector interface {
	// Revisions returns the highest revision of each cp group on the named nodes.
	Revisions(nodes ...string) (map[store.GroupID]uint64, error)
}

// supersedeLimit is how long a recovered cluster may take to stop a node that it has left behind.
const supersedeLimit = 5 * time.Second

// recoverFrom recovers the cluster from half of its nodes, rounded down. Of these, only best has every
// acknowledged write, so a correct recovery loses none.
func (n *nemesis) recoverFrom(best string) fault {
	first, _ := n.view.quorums(best)
	side := append(slices.Clone(first), best)
	survivors := append(n.view.without(side...)[:len(n.view.nodes)/2-1], best)
	return n.recovery(survivors, func(ctx context.Context) error {
		if err := n.runPhases(ctx, phase{n.view.isolateSide(side), exchangeTime}); err != nil {
			return err
		}
		if err := n.view.awaitApplied(ctx, best); err != nil {
			return err
		}
		return n.recoverStopped(ctx, survivors)
	})
}

// recoverWithLoss kills a minority, lets the others acknowledge writes, and recovers the cluster from the
// minority.
func (n *nemesis) recoverWithLoss(survivors []string) fault {
	f := n.recovery(survivors, func(ctx context.Context) error {
		return n.withKeyspaces(ctx, func(_ *client.Client, keyspaces []shard.Keyspace) error {
			acknowledged := n.rec.Seq()
			if err := n.view.awaitApplied(ctx, survivors[0]); err != nil {
				return err
			}
			kept := n.view.revisions(ctx, survivors)
			err := clusterstate.TryEach(survivors, func(node string) error { return n.cluster.Kill(ctx, node) })
			if err != nil {
				return err
			}
			copied := n.rec.Seq()
			if err := n.awaitWrites(ctx, keyspaces); err != nil {
				return err
			}
			since := n.rec.Seq()
			err = n.recoverStopped(ctx, survivors)
			var next revisions
			if err == nil {
				next, err = n.cluster.(Inspector).Revisions(survivors...)
			}
			for _, k := range onlyCP(keyspaces) {
				r := history.Restore{Keyspace: k.Name, Since: since, Copied: copied, Saved: &history.Save{Since: acknowledged, Until: copied}}
				for i := uint32(0); err == nil && i < k.Groups; i++ {
					id := store.GroupID{Keyspace: k.ID, Shard: i}
					r.Groups = append(r.Groups, history.RestoredGroup{Shard: i, Kept: kept[id], Next: next[id]})
				}
				n.rec.Restore(r)
			}
			return err
		})
	})
	f.healAfter = afterRestore
	return f
}

// recovery returns a fault in which lose ends all nodes and recovers the survivors, which then start. The nodes
// that were thought lost come back one at a time. Each must end, before they are enough to elect a second
// leader. The heal recovers the cluster again with all nodes, which makes them members again.
func (n *nemesis) recovery(survivors []string, lose func(context.Context) error) fault {
	lost := n.view.without(survivors...)
	var ended []string
	rejoined := false
	return fault{
		detail: fmt.Sprintf("from %s, without %s", strings.Join(survivors, ","), strings.Join(lost, ",")),
		begin: func(ctx context.Context) error {
			if err := lose(ctx); err != nil {
				return err
			}
			if err := n.startSurvivors(ctx, survivors); err != nil {
				return err
			}
			ended = slices.DeleteFunc(slices.Clone(lost), func(node string) bool { return !n.endsSuperseded(ctx, node) })
			return sleep.For(ctx, exchangeTime)
		},
		effect: func(context.Context) string {
			if len(ended) < len(lost) {
				return ""
			}
			return strings.Join(ended, ", ") + " came back and exited"
		},
		heal: func(ctx context.Context) error {
			if len(ended) < len(lost) && !rejoined { // there may be two clusters, and then no recovery is right
				return errors.Join(n.cluster.SetFaults(ctx, nil), n.power(n.view.nodes).heal(ctx))
			}
			if !rejoined {
				if err := n.recoverStopped(ctx, n.view.nodes); err != nil {
					return err
				}
				if err := n.startRecovered(ctx, n.view.nodes); err != nil {
					return err
				}
				rejoined = true
			}
			return forEachNode(n.view.nodes, func(node string) error { return n.view.votesEverywhere(ctx, node) })
		},
	}
}

// recoverStopped ends all nodes, heals the links, and recovers the cluster from the survivors.
func (n *nemesis) recoverStopped(ctx context.Context, survivors []string) error {
	ctx, cancel := context.WithTimeout(ctx, healLimit)
	defer cancel()
	// Recover checks that they are down.
	_ = clusterstate.TryEach(n.view.nodes, func(node string) error { return n.cluster.Kill(ctx, node) })
	return errors.Join(n.cluster.SetFaults(ctx, nil), n.cluster.(Recoverer).Recover(survivors...))
}

func (n *nemesis) startRecovered(ctx context.Context, survivors []string) error {
	ctx, cancel := context.WithTimeout(ctx, healLimit)
	defer cancel()
	return clusterstate.TryEach(survivors, func(node string) error { return n.cluster.Restart(ctx, node) })
}

// survivorsWait is how long startSurvivors waits for nodes to be ready, before it asks for less.
const survivorsWait = 5 * time.Second

// startSurvivors starts nodes, and waits until they serve their cp groups. They may not become ready, because an ap
// replica in memory waits for the lost members.
func (n *nemesis) startSurvivors(ctx context.Context, survivors []string) error {
	starting, cancel := context.WithTimeout(ctx, survivorsWait)
	defer cancel()
	unready := n.startRecovered(starting, survivors)
	waits := func(r *kvpb.ReplicaStatus) bool { return r.GetMode() == store.CP.String() && !clusterstate.Serves(r) }
	return retry(ctx, func(ctx context.Context) error {
		for _, node := range survivors {
			if s := n.view.status(ctx, node); s == nil || slices.ContainsFunc(s.GetReplicas(), waits) {
				return unready
			}
		}
		return nil
	})
}

// endsSuperseded starts a node, and reports whether it ends within supersedeLimit because the cluster
// was recovered without it.
func (n *nemesis) endsSuperseded(ctx context.Context, node string) bool {
	ctx, cancel := context.WithTimeout(ctx, supersedeLimit)
	defer cancel()
	_ = n.cluster.Restart(ctx, node) // it fails if the node ends before it is ready
	for {
		if why := n.cluster.(Disks).Ended(node); why != nil {
			return strings.Contains(why.Error(), storeerr.SupersededMsg)
		}
		if sleep.For(ctx, pollInterval) != nil {
			return false
		}
	}
}
