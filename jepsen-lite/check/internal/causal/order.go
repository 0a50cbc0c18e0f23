package causal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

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
	cycle        []int // a cycle of causes, which leaves the clocks incomplete

	assumed map[debt]int // the excuses that check has chosen
	small   bool         // check tries every choice
	skewed  bool         // a fault has changed a wall clock

	giveUps []*history.Op     // calls after which a session gave up writes
	older   [byTime + 1]graph // caches olderWrites
}

// keyOps has the operations on one key. Nodes point to it, which saves looking up the key.
type keyOps struct {
	writers  map[string]*history.Op // as in record.Record
	reads    []int                  // indexes of nodes
	writes   []chainWrites
	detached []chainWrites // one for each write that is ordered only within its key

	// Operations that may have removed values, whether their effect was seen or not.
	deletes   []removal                // by Begin
	coveredBy map[string][]*history.Op // by value: the writes whose context covered it
	hasTTL    bool                     // some value has a TTL

	// By session: its reads that found no value, at the levels with monotonic reads.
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
	sources  []int    // the writers of seen
	deletes  []int    // the deletes that it has seen
	readFrom int      // the first of sources, or -1
	write    bool
	rev      uint64 // on cp, the revision that it wrote or read; for a write without outcome, the one that its readers report; 0 if unknown

	// What else is known of a write. Zero means unknown.
	dot      dot
	stamp    uint64
	dumped   int64  // the seq after which all replicas held its value
	wins     bool   // they also served it
	seenAt   uint64 // on cp, the first revision at which a read is assumed to have seen this delete
	removed  []int  // on ap, the writes that this delete is assumed to have removed
	replaced uint64 // in a small order, a bit for each write that it replaces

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
// the history is too large. The indexes of the nodes do not depend on the assumptions.
func orderOf(r *record.Record, assumed map[debt]int, small bool) (*order, error) {
	for _, k := range record.SortedKeys(r.Ambiguous) {
		return nil, fmt.Errorf("%s is written twice to %s, so it does not identify a write", show.Text(r.Ambiguous[k][0].Call.Value), k)
	}
	o := &order{r: r, expiry: expiry{r, skews(r.History)}, indexes: make(map[*history.Op]int, len(r.History.Ops)), nodes: make([]node, 0, len(r.History.Ops)), byKey: map[record.Ref]*keyOps{}}
	o.assumed, o.small = assumed, small
	o.skewed = len(o.expiry.skews) > 0 || slices.ContainsFunc(r.History.Faults, func(f history.Window) bool { return f.Fault == "skew-hours" })
	o.collect()
	o.assumeDeletes()
	o.indexDumps()
	for _, k := range r.Keys {
		o.indexDeletes(k)
	}
	o.assignChains()
	o.addEdges()
	if size := len(o.nodes) * o.width; size > maxClocks {
		return nil, fmt.Errorf("%d operations over %d sessions are too many to order", len(o.nodes), o.width)
	}
	o.clock = make([]int32, len(o.nodes)*o.width)
	o.cycle = o.causes().walk(o.computeClock)
	if small {
		o.closeReplaced()
	}
	return o, nil
}

// assumeDeletes notes that the deletes among the assumed excuses have happened, and that their reads have seen them.
func (o *order) assumeDeletes() {
	for _, d := range slices.SortedFunc(maps.Keys(o.assumed), func(a, b debt) int { return cmp.Or(a.r-b.r, a.w-b.w) }) {
		by, read := &o.nodes[o.assumed[d]], &o.nodes[d.r]
		if !by.delete {
			continue
		}
		by.write, read.deletes = true, append(read.deletes, o.assumed[d])
		if by.op.Mode == "ap" {
			by.removed = append(by.removed, d.w)
		} else if read.rev > 0 {
			by.seenAt = min(cmp.Or(by.seenAt, read.rev), read.rev)
		}
	}
}

// collect adds the operations that certainly happened: answered reads, acknowledged writes, and
// writes without outcome whose value was read or is in the context of another write. It omits
// everything except plain registers. With fewer operations the order proves less, but nothing
// wrong. A delete without outcome gets a node, too, which counts as a write once it is assumed.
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
		if !answered && !write && (op.Kind != history.Delete || op.Failed()) {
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
		} else if op.Dot != "" && op.OK() {
			n.dot, _ = parseDot(op.Dot) // an invalid dot orders nothing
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
		s = &keyOps{writers: o.r.Writers[k], coveredBy: map[string][]*history.Op{}, absentReads: map[string][]int{}}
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
		} else if n.write {
			n.keyOps.detached = append(n.keyOps.detached, chainWrites{nodes: []int{i}})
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
		for _, v := range n.seen {
			w, ok := o.writer(n.keyOps, v)
			if !ok {
				o.thinAirReads = append(o.thinAirReads, i)
				continue
			}
			n.preds = append(n.preds, w) // a cas that found its own value is a cycle
			n.sources = append(n.sources, w)
			n.readFrom = n.sources[0]
			if !n.write && o.nodes[w].rev == 0 {
				o.nodes[w].rev = n.rev
			}
		}
		o.addDeleteEdges(n)
		if n.read && len(n.seen) == 0 && n.op.Session != "" && record.OwnReads(n.op) {
			n.keyOps.absentReads[n.op.Session] = append(n.keyOps.absentReads[n.op.Session], i)
		}
		for _, v := range n.op.Covers {
			if w, ok := o.writer(n.keyOps, v); ok && w != i && (n.write || n.delete) && !record.OrderedByKey(n.op) {
				n.preds = append(n.preds, w)
			}
		}
	}
}

// addDeleteEdges adds edges to a read from the deletes that it has seen. On cp, a read that found the key absent has
// seen the last delete up to its revision.
func (o *order) addDeleteEdges(n *node) {
	if n.read && len(n.seen) == 0 && n.rev > 0 {
		last, rev := -1, uint64(0)
		for _, d := range o.deletesBefore(n) {
			if d.node >= 0 && rev < o.nodes[d.node].rev && o.nodes[d.node].rev <= n.rev {
				last, rev = d.node, o.nodes[d.node].rev
			}
		}
		if last >= 0 {
			n.deletes = append(n.deletes, last)
		}
	}
	n.preds = append(n.preds, n.deletes...)
}

// deletesBefore returns the deletes that began early enough for a read to see them.
func (o *order) deletesBefore(read *node) []removal {
	n, _ := slices.BinarySearchFunc(read.keyOps.deletes, o.r.Until(read.op), func(d removal, seq int64) int { return cmp.Compare(d.begin, seq) })
	return read.keyOps.deletes[:n]
}

// writer returns the node that wrote a value.
func (o *order) writer(s *keyOps, value string) (int, bool) {
	w, ok := o.indexes[s.writers[value]]
	return w, ok
}

// computeClock computes the vector clock of a node from those of its predecessors.
func (o *order) computeClock(i int) {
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

// path returns operations that show why a comes before b.
func (o *order) path(a, b int) []*history.Op {
	return append(o.opsAlong(o.causes().shortestPath(b, a)), o.nodes[a].op, o.nodes[b].op)
}

// causes returns the edges from each node to its direct predecessors.
func (o *order) causes() graph {
	g := make(graph, len(o.nodes))
	for i := range g {
		g[i] = o.nodes[i].preds
	}
	return g
}

// opsAlong returns the operations of a path or a cycle from effects to causes, without the inner steps of a session.
func (o *order) opsAlong(way []int) (ops []*history.Op) {
	for k, i := range way {
		n, prev, next := &o.nodes[i], &o.nodes[way[(k+len(way)-1)%len(way)]], &o.nodes[way[(k+1)%len(way)]]
		if prev.chain != n.chain || next.chain != n.chain || prev.index <= n.index || next.index >= n.index {
			ops = append(ops, n.op)
		}
	}
	return ops
}

// column returns the column of a write's chain in the vector clocks, or -1 if the write is detached.
func (o *order) column(node int) int { return o.chains[o.nodes[node].chain].column }
