package placement

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// steerPeriod is how often a node checks its disk and the zones of its leaderships.
	steerPeriod = 2 * time.Second
	// spreadPeriod is how often a node checks whether it leads too many groups. After it has transferred a
	// leadership, it checks again after spreadPause.
	spreadPeriod, spreadPause = 10 * time.Second, 250 * time.Millisecond
	// avoidTime is how long SteerLeaders leaves out a node that did not respond, or failed to take over.
	avoidTime = 10 * time.Second
	// holdTime is how long a leadership stays at a node to which an operator has transferred it.
	holdTime = 5 * time.Minute
)

// SteerLeaders transfers the leaderships of this node for which there is a [shard.Motive], until ctx ends. It does
// not balance while links are cut or delayed on purpose, so that experiments show only the effect of their faults.
func (c *Controller) SteerLeaders(ctx context.Context) error {
	spreadAt := time.Now().Add(spreadPeriod)
	for pause := steerPeriod; sleep.For(ctx, pause) == nil; {
		pause = steerPeriod
		c.checkDisk(ctx)
		least, spreadDue := shard.ForZone, !time.Now().Before(spreadAt)
		switch {
		case c.cfg.Catalog.BalancingPaused():
			least = shard.ForDisk
		case spreadDue && !c.cfg.inExperiment():
			least = shard.ForBalance
		}
		if !c.RefusesToLead() && c.steer(ctx, least) {
			pause = spreadPause
		} else if spreadDue {
			spreadAt = time.Now().Add(spreadPeriod)
		}
	}
	return nil
}

// steer makes the transfers whose motive is at least the given one, and reports whether any has succeeded. It makes
// only one for balance, because other nodes balance at the same time.
func (c *Controller) steer(ctx context.Context, least shard.Motive) bool {
	census, groups := c.newCensus(), c.led()
	better := func(g ledGroup) []shard.Voter {
		self, needed := census.voter(g, c.cfg.Node), max(least, c.leastMotive(g))
		return slices.DeleteFunc(census.voters(g), func(v shard.Voter) bool { return shard.MotiveFor(self, v) < needed })
	}
	var nodes []string
	for _, g := range groups {
		for _, v := range better(g) {
			nodes = append(nodes, v.Name)
		}
	}
	for _, silent := range census.ask(ctx, nodes) {
		c.avoided.add(silent, avoidTime)
	}
	unfit := func(v shard.Voter) bool { return !census.statuses[v.Name].GetServed() || c.avoided.has(v.Name) }
	var plan []transfer
	for _, g := range groups {
		if to, ok := shard.Successor(slices.DeleteFunc(better(g), unfit)); ok {
			motive := shard.MotiveFor(census.voter(g, c.cfg.Node), to)
			plan, least = append(plan, census.assign(g, to.Name, motive.String())), max(least, shard.ForZone)
		}
	}
	return c.transferAll(ctx, plan) > 0
}

// leastMotive returns the least motive for which the leadership of a group may move now.
func (c *Controller) leastMotive(g ledGroup) shard.Motive {
	id := g.status.Group
	if id == contract.CatalogGroup || !g.keyspace.Move(id.Shard).Settled() || c.held.has(hold{id, g.keyspace.LeaderZone}) {
		return shard.ForDisk
	}
	return shard.ForBalance
}

// hold is a leadership that was transferred to this node on purpose. It ends when the leader zone changes.
type hold struct {
	group      store.GroupID
	leaderZone string
}

// HoldLeader keeps this node's leadership of a group here for a while, unless its disk is slow.
func (c *Controller) HoldLeader(id store.GroupID) {
	k, _ := c.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
	c.held.add(hold{id, k.LeaderZone}, holdTime)
}

// expiringSet is a set whose elements expire. It is safe for concurrent use.
type expiringSet[K comparable] struct {
	mu    sync.Mutex
	until map[K]time.Time
}

func (s *expiringSet[K]) add(key K, ttl time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until == nil {
		s.until = make(map[K]time.Time)
	}
	maps.DeleteFunc(s.until, func(_ K, until time.Time) bool { return time.Now().After(until) })
	s.until[key] = time.Now().Add(ttl)
}

func (s *expiringSet[K]) has(key K) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Now().Before(s.until[key])
}
