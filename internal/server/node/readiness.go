package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Health returns the health of the node. It never waits.
func (n *Node) Health() gateway.Health { return n.health(n.reasons) }

// APHealth is Health for traffic to ap keyspaces, which needs no majority.
func (n *Node) APHealth() gateway.Health { return n.health(n.apReasons) }

func (n *Node) health(reasons func([]replicas.State) []problem.Problem) gateway.Health {
	h := gateway.Health{Node: n.cfg.Node, Groups: []gateway.GroupHealth{}}
	if !n.joined.Load() {
		h.Problems = problem.Plain("this node belongs to no cluster yet")
		h.Reasons = problem.Sentences(h.Problems)
		return h
	}
	h.Cluster, h.Draining = n.member.Identity().Cluster, n.placement.Draining()
	if n.ending.Load() {
		h.Problems = append(h.Problems, problem.Problem{Text: "this node is stopping"})
	}
	if n.engine.Err() != nil {
		h.Problems = append(h.Problems, problem.Problem{Text: "the storage of this node has failed, and the node is exiting"})
	}
	groups := n.replicas.States(n.catalog.Topology())
	h.Problems = append(h.Problems, reasons(groups)...)
	h.Ready = len(h.Problems) == 0
	warnings := slices.Concat(n.member.Warnings(), n.certWarnings(), n.gossipKeys.Warnings(), n.rightsWarnings())
	h.Problems = append(h.Problems, problem.Plain(warnings...)...) // a node serves beside them
	h.Reasons = problem.Sentences(h.Problems)
	for _, g := range groups {
		h.Groups = append(h.Groups, gateway.GroupHealth{
			Group: g.Status.Group.String(), Keyspace: g.Keyspace, Mode: g.Status.Mode.String(),
			Ready: g.Problem() == nil, Role: g.Status.Role, Leader: g.Status.Leader, Detail: g.Detail(),
		})
	}
	return h
}

// commonReasons returns why the node is not ready for any traffic.
func (n *Node) commonReasons() []problem.Problem {
	var why []string
	if _, ok := n.catalog.Topology().ByName(n.cfg.Node); !ok {
		why = append(why, "the catalog does not name this node yet")
	}
	if left, ok := n.certLeft(); ok && left <= 0 {
		why = append(why, "the certificate has expired, so no client or node can connect")
	}
	if n.member.Misplaced(n.catalog) {
		why = append(why, "this node has started a new cluster on an empty directory, and another cluster misses it")
	}
	if had := n.catalog.Recorded(); had < n.cfg.Expect {
		why = append(why, fmt.Sprintf("the cluster has %d of %d nodes", had, n.cfg.Expect))
	}
	return problem.Plain(why...)
}

// reasons returns why the node is not ready; nothing if it is.
func (n *Node) reasons(groups []replicas.State) []problem.Problem {
	why := n.commonReasons()
	if !n.member.Confirmed() || !wake.Closed(n.catalog.Synced()) { // an old catalog may lack groups
		why = append(why, problem.Problem{Text: "the catalog's majority has not confirmed this node yet"})
	}
	for _, g := range groups {
		// A handover affects all members at once, so a load balancer would drop them all when one node stops.
		if g.Handover && n.catchUp.done.Load() { // the node has been ready; n.ready is closed up to readyPoll later
			continue
		}
		if lacks := g.Problem(); lacks != nil && !g.Unneeded {
			why = append(why, *lacks)
		}
	}
	if len(why) == 0 {
		why = n.catchUp.reasons(groups)
	}
	slices.SortFunc(why, func(a, b problem.Problem) int { return strings.Compare(a.String(), b.String()) })
	return why
}

// apReasons is reasons for ap traffic. One serving ap replica is enough, because the others may have to wait until a
// partition heals. A node without one can only forward requests, so it has to be ready for all traffic.
func (n *Node) apReasons(groups []replicas.State) []problem.Problem {
	ap := slices.DeleteFunc(slices.Clone(groups), func(g replicas.State) bool { return g.Status.Mode != store.AP })
	if !slices.ContainsFunc(ap, func(g replicas.State) bool { return g.Problem() == nil }) {
		return n.reasons(groups)
	}
	if why := n.commonReasons(); len(why) > 0 || n.catchUp.done.Load() {
		return why
	}
	return n.apCatchUp.reasons(ap)
}

// catchUpGate delays readiness after a start until the replicas have caught up with the peers that they reach. It then
// stays open: when a partition heals, each side lacks writes of the other, and a load balancer would drop all nodes.
type catchUpGate struct {
	since atomic.Pointer[time.Time] // the first call of reasons
	done  atomic.Bool
}

// reasons names the groups that have not caught up. The first call starts the wait for peers to connect.
func (c *catchUpGate) reasons(groups []replicas.State) (why []problem.Problem) {
	if c.done.Load() {
		return nil
	}
	now := time.Now()
	c.since.CompareAndSwap(nil, &now)
	for _, g := range groups {
		if behind := g.Behind(*c.since.Load()); behind != nil {
			why = append(why, *behind)
		}
	}
	if len(why) == 0 {
		c.done.Store(true)
	}
	return why
}

// checkReady closes ready when there is no reason left why the node is not ready.
func (n *Node) checkReady() {
	if wake.Closed(n.ready) {
		return
	}
	groups := n.replicas.States(n.catalog.Topology())
	n.apReasons(groups) // advances apCatchUp even if nobody probes the node
	if len(n.reasons(groups)) == 0 {
		n.once.Do(func() { close(n.ready) })
	}
}

// readyPoll is how often a starting node checks whether it has caught up. No event reports that.
const readyPoll = 100 * time.Millisecond

// pollReady calls checkReady until the node is ready or ctx ends.
func (n *Node) pollReady(ctx context.Context) error {
	for !wake.Closed(n.ready) && sleep.For(ctx, readyPoll) == nil {
		n.checkReady()
	}
	return nil
}
