package placement

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

const (
	// spreadPeriod is how often a node checks whether it leads too many groups. After it has transferred a
	// leadership, it checks again after spreadPause.
	spreadPeriod, spreadPause = 10 * time.Second, 250 * time.Millisecond
	// holdTime is how long a leadership stays at a node to which an operator has transferred it.
	holdTime = 5 * time.Minute
	// spreadLag is how many log entries a node may lag behind and still be given leadership.
	spreadLag = 64
)

// SpreadLeaders transfers leaderships of this node to voters that lead fewer groups, until ctx ends. It
// does nothing while balancing is paused. Nor does it while links are cut or slowed on purpose, so that
// experiments show only the effect of their faults.
func (c *Controller) SpreadLeaders(ctx context.Context) error {
	for pause := spreadPeriod; sleep.For(ctx, pause) == nil; {
		pause = spreadPeriod
		if !c.Draining() && len(c.cfg.FaultRules()) == 0 && !c.cfg.Catalog.BalancingPaused() && c.spreadOne(ctx) {
			pause = spreadPause
		}
	}
	return nil
}

// spreadOne transfers one leadership if that spreads them more evenly, and reports whether it has succeeded.
func (c *Controller) spreadOne(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, transferWait)
	defer cancel()
	census := c.newCensus()
	for _, id := range c.cfg.Replicas.IDs() {
		r, leads := c.cfg.Replicas.Leader(id)
		k, known := c.cfg.Catalog.Topology().KeyspaceByID(id.Keyspace)
		if !leads || !known || !k.Move(id.Shard).Settled() || c.held.has(id) {
			continue
		}
		status := r.Status()
		unfit := func(node string) bool { return !census.leadsFewer(node, c.cfg.Node, k.ID) }
		// This node may know only few of the leaderships of the others, so it asks them and compares again.
		if to, ok := census.successor(ctx, status, slices.DeleteFunc(otherVoters(status), unfit)); ok && !unfit(to) {
			err := r.Transfer(ctx, to)
			c.cfg.Logger.Info("leadership is spread", "node", c.cfg.Node, "keyspace", k.Name, "shard", id.Shard, "to", to, "error", err)
			return err == nil
		}
	}
	return false
}

// census counts the groups that nodes lead, without that of the catalog. It begins with the leaders that
// this node knows, and asks another node at most once.
type census struct {
	peers    peers.Client
	led      map[string][]store.GroupID      // by node
	statuses map[string]*kvpb.StatusResponse // of the nodes that were asked; nil without an answer
}

func (c *Controller) newCensus() *census {
	s := &census{peers: c.cfg.Peers, led: make(map[string][]store.GroupID), statuses: make(map[string]*kvpb.StatusResponse)}
	for id, leader := range c.cfg.Topology.Get().Leaders {
		if id != store.CatalogGroup {
			s.led[leader] = append(s.led[leader], id)
		}
	}
	return s
}

// ask learns the leaderships of the nodes that were not asked yet.
func (s *census) ask(ctx context.Context, nodes []string) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { _, asked := s.statuses[node]; return asked })
	answers := s.peers.Statuses(ctx, nodes)
	for _, node := range nodes {
		s.statuses[node], s.led[node] = answers[node], nil
		for _, r := range answers[node].GetReplicas() {
			if id, err := store.ParseGroupID(r.GetGroup()); err == nil && id != store.CatalogGroup && r.GetRole() == "leader" {
				s.led[node] = append(s.led[node], id)
			}
		}
	}
}

// ofKeyspace returns how many groups of a keyspace a node leads.
func (s *census) ofKeyspace(node string, keyspace uint64) (groups int) {
	for _, id := range s.led[node] {
		if id.Keyspace == keyspace {
			groups++
		}
	}
	return groups
}

// leadsFewer reports whether a node should take a group of the keyspace from its leader. That is so if it
// leads two groups of the keyspace fewer, or one of the keyspace and three in all. So the leaders of a
// cluster with only one or two cp groups stay where they are.
func (s *census) leadsFewer(node, leader string, keyspace uint64) bool {
	fewer := s.ofKeyspace(leader, keyspace) - s.ofKeyspace(node, keyspace)
	return fewer >= 2 || fewer == 1 && len(s.led[leader])-len(s.led[node]) >= 3
}

// successor returns the voter that leads the fewest groups, of those that are not drained and do not lag.
func (s *census) successor(ctx context.Context, group store.Status, voters []string) (string, bool) {
	s.ask(ctx, voters)
	voters = slices.DeleteFunc(slices.Clone(voters), func(node string) bool {
		r := peers.ReplicaOf(s.statuses[node], group.Group)
		return s.statuses[node].GetDraining() || !r.GetReady() || r.GetApplied()+spreadLag < group.Applied
	})
	if len(voters) == 0 {
		return "", false
	}
	return slices.MinFunc(voters, func(a, b string) int {
		return cmp.Or(s.ofKeyspace(a, group.Group.Keyspace)-s.ofKeyspace(b, group.Group.Keyspace), len(s.led[a])-len(s.led[b]))
	}), true
}

// HoldLeader keeps SpreadLeaders from transferring this node's leadership of a group for a while.
func (c *Controller) HoldLeader(id store.GroupID) { c.held.add(id) }

// holds are the leaderships that were transferred to this node on purpose.
type holds struct {
	mu    sync.Mutex
	until map[store.GroupID]time.Time
}

func (h *holds) add(id store.GroupID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.until, func(_ store.GroupID, until time.Time) bool { return time.Now().After(until) })
	h.until[id] = time.Now().Add(holdTime)
}

func (h *holds) has(id store.GroupID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Now().Before(h.until[id])
}
