package liveness

import (
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// checkConvergence looks for an acknowledged write that a replica, a watch or a mirror did not show in time.
func (c *checker) checkConvergence() *verdict.Violation {
	for _, p := range c.periods {
		for _, w := range c.calls {
			if g := p.groups[groupOf(w)]; g != nil && w.Write() && w.OK() && w.Stop < p.end {
				if v := c.checkWrite(p, g, w); v != nil {
					return v
				}
			}
		}
	}
	return nil
}

func (c *checker) checkWrite(p *period, g *group, w *history.Op) *verdict.Violation {
	for _, node := range g.serving {
		replica := observer{history.ByReplica, node, w.Keyspace}
		if v := c.checkSighting(p, replica, w, c.availableTo(p, g, node, w), c.shownAt(p, node, w)); v != nil {
			return v
		}
	}
	for _, f := range c.followers {
		if f.keyspace != w.Keyspace {
			continue
		}
		available, seen := max(f.began, c.availableIn(p, g, f.at, w)), c.seenAt(f.observer, w, 0)
		if seen > available+p.Convergence && c.stranded(p, g, f, groupOf(w)) {
			continue
		}
		if v := c.checkSighting(p, f.observer, w, available, seen); v != nil {
			return v
		}
	}
	return nil
}

// checkSighting returns a violation if an observer has shown a write more than the grace period after it became
// available. In real time the limit is the sum of both grace periods.
func (c *checker) checkSighting(p *period, o observer, w *history.Op, available, seen time.Duration) *verdict.Violation {
	if available >= p.end || min(seen, available+p.Convergence) >= p.end || seen < p.T {
		return nil
	}
	took := min(seen, p.end) - available
	c.owedSightings, c.slowest = c.owedSightings+1, max(c.slowest, took)
	if took <= p.Convergence {
		return nil
	}
	if !p.Virtual && took <= p.Convergence+p.Grace {
		c.tolerated++
		return nil
	}
	return verdict.Violationf([]*history.Op{w}, "%s was acknowledged by %s, but the %s at %s did not show it until %s, although it was connected to a replica that had it since %s",
		describeCall(w), show.Text(w.ServedBy), o.by, show.Text(o.at), show.Time(min(seen, p.end)), show.Time(available))
}

// availableTo returns since when a replica can get a write, or never. An ap replica gets it through any path of
// replicas, and a cp replica only from the leader.
func (c *checker) availableTo(p *period, g *group, node string, w *history.Op) time.Duration {
	since := never
	if g.cp && p.reachesLeader(node, g) {
		since = w.Stop
		// The node cannot get the write while it is cut off from an earlier leader. Such a leader may last for a long time
		// if it can commit small writes over a link with a wrong MTU.
		for leader, until := range g.ledUntil {
			if !p.linked(node, leader) {
				since = max(since, until)
			}
		}
	} else if !g.cp && slices.Contains(g.serving, node) {
		for _, other := range connected([]string{node}, g.serving, p.linked) {
			since = min(since, c.heldAt(p, other, w))
		}
	}
	return max(since, w.Stop, g.since)
}

// availableIn returns since when a watch in a region can get a write, or never. On ap it may follow any replica that
// it reaches, so the write must be available to all of them.
func (c *checker) availableIn(p *period, g *group, region string, w *history.Op) (since time.Duration) {
	reachable := p.linkedTo(region, g.running)
	switch {
	case len(reachable) == 0 || g.cp && !p.reachesMajority(region, g):
		return never
	case g.cp:
		return max(w.Stop, g.since)
	}
	for _, node := range reachable {
		since = max(since, c.availableTo(p, g, node, w))
	}
	return since
}

// stranded reports whether a watch must wait, because it has delivered an ap write that no reachable replica has, and
// that may still come back. If all members are linked, such a write is lost, and the watch must say so.
func (c *checker) stranded(p *period, g *group, f follower, id groupID) bool {
	if g.cp || len(g.serving) == len(g.members) && p.allLinked(g.members) {
		return false
	}
	delivered := slices.DeleteFunc(slices.Clone(c.writes[id]), func(w *history.Op) bool {
		return w.Start > p.T || c.seenAt(f.observer, w, 0) > p.end
	})
	return c.allLack(p, p.linkedTo(f.at, g.serving), delivered, p.end)
}
