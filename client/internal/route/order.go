package route

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Where several replicas serve a call equally well, the nearest is tried first. The client measures
// the round trips in the background, by asking each node for the topology, which a node answers at
// once.
const (
	// firstSurvey is the age of a client at its first survey. A client that lives shorter connects
	// only to the nodes that it needs.
	firstSurvey = time.Second
	// surveyEvery is the time between two surveys of all nodes. Delayed ones are asked more often.
	surveyEvery = time.Minute
	// mostSurveyed limits how many nodes are asked.
	mostSurveyed = 32
)

// equallyNear reports whether a round trip counts as equal to a shorter one. Round trips within a region differ by
// chance, and clients should spread over such nodes.
func equallyNear(shorter, longer time.Duration) bool {
	return longer-shorter <= min(shorter+time.Millisecond, 10*time.Millisecond)
}

// distance is the class of a node's distance, by which nodes are ordered. The nearest nodes, and those that were not
// measured, have class 0.
type distance int

const (
	chosen    distance = -2      // by the call
	near      distance = -1      // Config.Near
	otherZone distance = 1 << 16 // is added for a node in another zone than the client
	farthest           = 2 * otherZone
)

// surveyDue reports whether the caller must survey the nodes now.
func (r *Router) surveyDue(now time.Time) bool {
	due := r.nextSurvey.Load()
	return !now.Before(*due) && r.nextSurvey.CompareAndSwap(due, new(now.Add(health.RecheckAfter)))
}

// toSurvey returns the nodes that a survey asks. In a large cluster they begin at the client's offset, so
// that not all clients connect to the same ones.
func (r *Router) toSurvey(now time.Time) []shard.Node {
	r.mu.Lock()
	defer r.mu.Unlock()
	nodes := r.Topology().Nodes
	if now.Sub(r.surveyedAt) < surveyEvery {
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(n shard.Node) bool { return !r.nodes[n.Name].delayed(now) })
	} else {
		r.surveyedAt = now
	}
	if len(nodes) <= mostSurveyed {
		return nodes
	}
	first := r.offset % len(nodes)
	return slices.Concat(nodes[first:], nodes[:first])[:mostSurveyed]
}

// delayed reports whether a node responds, but much later than it once did. It has lost its place in the order, so no
// call would notice that its links have recovered. p may be nil.
func (p *nodeState) delayed(now time.Time) bool {
	return p != nil && p.roundTrip > 2*p.shortest+10*time.Millisecond && p.Standing(&health.Need{}, now).Rank != health.Silent
}

// surveyDone is called after a survey. Until then the client prefers the node that answered first,
// because it has no connection to others.
func (r *Router) surveyDone() {
	r.mu.Lock()
	r.entry = ""
	r.updateDistances()
	r.mu.Unlock()
}

// noteRoundTrip notes the round trip to a node. A shorter one counts at once; a longer one may be
// due to a busy moment and is averaged.
func (r *Router) noteRoundTrip(node string, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.state(node)
	took = max(took, 1) // in virtual time it may be nothing
	p.shortest = min(cmp.Or(p.shortest, took), took)
	if p.roundTrip == 0 || took < p.roundTrip {
		p.roundTrip = took
	} else {
		p.roundTrip += (took - p.roundTrip) / 8
	}
	r.updateDistances()
}

// updateDistances sets the distance of each node. It must be called with mu held.
func (r *Router) updateDistances() {
	var class distance
	var least time.Duration // of the class
	byRoundTrip := func(a, b *nodeState) int { return cmp.Compare(a.roundTrip, b.roundTrip) }
	for _, p := range slices.SortedFunc(maps.Values(r.nodes), byRoundTrip) {
		least = cmp.Or(least, p.roundTrip)
		if !equallyNear(least, p.roundTrip) {
			class, least = class+1, p.roundTrip
		}
		p.distance = class
	}
	entry, _ := r.Topology().ByName(r.entry)
	zone := cmp.Or(r.cfg.Zone, entry.Zone) // before the survey, the fastest seed is the best guess
	for _, n := range r.Topology().Nodes {
		if p := r.nodes[n.Name]; p != nil && zone != "" && n.Zone != zone {
			p.distance += otherZone
		}
	}
	if p := r.nodes[r.cfg.Near]; p != nil {
		p.distance = near
	}
}

// place is the position of a node in the order of a call. Lower values come first.
type place struct {
	rank     health.Rank
	distance distance
	lot      int
	// index is that of the node in the argument of Order.
	index int
}

func (a *place) nearerThan(b *place) bool {
	return a.distance < b.distance || (a.distance == b.distance && a.lot < b.lot)
}

func (a *place) before(b *place) bool {
	return a.rank < b.rank || (a.rank == b.rank && a.nearerThan(b))
}

// Order appends the nodes to out, which is empty, in the order in which a call tries them: by rank, and within a rank
// the one given as first, the near one, the others by distance, and those whose circuits divert the call. It also
// returns the nodes that the caller must ping, and the node that only its rank keeps from being first, or nil.
func (r *Router) Order(out []string, need *health.Need, nodes []string, first string, now time.Time) (_, due []string, skipped *health.Node) {
	places := slices.Grow(make([]place, 0, 5), len(nodes))[:len(nodes)]
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range places {
		places[i].index = i
		if r.locate(&places[i], nodes[i], first, need, now) {
			due = append(due, nodes[i])
		}
	}
	sortPlaces(places)
	nearest := 0
	for i := range places {
		out = append(out, nodes[places[i].index])
		if places[i].nearerThan(&places[nearest]) {
			nearest = i
		}
	}
	if nearest > 0 {
		skipped = r.state(out[nearest]).Node
	}
	return out, due, skipped
}

// locate sets the place of a node, and reports whether the caller of Order must ping it. It must be called with mu held.
func (r *Router) locate(at *place, node, first string, need *health.Need, now time.Time) (pingDue bool) {
	p := r.state(node)
	rank, diverted, pingDue := p.Assess(need, now)
	at.rank, at.distance, at.lot = rank, p.distance, p.lot
	if node == r.entry {
		at.lot = -1
	}
	if node == first {
		at.distance = chosen
	} else if diverted {
		at.distance += farthest
	}
	return pingDue
}

// sortPlaces is an insertion sort. For the few members of a group it takes a fraction of the time of package slices.
func sortPlaces(places []place) {
	for i := 1; i < len(places); i++ {
		for j := i; j > 0 && places[j].before(&places[j-1]); j-- {
			places[j], places[j-1] = places[j-1], places[j]
		}
	}
}

// Hosts caches, for each ap group, a node that has the writes of a session which the nearest node may lack. The
// session's next call begins there. An entry expires after health.RecheckAfter, because the others may have caught up.
//
// Each write at the host keeps the other replicas behind the session. So writes follow only after one of them was
// rejected elsewhere, or if they have no time to find the host themselves.
type Hosts struct {
	mu sync.Mutex
	of map[store.GroupID]host
}

type host struct {
	node  string
	wrote bool // it has served a write that another replica had rejected
	until time.Time
}

// Served notes that the node has served a read or a write after another replica had rejected it.
func (h *Hosts) Served(group store.GroupID, node string, write bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.set(group, node, write)
}

// Wrote notes that a write went to the node because of its estimate, or for a test.
func (h *Hosts) Wrote(group store.GroupID, node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if x := h.of[group]; x.node != node || !x.wrote {
		h.set(group, node, false)
	}
}

// Forget notes that the nearest node has served a write, and so has all that the session needs.
func (h *Hosts) Forget(group store.GroupID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.of, group)
}

func (h *Hosts) set(group store.GroupID, node string, write bool) {
	if h.of == nil {
		h.of = make(map[store.GroupID]host)
	}
	h.of[group] = host{node, write, time.Now().Add(health.RecheckAfter)}
}

// Host returns the node at which a call begins; "" if there is none. onlyOfWrite is for a write that can move.
func (h *Hosts) Host(group store.GroupID, onlyOfWrite bool) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	x, ok := h.of[group]
	switch {
	case ok && !time.Now().Before(x.until):
		delete(h.of, group)
		return ""
	case onlyOfWrite && !x.wrote:
		return ""
	}
	return x.node
}

type preferLeaderKey struct{}

// PreferLeader returns a context whose reads and watches go to the leader of their group first. On an idle
// group the other replicas learn of a commit only with the next heartbeat.
func PreferLeader(ctx context.Context) context.Context {
	return context.WithValue(ctx, preferLeaderKey{}, true)
}

// LeaderPreferred reports whether ctx comes from PreferLeader.
func LeaderPreferred(ctx context.Context) bool { return ctx.Value(preferLeaderKey{}) != nil }
