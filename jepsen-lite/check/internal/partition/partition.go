// Package partition derives the sides of a network partition from the name and the detail of its fault.
package partition

import (
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Side is a set of nodes that can exchange messages, in both directions, with the same nodes.
type Side struct {
	Nodes []string
	// Reaches has the nodes of other sides with which they can. It is empty if the side is cut off from all others.
	Reaches []string
}

// Partition is a fault that blocks links between nodes.
type Partition struct {
	Sides  []Side   // by their first node
	Nodes  []string // of all sides
	OneWay bool     // some link is blocked in only one direction
	// Incomplete means that the cluster may have nodes that the history does not name.
	Incomplete bool

	blocked map[[2]string]bool // by the nodes from and to
	adds    bool               // the detail lists links, and says nothing of the others
}

// After returns the partition that results if p begins while an earlier one is in force. A list of links adds
// to it, and sides replace it.
func (p Partition) After(earlier Partition) Partition {
	if !p.adds {
		return p
	}
	both := divide(slices.Concat(p.Nodes, earlier.Nodes), func(from, to string) bool {
		return p.blocked[[2]string{from, to}] || earlier.blocked[[2]string{from, to}]
	})
	both.Incomplete = p.Incomplete && earlier.Incomplete
	return both
}

// SideOf returns the index of the side with the node, or -1.
func (p Partition) SideOf(node string) int {
	return slices.IndexFunc(p.Sides, func(s Side) bool { return slices.Contains(s.Nodes, node) })
}

// Majority reports whether the side has more than half of the nodes.
func (p Partition) Majority(s Side) bool { return 2*len(s.Nodes) > len(p.Nodes) }

// CutOff reports whether the node is on a side that reaches no other, and has no majority.
func (p Partition) CutOff(node string) bool {
	i := p.SideOf(node)
	return i >= 0 && len(p.Sides[i].Reaches) == 0 && !p.Majority(p.Sides[i])
}

// maxNodes limits the work for a history from another program. A larger partition counts as any other fault.
const maxNodes = 64

// Mirror is the node in the dump of a mirror, which is a client.
const Mirror = "mirror"

// Cluster has the nodes that a history names. The detail of some faults has only those that it affects.
type Cluster struct {
	ops    []history.Op
	dumped []string
	// changed means that a node was called and has no dump, so it may have been replaced.
	changed bool
}

// ClusterOf returns the cluster of a history.
func ClusterOf(h *history.History) *Cluster {
	dumped := map[string]bool{}
	for _, replica := range h.Replicas {
		if replica.Node != Mirror {
			dumped[replica.Node] = true
		}
	}
	undumped := func(node string) bool { return !dumped[node] }
	return &Cluster{ops: h.Ops, dumped: slices.Collect(maps.Keys(dumped)), changed: slices.ContainsFunc(nodesOf(h.Ops), undumped)}
}

// nodesOf returns the nodes that were called or have responded.
func nodesOf(ops []history.Op) []string {
	nodes := map[string]bool{}
	for i := range ops {
		nodes[ops[i].Node], nodes[ops[i].ServedBy] = true, true
	}
	delete(nodes, "")
	return slices.Collect(maps.Keys(nodes))
}

// nodesDuring returns the nodes that the cluster is known to have had during a fault.
func (c *Cluster) nodesDuring(w history.Window) []string {
	if !c.changed {
		return slices.Clone(c.dumped)
	}
	firstAfter := func(seq int64) int { return sort.Search(len(c.ops), func(i int) bool { return c.ops[i].Begin > seq }) }
	return nodesOf(c.ops[firstAfter(w.Begin):firstAfter(w.End)])
}

// Partition returns the partition that a fault makes. It returns false if the fault blocks no link
// between nodes, or if its detail does not say which.
func (c *Cluster) Partition(w history.Window) (Partition, bool) {
	var p Partition
	isolated, alone := strings.CutSuffix(w.Detail, " alone")
	switch {
	case w.Fault == "ring":
		p = ring(w.Detail)
	case w.Fault == "partition" && alone:
		p = c.links(w, isolated+"<->*")
	case w.Fault == "oneway", w.Fault == "matrix" && !strings.Contains(w.Detail, "|"):
		p = c.links(w, strings.Replace(w.Detail, "|", "<->", 1))
	case slices.Contains([]string{"partition", "reset", "isolate-leader", "away", "stall", "bridge", "matrix"}, w.Fault):
		p = sides(w.Detail)
	}
	return p, len(p.Sides) > 1
}

func notAName(s string) bool { return s == "" || strings.ContainsAny(s, " <>|") }

// divide groups the nodes that reach the same nodes. It returns no sides if the nodes are not plausible.
func divide(nodes []string, blocked func(from, to string) bool) Partition {
	nodes = slices.Compact(slices.Sorted(slices.Values(nodes)))
	if len(nodes) > maxNodes || slices.ContainsFunc(nodes, notAName) {
		return Partition{}
	}
	p := Partition{Nodes: nodes, blocked: map[[2]string]bool{}}
	for _, node := range nodes {
		var reaches []string
		for _, other := range nodes {
			if node == other || (!blocked(node, other) && !blocked(other, node)) {
				reaches = append(reaches, other)
			}
			p.blocked[[2]string{node, other}] = blocked(node, other)
			p.OneWay = p.OneWay || blocked(node, other) != blocked(other, node)
		}
		i := slices.IndexFunc(p.Sides, func(s Side) bool { return slices.Equal(s.Reaches, reaches) })
		if i < 0 {
			i = len(p.Sides)
			p.Sides = append(p.Sides, Side{Reaches: reaches})
		}
		p.Sides[i].Nodes = append(p.Sides[i].Nodes, node)
	}
	for i, s := range p.Sides {
		p.Sides[i].Reaches = slices.DeleteFunc(s.Reaches, func(node string) bool { return slices.Contains(s.Nodes, node) })
	}
	return p
}

// sides parses "n1,n2|n3,n4,n5", and "n1,n2|n4,n5 around n3", where n3 reaches both sides.
func sides(detail string) Partition {
	detail, bridge, bridged := strings.Cut(detail, " around ")
	if rule := strings.Index(detail, "->"); rule >= 0 { // the web UI appends other rules: ", n1->n2 delay 5ms"
		detail = detail[:max(0, strings.LastIndex(detail[:rule], ","))]
	}
	var nodes []string
	side := map[string]int{}
	for i, list := range strings.Split(detail, "|") {
		for _, node := range names(list) {
			nodes = append(nodes, node)
			side[node] = i
		}
	}
	if bridged {
		nodes = append(nodes, bridge)
	}
	return divide(nodes, func(from, to string) bool { return side[from] != side[to] && from != bridge && to != bridge })
}

// ring parses "n1-n3-n2-n4-n1". Each node reaches just enough neighbours for a majority.
func ring(detail string) Partition {
	nodes := strings.Split(detail, "-")
	if nodes[0] != nodes[len(nodes)-1] || len(nodes) > maxNodes {
		return Partition{}
	}
	nodes = nodes[1:]
	near := (len(nodes)/2 + 1) / 2
	return divide(nodes, func(from, to string) bool {
		i, j := slices.Index(nodes, from), slices.Index(nodes, to)
		apart := max(i, j) - min(i, j)
		return min(apart, len(nodes)-apart) > near
	})
}

// links parses sets of links, separated by semicolons: "n1->n2,n3" in one direction, "n1<->*" in both, or
// "n1,n2,n3" among these nodes. They need not name all nodes.
func (c *Cluster) links(w history.Window, detail string) Partition {
	type arrow struct{ from, to []string }
	var arrows []arrow
	nodes := c.nodesDuring(w)
	for set := range strings.SplitSeq(detail, ";") {
		from, to, oneWay := strings.Cut(set, "->")
		from, both := strings.CutSuffix(from, "<")
		if !oneWay {
			to = from
		}
		arrows = append(arrows, arrow{names(from), names(to)})
		if both {
			arrows = append(arrows, arrow{names(to), names(from)})
		}
		nodes = append(nodes, names(from+","+to)...)
	}
	has := func(list []string, node string) bool {
		return slices.Contains(list, node) || slices.Contains(list, "*")
	}
	nodes = slices.DeleteFunc(nodes, func(node string) bool { return node == "*" })
	p := divide(nodes, func(from, to string) bool {
		return slices.ContainsFunc(arrows, func(a arrow) bool { return has(a.from, from) && has(a.to, to) })
	})
	p.Incomplete, p.adds = len(c.dumped) == 0, true
	return p
}

func names(list string) []string {
	names := strings.Split(list, ",")
	for i := range names {
		names[i] = strings.TrimSpace(names[i])
	}
	return names
}
