// Package route knows the cluster as a client sees it, and says in which order a call tries the nodes.
//
// A [Router] holds the topology, the leaders, and each node's distance, estimates, circuit breaker and bulkheads.
// It does no I/O and has no goroutines. A [Discovery] keeps a Router up to date by asking nodes.
package route

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"

	"github.com/dialkv/dialkv/client/internal/estimate"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/sequence"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Config configures a Router. client.Config describes Cluster, Near and Zone.
type Config struct {
	Cluster, Near, Zone string
	Breaker             health.Breaker
	OnBreaker           func(node string, from, to circuitbreaker.State) // called when a circuit changes
	Bulkhead            admission.Limits                                 // for each node and Compartment; the zero value is no limit
}

// Router knows the members and the leader of each group, and how nodes answer. All of that may be
// outdated; nodes redirect or refuse a call that arrives at the wrong place.
type Router struct {
	cfg    Config
	offset int // where this client begins among seeds and nodes to survey, so that clients spread

	nextSurvey atomic.Pointer[time.Time]

	topology atomic.Pointer[shard.Topology] // never nil; replaced under mu

	mu         sync.Mutex
	fetched    time.Time
	surveyedAt time.Time // when the last survey of all nodes began
	entry      string    // the first node that answered, until the client has surveyed the others; then ""
	leaders    map[store.GroupID]string
	searches   map[store.GroupID]search
	nodes      map[string]*nodeState

	estimates map[taskKey]*estimate.Table
}

// nodeState is what the router knows of a node. All but Node is guarded by the router's mu.
type nodeState struct {
	*health.Node
	// lot is a random number that orders equally near nodes. So a client stays with one node in all groups, and
	// different clients spread evenly.
	lot       int
	roundTrip time.Duration // smoothed, so that the order is stable; zero: unknown
	shortest  time.Duration // of all round trips that were measured
	distance  distance      // that follows from it and the zones
	bulkheads map[Compartment]*admission.Gate
	testedAt  time.Time // when a call last began to test the node; zero once a test has succeeded
}

// Compartment identifies the calls that share a bulkhead at one node.
type Compartment struct {
	Keyspace uint64
	// Class is 0 unless the calls of one class have a bulkhead of their own.
	Class admission.Class
}

// MostCalls returns up to how many calls the compartment grows on a long link, or 0. A configured bulkhead keeps its
// size, and so does that of large reads, whose responses take memory that no gate has counted.
func (c Compartment) MostCalls() int {
	if c.Class == 0 || c.Class == admission.LargeRead {
		return 0
	}
	return sequence.Window
}

// New returns a router that knows no node yet.
func New(cfg Config) *Router {
	r := &Router{
		cfg: cfg, offset: rand.IntN(1 << 20),
		leaders: make(map[store.GroupID]string), nodes: make(map[string]*nodeState), searches: make(map[store.GroupID]search),
		estimates: make(map[taskKey]*estimate.Table),
	}
	r.nextSurvey.Store(new(time.Now().Add(firstSurvey)))
	r.topology.Store(new(shard.Topology))
	return r
}

// Topology returns the last topology. It is never changed, so calls share it and its keyspaces.
func (r *Router) Topology() *shard.Topology { return r.topology.Load() }

// Keyspace returns the keyspace that has the name in the last topology, or nil.
func (r *Router) Keyspace(name string) *shard.Keyspace {
	all := r.Topology().Keyspaces
	for i := range all {
		if all[i].Name == name {
			return &all[i]
		}
	}
	return nil
}

// Current returns the keyspace as the last topology has it, or k if it is not there any more.
func (r *Router) Current(k *shard.Keyspace) *shard.Keyspace {
	if now, ok := r.Topology().KeyspaceByID(k.ID); ok {
		return &now
	}
	return k
}

// WasMigrated reports whether the client knows that a migration has replaced the keyspace.
func (r *Router) WasMigrated(ks *shard.Keyspace) bool {
	now := r.Keyspace(ks.Name)
	return now != nil && now != ks && now.MigratedFrom(ks.ID)
}

// Migrated returns the error of a call on such a keyspace.
func Migrated() *store.Error {
	return &store.Error{
		Code: store.NoSuchKeyspace, Reason: store.KeyspaceMigrated,
		Msg: "the groups or the mode of the keyspace have changed", Try: "the same call again in a few seconds",
	}
}

// lastFetch returns when the topology was fetched, the zero time if never.
func (r *Router) lastFetch() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fetched
}

// Cluster returns the ID of the cluster, or "" if it is not known yet.
func (r *Router) Cluster() string { return r.Topology().Cluster }

// Incarnation returns the cluster, or the zero value if it is not known yet.
func (r *Router) Incarnation() shard.Incarnation { return r.Topology().Incarnation() }

// Addr returns the address of a node, or "" if it is not in the topology.
func (r *Router) Addr(node string) string {
	n, _ := r.Topology().ByName(node)
	return n.Addr
}

// OtherClusterError is the error of a node that is not of the client's cluster: asking it again
// does not help.
type OtherClusterError struct{ err *store.Error }

func (e OtherClusterError) Error() string { return e.err.Error() }
func (e OtherClusterError) Unwrap() error { return e.err }

// learn replaces the topology, unless the new one is older. That of another cluster is an error.
func (r *Router) learn(t shard.Topology) error {
	var left []*nodeState
	defer func() {
		for _, p := range left {
			p.Close()
		}
	}()
	r.mu.Lock()
	defer r.mu.Unlock()
	last := *r.Topology()
	want := last.Incarnation()
	if want.Cluster == "" {
		want = shard.Incarnation{Cluster: cmp.Or(r.cfg.Cluster, t.Cluster), Epoch: t.Epoch}
	}
	if t.Incarnation() != want {
		return OtherClusterError{hint.SeedsOfOneCluster.On(&store.Error{
			Code: store.Unavailable, Node: t.Node, Msg: "the node belongs to " + t.Incarnation().Versus(want),
		})}
	}
	if r.fetched.IsZero() {
		r.entry = t.Node
	}
	r.fetched = time.Now()
	t.Version = max(t.Version, last.Version) // it only grows
	if t.Revision < last.Revision {
		last.Version = t.Version
		r.topology.Store(&last)
		return nil
	}
	r.topology.Store(&t)
	maps.DeleteFunc(r.nodes, func(node string, p *nodeState) bool {
		maps.DeleteFunc(p.bulkheads, func(c Compartment, _ *admission.Gate) bool {
			_, there := t.KeyspaceByID(c.Keyspace)
			return !there
		})
		_, there := t.ByName(node)
		if !there {
			left = append(left, p)
		}
		return !there
	})
	maps.DeleteFunc(r.estimates, func(_ taskKey, table *estimate.Table) bool { return table.Expired(r.fetched) })
	r.updateDistances()
	for group, leader := range t.Leaders {
		if r.leaders[group] == "" {
			r.leaders[group] = leader
		}
	}
	return nil
}

// noteReport records what a node has said about itself: which groups it leads, and in which it reaches no majority.
// That replaces what other nodes have said about it.
func (r *Router) noteReport(node string, leaders map[store.GroupID]string, report health.Report, began time.Time, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for group := range report.NoMajority {
		if r.leaders[group] == node {
			delete(r.leaders, group)
		}
	}
	for group, leader := range leaders {
		if leader == node {
			r.leaders[group] = node
		}
	}
	r.state(node).NoteReport(report, began, took)
}

// Leader returns the leader of a group, or "" if it is not known.
func (r *Router) Leader(group store.GroupID) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leaders[group]
}

// SetLeader notes the leader of a group; "" if it is not known.
func (r *Router) SetLeader(group store.GroupID, leader string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leaders[group] = leader
}

// While the leader of a group is unknown, one call at a time looks for it, and the others wait
// until it was found. When a search has lasted longer than a failover, a leader is not likely to
// appear in the next moment, so they look less often.
const (
	failover    = 2 * time.Second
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

// FirstForLeader returns the first node for a call that the leader serves best, and whether there
// is a search for the leader, in which such a call takes part.
func (r *Router) FirstForLeader(group store.GroupID, members []string) (node string, sought bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, sought = r.searches[group]
	node = r.leaders[group]
	if node == "" && sought {
		node = r.nextCandidate(group, members)
	}
	return node, sought
}

// LeaderCandidate returns the leader, or the node to ask for it, or, if another call has just
// looked, the time after which the caller must try again.
func (r *Router) LeaderCandidate(group store.GroupID, members []string) (node string, wait time.Duration) {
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
func (r *Router) nextCandidate(group store.GroupID, members []string) string {
	s, now := r.searches[group], time.Now()
	if now.Sub(s.last) >= rested {
		s.began = now
	}
	r.searches[group] = search{s.began, now, s.turn + 1}
	for i := range members {
		if node := members[(s.turn+i)%len(members)]; r.state(node).Standing(&health.Need{Class: health.Majority}, now).Rank == health.Good {
			return node
		}
	}
	return ""
}

// LeaderFound ends the search for a leader after a node has served a call that needs one. leads says
// whether only the leader serves such calls.
func (r *Router) LeaderFound(group store.GroupID, node string, leads bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.searches, group)
	if leads {
		r.leaders[group] = node
	}
}

// Node returns the health of a node, or nil for a seed, which has no name.
func (r *Router) Node(node string) *health.Node {
	if node == "" {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state(node).Node
}

// Admit returns a permit for an attempt at a node, and the bulkhead that it must enter. It returns
// false if the node's circuit is open.
func (r *Router) Admit(node string, c Compartment) (health.Permit, *admission.Gate, bool) {
	r.mu.Lock()
	n := r.state(node)
	places := n.bulkheads[c]
	if places == nil && r.cfg.Bulkhead.Calls > 0 {
		limits := r.cfg.Bulkhead
		limits.MostCalls = c.MostCalls()
		places = admission.NewGate(limits)
		n.bulkheads[c] = places
	}
	r.mu.Unlock()
	p, ok := n.Admit()
	return p, places, ok
}

// state returns the state of a node, which is new if nothing is known of it. It must be called
// with mu held.
func (r *Router) state(node string) *nodeState {
	p := r.nodes[node]
	if p == nil {
		p = &nodeState{lot: rand.Int(), bulkheads: make(map[Compartment]*admission.Gate)}
		p.Node = health.New(node, node == r.cfg.Near, r.cfg.Breaker, func(from, to circuitbreaker.State) { r.cfg.OnBreaker(node, from, to) })
		r.nodes[node] = p
		r.updateDistances()
	}
	return p
}
