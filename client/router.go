package client

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/failsafe-go/failsafe-go/bulkhead"
	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// router knows the members and the leader of each group, and how nodes answer. All of that may be
// outdated; nodes redirect or refuse a call that arrives at the wrong place.
type router struct {
	cfg    Config
	offset int   // where this client begins among equal nodes, so that clients spread
	hosts  hosts // of bounded reads

	ownRefusedAt atomic.Pointer[time.Time] // when the client's own node last refused a local read; nil: never
	born         time.Time
	surveyed     atomic.Int64 // when to survey the nodes next, in nanoseconds after that

	mu       sync.Mutex
	topology shard.Topology
	fetched  time.Time
	entry    string // the first node that answered, until the client has surveyed the others; then ""
	leaders  map[store.GroupID]string
	searches map[store.GroupID]search
	nodes    map[string]*nodeState
}

// nodeState is what the router knows of a node. All but Node is guarded by the router's mu.
type nodeState struct {
	*health.Node
	name      string
	roundTrip time.Duration                     // zero: unknown
	distance  distance                          // that follows from it and the zones
	bulkheads map[uint64]bulkhead.Bulkhead[any] // by keyspace
}

func newRouter(cfg Config) *router {
	r := &router{
		cfg: cfg, offset: rand.IntN(1 << 20), born: time.Now(),
		leaders: make(map[store.GroupID]string), nodes: make(map[string]*nodeState), searches: make(map[store.GroupID]search),
	}
	r.surveyed.Store(int64(firstSurvey))
	return r
}

// currentTopology returns the topology and when it was fetched, the zero time if never.
func (r *router) currentTopology() (shard.Topology, time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.topology, r.fetched
}

// cluster returns the ID of the cluster, or "" if it is not known yet.
func (r *router) cluster() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.topology.Cluster
}

func (r *router) addr(node string) string {
	t, _ := r.currentTopology()
	n, _ := t.ByName(node)
	return n.Addr
}

// otherCluster is the error of a node that is not of the client's cluster: asking it again
// does not help.
type otherCluster struct{ err *store.Error }

func (e otherCluster) Error() string { return e.err.Error() }
func (e otherCluster) Unwrap() error { return e.err }

// learn replaces the topology, unless the new one is older. That of another cluster is an error.
func (r *router) learn(t shard.Topology) error {
	var left []*nodeState
	defer func() {
		for _, p := range left {
			p.Close()
		}
	}()
	r.mu.Lock()
	defer r.mu.Unlock()
	if want := cmp.Or(r.topology.Cluster, r.cfg.Cluster); want != "" && t.Cluster != want {
		return otherCluster{&store.Error{
			Code: store.Unavailable, Node: t.Node, Msg: fmt.Sprintf("the node is of cluster %.8s, and not of %.8s", t.Cluster, want),
			Try: "client.Config.Seeds of one cluster only; if that was made anew, to start again",
		}}
	}
	if r.fetched.IsZero() {
		r.entry = t.Node
	}
	r.fetched = time.Now()
	if t.Epoch < r.topology.Epoch || t.Epoch == r.topology.Epoch && t.Revision < r.topology.Revision {
		return nil
	}
	r.topology = t
	maps.DeleteFunc(r.nodes, func(node string, p *nodeState) bool {
		maps.DeleteFunc(p.bulkheads, func(keyspace uint64, _ bulkhead.Bulkhead[any]) bool {
			_, there := t.KeyspaceByID(keyspace)
			return !there
		})
		_, there := t.ByName(node)
		if !there {
			left = append(left, p)
		}
		return !there
	})
	r.updateDistances()
	for group, leader := range t.Leaders {
		if r.leaders[group] == "" {
			r.leaders[group] = leader
		}
	}
	return nil
}

func (r *router) leader(group store.GroupID) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leaders[group]
}

// setLeader notes the leader of a group; "" if it is not known.
func (r *router) setLeader(group store.GroupID, leader string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaders[group] = leader
}

// While the leader of a group is unknown, one call at a time looks for it, and the others wait
// until it was found. After failover, a leader is not likely to appear in the next moment, so they
// look less often.
const (
	seekEvery   = 50 * time.Millisecond
	listenEvery = 50 * time.Millisecond
	// rested is how long a search may pause. After that the next look starts a new search.
	rested = time.Minute
)

// search is the search for the leader of one group.
type search struct {
	began, last time.Time
	turn        int
}

// pause returns the time between two looks.
func (s search) pause() time.Duration {
	if s.last.Sub(s.began) > failover {
		return failover
	}
	return seekEvery
}

// firstForLeader returns the first node for a call that the leader serves best, and whether there
// is a search for the leader, in which such a call takes part.
func (r *router) firstForLeader(group store.GroupID, members []string) (node string, sought bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, sought = r.searches[group]
	if node = r.leaders[group]; node == "" && sought {
		node = r.nextCandidate(group, members)
	}
	return node, sought
}

// leaderCandidate returns the leader, or the node to ask for it, or, if another call has just
// looked, the time after which the caller must try again.
func (r *router) leaderCandidate(group store.GroupID, members []string) (node string, wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if leader := r.leaders[group]; leader != "" && r.state(leader).MayLead() {
		return leader, 0
	}
	s := r.searches[group]
	if wait := s.pause() - time.Since(s.last); wait > 0 && time.Since(s.last) < rested {
		return "", min(wait, listenEvery)
	}
	return r.nextCandidate(group, members), 0
}

// nextCandidate returns the node to ask for the leader: each time another healthy member. If all
// calls asked the same one and it were partitioned, they would never find the leader. It must be
// called with mu held.
func (r *router) nextCandidate(group store.GroupID, members []string) string {
	s, now := r.searches[group], time.Now()
	if now.Sub(s.last) >= rested {
		s.began = now
	}
	r.searches[group] = search{s.began, now, s.turn + 1}
	for i := range members {
		if node := members[(s.turn+i)%len(members)]; r.state(node).Healthy() {
			return node
		}
	}
	return ""
}

// leaderFound ends the search for a leader after a node has served a call that needs one. leads says
// whether only the leader serves such calls.
func (r *router) leaderFound(group store.GroupID, node string, leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.searches, group)
	if leads {
		r.leaders[group] = node
	}
}

// node returns the state of a node, or nil for a seed, which has no name.
func (r *router) node(node string) *nodeState {
	if node == "" {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state(node)
}

// admit returns a permit for an attempt at a node, and the bulkhead that it must enter. It returns
// false if the node's circuit is open.
func (r *router) admit(node string, keyspace uint64) (health.Permit, bulkhead.Bulkhead[any], bool) {
	r.mu.Lock()
	n := r.state(node)
	places := n.bulkheads[keyspace]
	if limit := r.cfg.Resilience.Bulkhead; places == nil && !limit.Off {
		places = bulkhead.New[any](limit.Calls)
		n.bulkheads[keyspace] = places
	}
	r.mu.Unlock()
	p, ok := n.Admit()
	return p, places, ok
}

// state returns the state of a node, which is new if nothing is known of it. It must be called
// with mu held.
func (r *router) state(node string) *nodeState {
	p := r.nodes[node]
	if p == nil {
		p = &nodeState{name: node, bulkheads: make(map[uint64]bulkhead.Bulkhead[any])}
		p.Node = health.New(health.Breaker(r.cfg.Resilience.Breaker), func(from, to circuitbreaker.State) {
			notify(r.cfg.Observe.Breaker, BreakerEvent{Node: node, From: stateOf(from), To: stateOf(to)})
		})
		r.nodes[node] = p
		r.updateDistances()
	}
	return p
}

// order returns the nodes in the order in which a call on a keyspace of the mode tries them: the
// one given as first, the near one, then the others by distance, and those that do not answer at
// the end. Among equals it begins at the client's own offset, so that a client stays with one of
// them. It also returns the nodes that the caller must probe, and the node that would be first if
// it were not silent, or nil. The nodes are appended to out, which is empty.
func (r *router) order(out []string, mode store.Mode, nodes []string, first string) (_, due []string, skipped *nodeState) {
	ranks := make([]int, 0, 8)
	best, silent := math.MaxInt, (*nodeState)(nil) // the node that would come first if it were not silent
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range nodes {
		node := nodes[(r.offset+i)%len(nodes)]
		p := r.state(node)
		s, probe := p.Condition(mode)
		if probe {
			due = append(due, node)
		}
		rank := r.rank(p, first, s)
		if s == health.Suspect {
			if would := r.rank(p, first, health.Healthy); would < best {
				best, silent = would, p
			}
		} else if rank < best {
			best, silent = rank, nil
		}
		out, ranks = append(out, node), append(ranks, rank)
		for j := len(out) - 1; j > 0 && ranks[j] < ranks[j-1]; j-- {
			out[j], out[j-1], ranks[j], ranks[j-1] = out[j-1], out[j], ranks[j-1], ranks[j]
		}
	}
	if silent != nil && silent.name != out[0] {
		skipped = silent
	}
	return out, due, skipped
}

// rank returns the position of a node in the order of a call; lower ones come first. Nodes that do
// not answer come last, ordered as if they did, so that the likeliest is still tried first when all
// are silent.
func (r *router) rank(p *nodeState, first string, s health.Condition) int {
	const ranks = 5 + 2*int(farthest)
	switch {
	case s >= health.Suspect:
		return ranks*int(s) + r.rank(p, first, health.Healthy)
	case p.name == first:
		return 0
	case s == health.Recovering:
		return ranks - 1
	case p.name == r.cfg.Near:
		return 1
	case p.name == r.entry:
		return 2 + 2*int(p.distance)
	}
	return 3 + 2*int(p.distance)
}

// hosts caches, for each group, the node that last served a call other replicas had refused: they
// lacked writes that the session has seen, or could not prove the bound. The next such call begins
// there. An entry expires after health.SuspectFor, because the other replicas may have caught up.
type hosts struct {
	mu sync.Mutex
	of map[store.GroupID]host
}

type host struct {
	node  string
	until time.Time
}

// served notes that the node has served such a call of the group.
func (h *hosts) served(group store.GroupID, node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of == nil {
		h.of = make(map[store.GroupID]host)
	}
	h.of[group] = host{node, time.Now().Add(health.SuspectFor)}
}

// host returns the node of the group; "" if there is none.
func (h *hosts) host(group store.GroupID) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	x, ok := h.of[group]
	if !ok || time.Now().Before(x.until) {
		return x.node
	}
	delete(h.of, group)
	return ""
}
