package isolation

import (
	"math"
	"slices"
)

// pattern describes cycles: the dependencies that they may have, and whether two rw may follow each
// other.
type pattern struct {
	of    dependency
	apart bool
}

// forbidden returns the cycles that a level forbids in its graph. Snapshot isolation allows only those
// in which two rw follow each other.
func forbidden(l Level) pattern {
	switch l {
	case ReadCommitted:
		return pattern{of: ww | wr}
	case SnapshotIsolation, StrongSessionSnapshotIsolation:
		return pattern{of: ww | wr | rw | so, apart: true}
	}
	return pattern{of: ww | wr | rw | so | rt}
}

// state is a node on a path, and whether the path has reached it by rw: 2 × node + 1 if it has. Only
// patterns with apart distinguish the two.
type state = int32

// step returns the state after an edge, and whether the pattern allows the edge there.
func (p pattern) step(s state, e arc) (state, bool) {
	byRW := s & 1
	switch {
	case e.why == via:
	case e.why&p.of == 0 || e.why == rw && byRW == 1:
		return 0, false
	case e.why == rw && p.apart:
		byRW = 1
	default:
		byRW = 0
	}
	return 2*e.to + byRW, true
}

// components returns the strongly connected components with at least two states. All cycles are within
// them.
func (g *graph) components(p pattern) [][]state {
	t := &tarjan{g: g, pattern: p, order: make([]int32, 2*g.nodes)}
	for root := range g.txns {
		if t.order[2*root] == 0 {
			t.visit(2 * root)
		}
		for len(t.path) > 0 {
			t.advance()
		}
	}
	return t.components
}

// tarjan is the state of Tarjan's algorithm, without recursion.
type tarjan struct {
	g          *graph
	pattern    pattern
	count      int32
	order      []int32 // by state: 0 before its visit, math.MaxInt32 once its component is known
	stack      []state
	path       []visit
	components [][]state
}

type visit struct {
	s      state
	next   int32 // arc
	lowest int32 // the lowest order on the stack that s is known to reach
}

func (t *tarjan) visit(s state) {
	t.count++
	t.order[s] = t.count
	t.stack, t.path = push(t.stack, s), push(t.path, visit{s, t.g.first[s/2], t.count})
}

// push is append with doubling, which leaves less garbage behind a long stack.
func push[T any](stack []T, item T) []T {
	if len(stack) == cap(stack) {
		stack = slices.Grow(stack, len(stack)+1)
	}
	return append(stack, item)
}

// advance follows the next arc of the last state on the path, or leaves that state.
func (t *tarjan) advance() {
	v := &t.path[len(t.path)-1]
	if v.next < t.g.first[v.s/2+1] {
		to, ok := t.pattern.step(v.s, t.g.arcs[v.next])
		v.next++
		if ok && t.order[to] == 0 {
			t.visit(to)
		} else if ok {
			v.lowest = min(v.lowest, t.order[to])
		}
		return
	}
	if t.path = t.path[:len(t.path)-1]; len(t.path) > 0 {
		above := &t.path[len(t.path)-1]
		above.lowest = min(above.lowest, v.lowest)
	}
	if v.lowest != t.order[v.s] {
		return
	}
	at := len(t.stack) - 1
	for t.stack[at] != v.s {
		at--
	}
	for _, member := range t.stack[at:] {
		t.order[member] = math.MaxInt32
	}
	if len(t.stack)-at > 1 {
		t.components = append(t.components, slices.Clone(t.stack[at:]))
	}
	t.stack = t.stack[:at]
}

const (
	// mostStarts limits the transactions from which a shortest cycle is looked for.
	mostStarts = 100
	// mostSteps limits the edges that are followed for it.
	mostSteps = 20_000_000
)

// shortestCycle returns the dependencies of a cycle of the pattern, or nil if there is none. It is
// the shortest one, unless the history has so many that not all are tried.
func (g *graph) shortestCycle(p pattern) (best []edge) {
	all := g.components(p)
	slices.SortStableFunc(all, func(a, b []state) int { return len(a) - len(b) })
	steps, starts := 0, 0
	for _, component := range all {
		within := make(map[state]bool, len(component))
		for _, s := range component {
			within[s] = true
		}
		for _, s := range component {
			if s/2 >= g.txns {
				continue
			}
			if best != nil && (len(best) == 2 || starts >= mostStarts || steps > mostSteps) {
				return best
			}
			starts++
			if c := g.cycleFrom(s, p, within, &steps); best == nil || c != nil && len(c) < len(best) {
				best = c
			}
		}
	}
	return best
}

// cycleFrom returns the shortest cycle through a transaction, with a breadth-first search in which
// only transactions count.
func (g *graph) cycleFrom(start state, p pattern, within map[state]bool, steps *int) []edge {
	type arrival struct {
		from state
		by   edge
	}
	came := map[state]arrival{}
	now, later := []state{start}, []state(nil)
	for len(now) > 0 {
		s := now[len(now)-1]
		now = now[:len(now)-1]
		for _, e := range g.leaving(s / 2) {
			*steps++
			to, ok := p.step(s, e)
			if _, known := came[to]; !ok || known || !within[to] {
				continue
			}
			came[to] = arrival{s, edge{s / 2, e}}
			switch {
			case to == start:
				var path []edge
				for at := start; ; {
					a := came[at]
					path = append(path, a.by)
					if at = a.from; at == start {
						slices.Reverse(path)
						return join(path)
					}
				}
			case e.to < g.txns:
				later = append(later, to)
			default:
				now = append(now, to)
			}
		}
		if len(now) == 0 {
			now, later = later, nil
		}
	}
	return nil
}

// join replaces each edge to a node that stands for several transactions, and the via edges behind
// it, by one edge to the transaction that they lead to.
func join(path []edge) (joined []edge) {
	for _, e := range path {
		if e.why == via {
			joined[len(joined)-1].to = e.to
		} else {
			joined = append(joined, e)
		}
	}
	return joined
}
