package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

const transferWait = 5 * time.Second // for a leadership to change hands

// otherVoters returns the voters of a group except for this node.
func otherVoters(s store.Status) []string {
	return slices.DeleteFunc(slices.Clone(s.Members), func(name string) bool {
		return name == s.Node || slices.Contains(s.NonVoters, name)
	})
}

// lead calls work if this node leads the group. A drained node first tries to transfer the leadership. If no
// other voter can take it, the work must still be done, because it may add such a voter.
func (c *Controller) lead(ctx context.Context, r *cp.Replica, work func() error) error {
	var kept error
	if status := r.Status(); status.Role == "leader" && c.Draining() && len(otherVoters(status)) > 0 {
		kept = c.transferLeadership(ctx, r)
	}
	if r.Status().Role != "leader" || kept != nil && mutant.DrainedLeaderIdles {
		return kept
	}
	return errors.Join(kept, work())
}

// transferLeadership transfers leadership to a voter that is not drained. If there is none, this
// node keeps leading.
func (c *Controller) transferLeadership(ctx context.Context, r *cp.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	status := r.Status()
	var best string
	var furthest uint64
	for name, s := range c.cfg.Peers.Statuses(ctx, otherVoters(status)) {
		other := peers.ReplicaOf(s, status.Group)
		if s.GetDraining() || !other.GetReady() {
			continue
		}
		if applied := other.Applied; best == "" || applied > furthest || applied == furthest && name < best {
			best, furthest = name, applied
		}
	}
	if best == "" {
		return errLater
	}
	return r.Transfer(ctx, best)
}

// Drain transfers all leaderships of this node, and returns when it leads nothing that another node
// could lead. Until it restarts, the node transfers each new leadership at once.
func (c *Controller) Drain(ctx context.Context) (*kvpb.DrainResponse, error) {
	led := c.led()
	c.beginDrain()
	for _, r := range led {
		if err := awaitHandedOver(ctx, r); err != nil {
			return nil, err
		}
	}
	return &kvpb.DrainResponse{Moved: uint32(len(led))}, nil
}

// beginDrain is like Drain, but does not wait.
func (c *Controller) beginDrain() {
	if c.draining.CompareAndSwap(false, true) {
		close(c.drain)
	}
}

func (c *Controller) logDrain(drained bool) {
	if drained {
		c.cfg.Logger.Info("drained from now on", "node", c.cfg.Node)
	} else {
		c.cfg.Logger.Info("the removal was canceled, and the node may lead again", "node", c.cfg.Node)
	}
}

// Draining reports whether the node gives up its leaderships, because it was drained or is being removed.
func (c *Controller) Draining() bool {
	self, _ := c.cfg.Catalog.Topology().ByName(c.cfg.Node)
	return c.draining.Load() || self.State != shard.Member
}

// drained returns a channel that is closed when the drain of the node begins, or nil if it has
// begun.
func (c *Controller) drained() <-chan struct{} {
	if c.draining.Load() {
		return nil
	}
	return c.drain
}

// led returns the replicas that lead a group which another voter could lead.
func (c *Controller) led() []*cp.Replica {
	var led []*cp.Replica
	for _, id := range append([]store.GroupID{store.CatalogGroup}, c.cfg.Replicas.IDs()...) {
		if r, ok := c.cfg.Replicas.Leader(id); ok && len(otherVoters(r.Status())) > 0 {
			led = append(led, r)
		}
	}
	return led
}

func awaitHandedOver(ctx context.Context, r *cp.Replica) error {
	for {
		changed := r.LeaderChanged()
		s := r.Status()
		if s.Role != "leader" {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &store.Error{
				Code: store.Unavailable, Op: "drain", Node: s.Node, Group: s.Group, Cause: context.Cause(ctx),
				Msg: fmt.Sprintf("nobody has taken over group %v; the node goes on trying", s.Group), Try: "kvctl cluster status: another voter must be up, and not drained",
			}
		}
	}
}
