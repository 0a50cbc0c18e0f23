package route

import (
	"cmp"
	"context"
	"maps"
	"math"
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
	otherZone distance = 1 << 16 // is added for a node in another zone than the client
	farthest           = 2 * otherZone
)

// surveyDue reports whether the caller must survey the nodes now.
func (r *Router) surveyDue() bool {
	age, next := int64(time.Since(r.born)), r.surveyed.Load()
	return age >= next && r.surveyed.CompareAndSwap(next, age+int64(surveyEvery))
}

// toSurvey returns the nodes that a survey asks. In a large cluster they begin at the client's offset, so
// that not all clients connect to the same ones.
func (r *Router) toSurvey() []shard.Node {
	nodes := r.Topology().Nodes
	if len(nodes) <= mostSurveyed {
		return nodes
	}
	first := r.offset % len(nodes)
	return slices.Concat(nodes[first:], nodes[:first])[:mostSurveyed]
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
		if least = cmp.Or(least, p.roundTrip); !equallyNear(least, p.roundTrip) {
			class, least = class+1, p.roundTrip
		}
		p.distance = class
	}
	entry, _ := r.topology.ByName(r.entry)
	zone := cmp.Or(r.cfg.Zone, entry.Zone) // before the survey, the fastest seed is the best guess
	for _, n := range r.topology.Nodes {
		if p := r.nodes[n.Name]; p != nil && zone != "" && n.Zone != zone {
			p.distance += otherZone
		}
	}
}

// Order returns the nodes in the order in which a call on a keyspace of the mode tries them: the
// one given as first, the near one, then the others by distance, and those that do not answer at
// the end. Among equals it begins at the client's own offset, so that a client stays with one of
// them. It also returns the nodes that the caller must probe, and the node that would be first if
// it were not silent, or nil. The nodes are appended to out, which is empty.
func (r *Router) Order(out []string, mode store.Mode, nodes []string, first string) (_, due []string, skipped *health.Node) {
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
		skipped = silent.Node
	}
	return out, due, skipped
}

// rank returns the position of a node in the order of a call; lower ones come first. Nodes that do
// not answer come last, ordered as if they did, so that the likeliest is still tried first when all
// are silent.
func (r *Router) rank(p *nodeState, first string, s health.Condition) int {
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

// Hosts caches, for each group, the node that last served a call other replicas had refused: they
// lacked writes that the session has seen, or could not prove the bound. The next such call begins
// there. An entry expires after health.SuspectFor, because the other replicas may have caught up.
type Hosts struct {
	mu sync.Mutex
	of map[store.GroupID]host
}

type host struct {
	node  string
	until time.Time
}

// Served notes that the node has served such a call of the group.
func (h *Hosts) Served(group store.GroupID, node string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.of == nil {
		h.of = make(map[store.GroupID]host)
	}
	h.of[group] = host{node, time.Now().Add(health.SuspectFor)}
}

// Host returns the node of the group; "" if there is none.
func (h *Hosts) Host(group store.GroupID) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	x, ok := h.of[group]
	if !ok || time.Now().Before(x.until) {
		return x.node
	}
	delete(h.of, group)
	return ""
}

type preferLeaderKey struct{}

// PreferLeader returns a context whose reads and watches go to the leader of their group first. On an idle
// group the other replicas learn of a commit only with the next heartbeat.
func PreferLeader(ctx context.Context) context.Context {
	return context.WithValue(ctx, preferLeaderKey{}, true)
}

// LeaderPreferred reports whether ctx comes from PreferLeader.
func LeaderPreferred(ctx context.Context) bool { return ctx.Value(preferLeaderKey{}) != nil }
