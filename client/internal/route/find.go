package route

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// leastHeadStart is how long a node may take, beyond its round trip, before others are asked as well.
const leastHeadStart = 100 * time.Millisecond

// HeadStart returns how long the client waits for a node before it also asks others. node is "" for a seed.
func (r *Router) HeadStart(node string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.nodes[node]; p != nil {
		return min(leastHeadStart+p.roundTrip, health.MinWait)
	}
	return leastHeadStart
}

// Standing ranks a node for a call now.
func (r *Router) Standing(node string, need health.Need) health.Standing {
	return r.Node(node).Standing(&need, time.Now())
}

// Rank returns the rank of a node for a call that needs only a response.
func (r *Router) Rank(node string) health.Rank { return r.Standing(node, health.Need{}).Rank }

// Find returns the first of the nodes that meets the need, and true. It pings a node without recent evidence, and
// all the others once that ping is late. If no node meets the need within the limit, Find returns the first
// reachable one or "", and false. members is the size of the group.
func (d *Discovery) Find(ctx context.Context, nodes []string, need health.Need, members int, limit time.Duration) (node string, able bool) {
	end := time.Now().Add(limit)
	for {
		changed := d.pinged.Next()
		c := d.canvass(nodes, need, limit/2)
		if c.able != "" {
			return c.able, true
		}
		wait := time.Until(end)
		// A connected majority would share a node with the majority that has reported none.
		if !c.pending || need.Class&health.Majority != 0 && c.unable > members/2 || wait <= 0 {
			return c.reachable, false
		}
		if c.headStart > 0 {
			wait = min(wait, c.headStart)
		}
		select {
		case <-changed:
		case <-time.After(wait):
		case <-ctx.Done():
			return c.reachable, false
		}
	}
}

// candidates is the evidence about a list of nodes at one moment.
type candidates struct {
	able      string        // the first node that meets the need
	reachable string        // the first node that responds but does not meet the need
	unable    int           // the number of such nodes
	pending   bool          // a ping is in progress
	headStart time.Duration // left for the first such ping; until then, later nodes are ignored
}

// canvass collects the evidence about the nodes in their order, and starts the pings that are due.
func (d *Discovery) canvass(nodes []string, need health.Need, mostHeadStart time.Duration) (c candidates) {
	for _, node := range nodes {
		switch s := d.router.Standing(node, need); {
		case s.Able():
			c.able = node
			return c
		case s.Rank == health.Unable:
			c.unable++
			if c.reachable == "" {
				c.reachable = node
			}
		case !s.Current && c.pending:
			d.Ping(node)
		case !s.Current:
			c.pending = true
			c.headStart = min(d.router.HeadStart(node), mostHeadStart) - time.Since(d.startPing(node))
			if c.headStart > 0 {
				return c
			}
		}
	}
	return c
}

// PingExpired pings those of the nodes about which there is no recent evidence.
func (d *Discovery) PingExpired(nodes []string, need health.Need) {
	for _, node := range nodes {
		if !d.router.Standing(node, need).Current {
			d.Ping(node)
		}
	}
}

// Ping asks each node for the topology in the background, unless a ping of it is in progress.
func (d *Discovery) Ping(nodes ...string) {
	for _, node := range nodes {
		d.startPing(node)
	}
}

// startPing is Ping for one node. It returns when the ping began.
func (d *Discovery) startPing(node string) time.Time {
	n := d.router.Node(node)
	began, mine := n.BeginPing()
	if !mine {
		return began
	}
	end := func(v health.Verdict) {
		if n.EndPing(v) {
			d.Ping(node)
		}
		d.pinged.All()
		if v == health.Answered {
			d.retryLarge(node)
		}
	}
	if !d.tasks.TryGo(func() { end(d.ping(node, health.MaxWait)) }) {
		end(health.None)
	}
	return began
}

// ping asks a node for the topology, which every node sends at once.
func (d *Discovery) ping(node string, limit time.Duration) health.Verdict {
	ctx, cancel := deadline.WithSoft(d.tasks.Context(), limit)
	defer cancel()
	v, err := d.Ask(ctx, transport.Endpoint{Node: node}, "")
	if v != health.Answered && (!store.AsError(err).Retryable() || d.tasks.Closed()) {
		return health.None
	}
	return v
}
