package isolation

import "slices"

// dependency is the reason why a transaction comes before another one.
type dependency uint8

const (
	ww  dependency = 1 << iota // it wrote an earlier version of a key
	wr                         // the other read what it wrote
	rw                         // it read a version that the other replaced
	rt                         // it had ended when the other began
	so                         // the same within a session
	via                        // none of its own: the edge continues the one before it
)

// graph has the dependencies between transactions. Its first nodes are the transactions. The others
// stand for several transactions each: an edge to such a node and the via edges behind it are one
// dependency on each transaction that they lead to.
type graph struct {
	txns, nodes int32
	arcs        []arc   // grouped by the node that they leave; nil while they are counted
	first       []int32 // by node: its first arc
}

// arc is an edge without the node that it leaves.
type arc struct {
	to  int32
	key int32 // or none
	why dependency
}

type edge struct {
	from int32
	arc
}

// buildGraph returns the graph to which fill adds nodes and edges. It calls fill twice, first to count
// the edges of each node and then to store them, so that they are never copied.
func buildGraph(txns int, fill func(*graph)) *graph {
	g := &graph{txns: int32(txns), nodes: int32(txns), first: make([]int32, txns+1, 2*txns+1)}
	fill(g)
	for i := range g.nodes {
		g.first[i+1] += g.first[i]
	}
	g.arcs, g.nodes = make([]arc, g.first[g.nodes]), g.txns
	fill(g)
	return g
}

// node adds a node that stands for several transactions.
func (g *graph) node() int32 {
	if g.arcs == nil {
		g.first = append(g.first, 0)
	}
	g.nodes++
	return g.nodes - 1
}

// add adds an edge between different nodes.
func (g *graph) add(from, to int32, why dependency, key int32) {
	switch {
	case from == to:
	case g.arcs == nil:
		g.first[from]++
	default:
		g.first[from]--
		g.arcs[g.first[from]] = arc{to, key, why}
	}
}

// leaving returns the arcs that leave a node.
func (g *graph) leaving(node int32) []arc { return g.arcs[g.first[node]:g.first[node+1]] }

// tree adds dependencies on many transactions with few edges. It is a segment tree over them.
type tree struct {
	g       *graph
	leaves  []int32 // the transactions, sorted by compare
	compare func(a, b int32) int
	root    int32 // the inner nodes are numbered from it
}

func newTree(g *graph, txns []int32, compare func(a, b int32) int) tree {
	t := tree{g, txns, compare, g.nodes}
	for i := 1; i < len(txns); i++ {
		inner := g.node()
		g.add(inner, t.node(2*i), via, none)
		g.add(inner, t.node(2*i+1), via, none)
	}
	return t
}

// node returns the node at index i of the tree. The root has index 1, and the leaves come last.
func (t tree) node(i int) int32 {
	if i >= len(t.leaves) {
		return t.leaves[i-len(t.leaves)]
	}
	return t.root + int32(i-1)
}

// add adds that txn comes before all transactions of the tree from a position on, except itself.
func (t tree) add(txn int32, why dependency, key int32, from int) {
	if self, ok := slices.BinarySearchFunc(t.leaves, txn, t.compare); ok && self >= from {
		t.addRange(txn, why, key, from, self)
		from = self + 1
	}
	t.addRange(txn, why, key, from, len(t.leaves))
}

func (t tree) addRange(txn int32, why dependency, key int32, from, end int) {
	for lo, hi := from+len(t.leaves), end+len(t.leaves); lo < hi; lo, hi = lo/2, hi/2 {
		if lo%2 == 1 {
			t.g.add(txn, t.node(lo), why, key)
			lo++
		}
		if hi%2 == 1 {
			hi--
			t.g.add(txn, t.node(hi), why, key)
		}
	}
}
