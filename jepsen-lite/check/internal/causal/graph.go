package causal

import "slices"

// graph has the edges from each node of an order.
type graph [][]int

// cycle returns the shortest cycle through some edge, or nil if the graph has no cycle.
func (g graph) cycle() []int { return g.walk(func(int) {}) }

// walk calls f for each node after those to which its edges lead. It stops at the first cycle, and returns it.
func (g graph) walk(f func(int)) (cycle []int) {
	entered, done := make([]bool, len(g)), make([]bool, len(g))
	var visit func(int)
	visit = func(i int) {
		entered[i] = true
		for _, next := range g[i] {
			if !entered[next] {
				visit(next)
			} else if !done[next] {
				cycle = g.shortestPath(next, i)
			}
			if cycle != nil {
				return
			}
		}
		done[i] = true
		f(i)
	}
	for i := range g {
		if !entered[i] && cycle == nil {
			visit(i)
		}
	}
	return cycle
}

// shortestPath returns the shortest path from a to b, or nil.
func (g graph) shortestPath(a, b int) []int {
	from := map[int]int{a: a}
	for queue := []int{a}; len(queue) > 0; queue = queue[1:] {
		i := queue[0]
		if i == b {
			way := []int{b}
			for i != a {
				i = from[i]
				way = append(way, i)
			}
			slices.Reverse(way)
			return way
		}
		for _, s := range g[i] {
			if _, seen := from[s]; !seen {
				from[s] = i
				queue = append(queue, s)
			}
		}
	}
	return nil
}
