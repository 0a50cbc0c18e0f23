package placement

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// transferWait limits a transfer of leadership. Its steps have shorter limits, which grow on slow hardware.
const transferWait = 10 * time.Second

// otherVoters returns the voters of a group except for this node.
func otherVoters(s contract.Status) []string {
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
	g := c.describe(r)
	successors := shard.Successors(c.askVoters(ctx, g))
	// A voter whose removal is the next step would hand the leadership back.
	if move := g.keyspace.Move(g.status.Group.Shard); len(move.Newcomers()) == 0 {
		successors = slices.DeleteFunc(successors, func(name string) bool { return slices.Contains(move.Leaving, name) })
	}
	if len(successors) == 0 {
		return errLater
	}
	return r.DrainTo(ctx, successors)
}

// Successor returns the best voter to take over a group that this node leads. It returns false if all others are
// silent, drained or not ready.
func (c *Controller) Successor(ctx context.Context, r *cp.Replica) (shard.Voter, bool) {
	return shard.Successor(c.askVoters(ctx, c.describe(r)))
}

// askVoters returns the voters that could take over a group, with their current status.
func (c *Controller) askVoters(ctx context.Context, g ledGroup) []shard.Voter {
	census := c.newCensus()
	census.ask(ctx, otherVoters(g.status))
	return census.voters(g)
}

// transfer is a planned transfer of a leadership.
type transfer struct {
	ledGroup
	to, reason string
	// successors is set if this node is about to stop. It begins with to, and has the voters to try next.
	successors []string
}

func (t transfer) run(ctx context.Context) error {
	if t.successors != nil {
		return t.replica.DrainTo(ctx, t.successors)
	}
	return t.replica.Transfer(ctx, t.to)
}

// transferAll makes the transfers at the same time, and returns how many have succeeded.
func (c *Controller) transferAll(ctx context.Context, plan []transfer) int {
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	var running sync.WaitGroup
	var succeeded atomic.Int32
	for _, t := range plan {
		running.Go(func() {
			log := c.cfg.Logger.With("node", c.cfg.Node, "group", t.status.Group.String(), "reason", t.reason)
			if err := t.run(ctx); err != nil {
				log.Info("leadership transfer failed", "to", t.to, "leader", t.replica.Status().Leader, "error", err)
				c.avoided.add(t.to, avoidTime)
				return
			}
			log.Info("leadership is transferred", "to", t.replica.Status().Leader)
			succeeded.Add(1)
		})
	}
	running.Wait()
	return int(succeeded.Load())
}

// Resign makes one attempt to transfer all leaderships of a node that is about to stop. Its replicas must still
// run, so that they serve until their successors are ready.
func (c *Controller) Resign(ctx context.Context) {
	c.resigned.Store(true)
	census, groups := c.newCensus(), c.led()
	var nodes []string
	for _, g := range groups {
		nodes = append(nodes, otherVoters(g.status)...)
	}
	census.ask(ctx, nodes)
	var plan []transfer
	for _, g := range groups {
		if successors := shard.Successors(census.voters(g)); len(successors) > 0 {
			t := census.assign(g, successors[0], "stop")
			t.successors = successors
			plan = append(plan, t)
		}
	}
	c.transferAll(ctx, plan)
}

// RefusesToLead reports whether the node is draining or has resigned.
func (c *Controller) RefusesToLead() bool { return c.resigned.Load() || c.Draining() }

// Drain transfers all leaderships of this node, and returns when it leads nothing that another node
// could lead. Until it restarts, the node transfers each new leadership at once.
func (c *Controller) Drain(ctx context.Context) (*kvpb.DrainResponse, error) {
	led := c.led()
	c.beginDrain()
	for _, g := range led {
		if err := awaitHandedOver(ctx, g.replica); err != nil {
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

// ledGroup is a group that this node leads.
type ledGroup struct {
	replica  *cp.Replica
	status   contract.Status // from before other voters were asked, so that they do not seem to lag
	keyspace shard.Keyspace  // zero for the catalog
}

func (c *Controller) describe(r *cp.Replica) ledGroup {
	g := ledGroup{replica: r, status: r.Status()}
	g.keyspace, _ = c.cfg.Catalog.Topology().KeyspaceByID(g.status.Group.Keyspace)
	return g
}

// led returns the groups that this node leads and another voter could lead.
func (c *Controller) led() (led []ledGroup) {
	for _, id := range append([]store.GroupID{contract.CatalogGroup}, c.cfg.Replicas.IDs()...) {
		if r, ok := c.cfg.Replicas.Leader(id); ok {
			led = append(led, c.describe(r))
		}
	}
	return slices.DeleteFunc(led, func(g ledGroup) bool { return len(otherVoters(g.status)) == 0 })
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
				Msg: fmt.Sprintf("no other node has taken over group %v; this node keeps trying", s.Group), Try: "kvctl cluster status: another voter must be up, and not drained",
			}
		}
	}
}
