package client

import (
	"context"
	"math"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/observe/tracing"
)

// Where several replicas serve a call equally well, the nearest is tried first. The client measures
// the round trips in the background, by asking each node for the topology, which a node answers at
// once.
const (
	// firstSurvey is the age of a client at its first survey. A client that lives shorter connects
	// only to the nodes that it needs.
	firstSurvey = time.Second
	surveyEvery = time.Minute
	// mostSurveyed limits how many nodes are asked.
	mostSurveyed = 32
	// equalWithin is by how much round trips may differ, beside a factor of two, and count as equal:
	// among near nodes the client stays with the one it uses.
	equalWithin = time.Millisecond
)

// distance is the class of a node's distance, by which nodes are ordered.
type distance int

const (
	near      distance = 0
	slow      distance = 1 // another node answers in half the time
	otherZone distance = 2 // in another zone than the client; added to slow
	farthest           = otherZone + slow
)

// surveyDue reports whether the caller must survey the nodes now.
func (r *router) surveyDue() bool {
	age, next := int64(time.Since(r.born)), r.surveyed.Load()
	return age >= next && r.surveyed.CompareAndSwap(next, age+int64(surveyEvery))
}

// survey measures the round trips to the nodes in the background.
func (c *Client) survey(ctx context.Context) {
	t, _ := c.router.currentTopology()
	c.inBackground(func() {
		defer c.router.surveyDone()
		for _, n := range t.Nodes[:min(len(t.Nodes), mostSurveyed)] {
			if c.isClosed() {
				return
			}
			said := c.probeOnce(tracing.Apart(ctx), n.Name)
			if said != health.Answered { // the first request may have taken all its time to connect
				said = c.probeOnce(tracing.Apart(ctx), n.Name)
			}
			if said != health.Answered {
				c.router.noteRoundTrip(n.Name, leastShare) // or more
			}
		}
	})
}

// surveyDone is called after a survey. Until then the client prefers the node that answered first,
// because it has no connection to others.
func (r *router) surveyDone() {
	r.mu.Lock()
	r.entry = ""
	r.mu.Unlock()
}

// noteRoundTrip notes the round trip to a node. A shorter one counts at once; a longer one may be
// due to a busy moment and is averaged.
func (r *router) noteRoundTrip(node string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.state(node)
	took = max(took, 1) // in virtual time it may be nothing
	if p.roundTrip == 0 || took < p.roundTrip {
		p.roundTrip = took
	} else {
		p.roundTrip += (took - p.roundTrip) / 8
	}
	r.updateDistances()
}

// updateDistances sets the distance of each node. It must be called with mu held.
func (r *router) updateDistances() {
	least := time.Duration(math.MaxInt64 / 4)
	for _, p := range r.nodes {
		if p.roundTrip > 0 {
			least = min(least, p.roundTrip)
		}
	}
	for name, p := range r.nodes {
		p.distance = near
		if p.roundTrip > 2*least+equalWithin {
			p.distance += slow
		}
		if n, ok := r.topology.ByName(name); ok && r.cfg.Zone != "" && n.Zone != r.cfg.Zone {
			p.distance += otherZone
		}
	}
}
