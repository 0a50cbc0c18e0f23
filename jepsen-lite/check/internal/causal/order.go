package causal

import (
	"fmt"
	"slices"
	"sync"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// maxClocks limits the size of the vector clocks: operations × chains with writes.
const maxClocks = 1 << 26

// order is the causal order of a history. An operation follows the earlier operations of its
// session that do not overlap with it, and the writes that it has read. Each operation has a vector
// clock, so that one comparison decides whether one happened before another. The order contains all
// keys of all keyspaces, because causality connects keys.
//
// A chain is a sequence of operations without overlap. A session is one chain, unless its calls
// overlap. A write without outcome that was read has its own chain: it follows the earlier
// operations of its session, but later ones do not follow it, because the session does not know
// that it happened.
//
// A write that is ordered only within its key is detached: it has no predecessors and no column in the
// clocks, so it is in the causal past of no operation. Checker.keyOrders has the orders that contain it.
type order struct {
	r            *record.Record
	expiry       expiry
	nodes        []node // by Begin
	indexes      map[*history.Op]int
	chains       []chain
	width        int // number of chains with a write
	clock        []int32
	byKey        map[record.Ref]*keyOps
	thinAirReads []int // nodes that read a value without a writer in the order
	cyclic       []int // nodes on a cycle or after one; empty in a valid history
	readFailed   bool  // a value was read whose write failed

	giveUps []*history.Op // calls after which a session gave up writes

	// Computed once, at the first use.
	past     func() *past // collectPast
	suspects func() []int // findSuspects
}

// keyOps has the operations on one key. Nodes point to it, which saves looking up the key.
type keyOps struct {
	writers map[string]*history.Op // as in record.Record
	reads   []int                  // indexes of nodes
	writes  []chainWrites

	// Operations that may have removed values, whether their effect was seen or not.
	deletes   []removal                // by Begin
	coveredBy map[string][]*history.Op // by value: the writes whose context covered it
	hasTTL    bool                     // some value has a TTL

	// By session: the first time at which it found a value, and its reads that found none.
	firstFound  map[string]int64
	absentReads map[string][]int
}

// removal is a delete. node is its index, or -1 if it is not part of the order.
type removal struct {
	op    *history.Op
	begin int64
	node  int
}

// node is one operation, which may read, write, or both.
type node struct {
	op       *history.Op
	keyOps   *keyOps
	chain    int
	index    int32    // position in its chain, from 1
	preds    []int    // direct predecessors
	read     bool     // whether it has read
	seen     []string // values that it read; none if the key was absent
	readFrom int      // the writer of the first value in seen, or -1
	write    bool
	rev      uint64 // on cp, the revision that it wrote or read; for a write without outcome, the one that its readers report; 0 if unknown

	// Copied from op for speed, because very many pairs of nodes are compared.
	siblings bool // its keyspace keeps siblings
	delete   bool
	hasTTL   bool // it writes a value with a TTL
}

type chain struct {
	nodes  []int
	column int // index in the vector clocks; -1 for a chain without writes
}

// chainWrites has the writes of one chain to one key, in order.
type chainWrites struct {
	column  int
	nodes   []int
	indexes []int32 // positions of the nodes in their chain
}

// orderOf builds the causal order. It returns an error if a value was written twice to a key, or if
// the history is too large.
func orderOf(r *record.Record) (*order, error) {
	for _, k := range record.SortedKeys(r.Ambiguous) {
		return nil, fmt.Errorf("%s is written twice to %s, so it does not identify a write", show.Text(r.Ambiguous[k][0].Call.Value), k)
	}
	o := &order{r: r, expiry: expiry{r, skews(r.History)}, indexes: make(map[*history.Op]int, len(r.History.Ops)), nodes: make([]node, 0, len(r.History.Ops)), byKey: map[record.Ref]*keyOps{}}
	o.past, o.suspects = sync.OnceValue(o.collectPast), sync.OnceValue(o.findSuspects)
	o.collect()
	for _, k := range r.Keys {
		o.indexDeletes(k)
	}
	o.assignChains()
	o.addEdges()
	if size := len(o.nodes) * o.width; size > maxClocks {
		return nil, fmt.Errorf("%d operations over %d sessions are too many to order", len(o.nodes), o.width)
	}
	o.computeClocks()
	return o, nil
}

// collect adds the operations that certainly happened: answered reads, acknowledged writes, and
// writes without outcome whose value was read or is in the context of another write. It omits
// everything except plain registers. With fewer operations the order proves less, but nothing
// wrong.
func (o *order) collect() {
	read := o.observedUnclear()
	for i := range o.r.History.Ops {
		op := &o.r.History.Ops[i]
		if len(op.GaveUp) > 0 {
			o.giveUps = append(o.giveUps, op)
		}
		if !o.r.InCausalOrder(op) {
			continue
		}
		seen, answered := record.ReadBy(op)
		if op.Kind == history.CAS && read[op] {
			seen, answered = []string{op.Expect}, true
		}
		write := op.Write() && (op.OK() || op.Unclear() && read[op])
		if !answered && !write {
			continue
		}
		s := o.opsOn(record.KeyOf(op))
		if answered {
			s.reads = append(s.reads, len(o.nodes))
		}
		o.indexes[op] = len(o.nodes)
		n := node{
			op: op, keyOps: s, read: answered, seen: seen, readFrom: -1, write: write,
			siblings: o.r.HasSiblingsPolicy(op.Keyspace), delete: op.Kind == history.Delete, hasTTL: op.TTL > 0,
		}
		if op.Mode == "cp" {
			n.rev = record.Revision(op)
		}
		o.nodes = append(o.nodes, n)
	}
}

// observedUnclear returns the writes without outcome whose value was read or is in a context. If such a
// write is a cas, it has succeeded, so it has read the value that it expected.
func (o *order) observedUnclear() map[*history.Op]bool {
	observed := map[*history.Op]bool{}
	for i := range o.r.History.Ops {
		op := &o.r.History.Ops[i]
		seen, _ := record.ReadBy(op)
		for _, values := range [][]string{seen, op.Covers} {
			for _, v := range values {
				writers := o.opsOn(record.KeyOf(op)).writers
				for w := writers[v]; w != nil && w.Unclear() && !observed[w]; w = writers[w.Expect] {
					observed[w] = true
					if w.Kind != history.CAS {
						break
					}
				}
			}
		}
	}
	return observed
}

func (o *order) opsOn(k record.Ref) *keyOps {
	s := o.byKey[k]
	if s == nil {
		s = &keyOps{writers: o.r.Writers[k], coveredBy: map[string][]*history.Op{}, firstFound: map[string]int64{}, absentReads: map[string][]int{}}
		o.byKey[k] = s
	}
	return s
}

// indexOf returns the node of an operation, or -1 if it has none.
func (o *order) indexOf(op *history.Op) int {
	if i, known := o.indexes[op]; known {
		return i
	}
	return -1
}

func (o *order) indexDeletes(k record.Ref) {
	s := o.opsOn(k)
	for _, op := range o.r.ByKey[k] {
		s.hasTTL = s.hasTTL || op.TTL > 0
		if !op.Write() || op.Failed() {
			continue
		}
		if op.Kind == history.Delete {
			s.deletes = append(s.deletes, removal{op, op.Begin, o.indexOf(op)})
		}
		for _, v := range op.Covers {
			s.coveredBy[v] = append(s.coveredBy[v], op)
		}
	}
}

// assignChains puts the operations of each session on chains. It gives each operation its
// predecessors: in every chain of its session, the last operation that had ended before it began. The
// initial values are one chain, which comes before all others.
func (o *order) assignChains() {
	sessions := map[string][]int{} // chains by session; those of the initial values have no session
	for i := range o.nodes {
		n := &o.nodes[i]
		mine := sessions[n.op.Session]
		if n.op.Session == "" && !record.Initial(n.op) {
			mine = nil
		}
		n.chain = -1
		for _, l := range mine {
			at := o.chains[l].nodes
			last := len(at) - 1
			if o.nodes[at[last]].op.End > n.op.Begin {
				last-- // the previous one had ended before the last one began
			} else if n.chain < 0 && !n.op.Unclear() {
				n.chain = l
			}
			if last >= 0 {
				n.preds = append(n.preds, at[last])
			}
		}
		if first := sessions[""]; len(n.preds) == 0 && len(first) > 0 && !record.Initial(n.op) && !record.OrderedByKey(n.op) {
			n.preds = append(n.preds, o.chains[first[0]].nodes[len(o.chains[first[0]].nodes)-1])
		}
		if n.chain < 0 {
			n.chain = len(o.chains)
			o.chains = append(o.chains, chain{column: -1})
			if record.Initial(n.op) || n.op.Session != "" && !n.op.Unclear() {
				sessions[n.op.Session] = append(mine, n.chain)
			}
		}
		l := &o.chains[n.chain]
		l.nodes = append(l.nodes, i)
		n.index = int32(len(l.nodes))
		if n.write && !record.OrderedByKey(n.op) {
			o.indexWrite(i)
		}
	}
}

func (o *order) indexWrite(i int) {
	n := &o.nodes[i]
	l := &o.chains[n.chain]
	if l.column < 0 {
		l.column = o.width
		o.width++
	}
	s := n.keyOps
	at := slices.IndexFunc(s.writes, func(t chainWrites) bool { return t.column == l.column })
	if at < 0 {
		at = len(s.writes)
		s.writes = append(s.writes, chainWrites{column: l.column})
	}
	t := &s.writes[at]
	t.nodes, t.indexes = append(t.nodes, i), append(t.indexes, n.index)
}

// addEdges adds edges from each write to its reads, and from the writes in the context of a write
// to that write.
func (o *order) addEdges() {
	for i := range o.nodes {
		n := &o.nodes[i]
		for j, v := range n.seen {
			w, ok := o.addWriterEdge(n, v)
			if !ok {
				o.thinAirReads = append(o.thinAirReads, i)
				continue
			}
			if w == i { // a cas cannot have found the value that only it wrote
				n.preds = append(n.preds, i)
			}
			if j == 0 {
				n.readFrom = w
			}
			if !n.write && o.nodes[w].rev == 0 {
				o.nodes[w].rev = n.rev
			}
		}
		o.addDeleteEdge(n)
		if n.read && len(n.seen) == 0 && n.op.Session != "" && record.AtLeastCausal(n.op) {
			n.keyOps.absentReads[n.op.Session] = append(n.keyOps.absentReads[n.op.Session], i)
		}
		if n.write && !record.OrderedByKey(n.op) {
			for _, v := range n.op.Covers {
				o.addWriterEdge(n, v)
			}
		}
	}
}

// addDeleteEdge adds an edge from a delete to a read that found the key absent, if the session had
// found a value before and only one delete can have removed it.
func (o *order) addDeleteEdge(n *node) {
	seen, before := n.keyOps.firstFound[n.op.Session]
	if len(n.seen) > 0 && (!before || n.op.End < seen) {
		n.keyOps.firstFound[n.op.Session] = n.op.End
	}
	if !n.read || len(n.seen) > 0 || !before || seen > n.op.Begin || !record.AtLeastCausal(n.op) || n.op.Session == "" {
		return
	}
	if n.keyOps.hasTTL || len(n.keyOps.deletes) != 1 { // the value may have expired, or another delete may have removed it
		return
	}
	if d := n.keyOps.deletes[0]; d.node >= 0 && d.begin < o.r.Until(n.op) {
		n.preds = append(n.preds, d.node)
	}
}

// addWriterEdge adds an edge from the writer of a value to n, and returns the writer.
func (o *order) addWriterEdge(n *node, value string) (w int, ok bool) {
	if w, ok = o.writer(n.keyOps, value); ok && o.nodes[w].op != n.op {
		n.preds = append(n.preds, w)
		o.readFailed = o.readFailed || !o.nodes[w].write
	}
	return w, ok
}

// writer returns the node that wrote a value.
func (o *order) writer(s *keyOps, value string) (int, bool) {
	w, ok := o.indexes[s.writers[value]]
	return w, ok
}

// computeClocks computes the vector clocks. Nodes without a clock are on a cycle or after one.
func (o *order) computeClocks() {
	o.clock = make([]int32, len(o.nodes)*o.width)
	steps := make([]progress, len(o.nodes))
	for i := range o.nodes {
		if !o.computeClock(i, steps) {
			o.cyclic = append(o.cyclic, i)
		}
	}
}

// progress is the state of the computation of a node's clock.
type progress uint8

const (
	untouched progress = iota
	waiting            // for the clocks of its predecessors; reaching it again means that there is a cycle
	computed
)

// computeClock computes the clock of a node after those of its predecessors. It returns false if
// there is a cycle.
func (o *order) computeClock(i int, steps []progress) bool {
	if steps[i] != untouched {
		return steps[i] == computed
	}
	steps[i] = waiting
	for _, p := range o.nodes[i].preds {
		if !o.computeClock(p, steps) {
			return false
		}
	}
	o.joinClocks(i)
	steps[i] = computed
	return true
}

func (o *order) joinClocks(i int) {
	mine := o.clockOf(i)
	for _, p := range o.nodes[i].preds {
		for c, v := range o.clockOf(p) {
			mine[c] = max(mine[c], v)
		}
	}
	if c := o.chains[o.nodes[i].chain].column; c >= 0 {
		mine[c] = o.nodes[i].index
	}
}

func (o *order) clockOf(i int) []int32 { return o.clock[i*o.width : (i+1)*o.width] }

// before reports whether write a is in the causal past of b.
func (o *order) before(a, b int) bool {
	column := o.column(a)
	return a != b && column >= 0 && o.clockOf(b)[column] >= o.nodes[a].index
}

// path returns operations that show why a comes before b. It includes the steps between sessions,
// but not each step within one.
func (o *order) path(a, b int) []*history.Op {
	way := shortestPath(func(i int) []int { return o.nodes[i].preds }, b, a)
	if way == nil {
		return []*history.Op{o.nodes[a].op, o.nodes[b].op}
	}
	slices.Reverse(way)
	var ops []*history.Op
	for k, i := range way {
		chain := o.nodes[i].chain
		if k > 0 && k < len(way)-1 && o.nodes[way[k-1]].chain == chain && o.nodes[way[k+1]].chain == chain {
			continue
		}
		ops = append(ops, o.nodes[i].op)
	}
	return ops
}

// column returns the column of a write's chain in the vector clocks, or -1 if the write is detached.
func (o *order) column(node int) int { return o.chains[o.nodes[node].chain].column }
