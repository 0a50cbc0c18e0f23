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

// Evidence returns whether a node meets the need now.
func (r *Router) Evidence(node string, need health.Need) health.Evidence {
	return r.Node(node).Evidence(need, time.Now())
}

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
		if !c.pending || need.Majority && c.unable > members/2 || wait <= 0 {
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
		switch e := d.router.Evidence(node, need); {
		case e == health.Able:
			c.able = node
			return c
		case e == health.Unable:
			if c.unable++; c.reachable == "" {
				c.reachable = node
			}
		case e.Expired() && c.pending:
			d.Ping(node)
		case e.Expired():
			c.pending = true
			if c.headStart = min(d.router.HeadStart(node), mostHeadStart) - time.Since(d.Ping(node)); c.headStart > 0 {
				return c
			}
		}
	}
	return c
}

// PingExpired pings those of the nodes about which there is no recent evidence.
func (d *Discovery) PingExpired(nodes []string, need health.Need) {
	for _, node := range nodes {
		if d.router.Evidence(node, need).Expired() {
			d.Ping(node)
		}
	}
}

// Ping asks a node for the topology in the background, unless a ping is in progress. It returns when the ping began.
func (d *Discovery) Ping(node string) time.Time {
	n := d.router.Node(node)
	began, mine := n.BeginPing()
	if !mine {
		return began
	}
	end := func(silent bool) { n.EndPing(silent); d.pinged.All() }
	if !d.tasks.TryGo(func() {
		ctx, cancel := deadline.WithSoft(d.tasks.Context(), health.MaxWait)
		defer cancel()
		v, err := d.Ask(ctx, transport.Endpoint{Node: node}, "")
		end(v != health.Answered && store.AsError(err).Retryable() && !d.tasks.Closed() && !n.AnsweredSince(began))
	}) {
		end(false)
	}
	return began
}
