package causal

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/show"
	"github.com/dialkv/dialkv/jepsen-lite/check/internal/verdict"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// Convergence checks causal convergence (CCv) on lww keyspaces: causal consistency, and one order of
// all concurrent writes in which every read returns the last write that it has seen. If a read has
// both w1 and w2 and returns w1, then w2 comes before w1 in that order. A cycle of such relations
// and causes is a violation (Bouajjani et al., pattern CyclicCF).
//
// Deletes are not part of the order, because a put that is concurrent with a delete stays, whatever
// their stamps. A put that may have been deleted gives no relation.
func (ck *Checker) Convergence() verdict.Result {
	judged := func(op *history.Op) bool { return record.AtLeastCausal(op) && ck.r.LWW[op.Keyspace] }
	return ck.checkCausalOrder(judged, func(o *order) *verdict.Violation {
		if v := o.cc(judged); v != nil {
			return v
		}
		return o.arbitrationCycle(o.arbitration(judged))
	})
}

// arbitration returns, for each write, the writes that come before it according to the reads.
func (o *order) arbitration(judged func(*history.Op) bool) map[int][]int {
	lost := map[int][]int{}
	for r := range o.nodes {
		n := &o.nodes[r]
		won := n.readFrom
		if !n.read || won < 0 || !judged(n.op) {
			continue
		}
		for _, t := range n.keyOps.writes {
			for w := range o.decidingWrites(t, r) {
				if !o.nodes[w].delete && w != won && !o.before(w, won) && !o.mayBeAbsent(w, r) && !slices.Contains(lost[won], w) && !o.mayBeForgotten(w, r) {
					lost[won] = append(lost[won], w)
				}
			}
		}
	}
	return lost
}

// arbitrationCycle looks for a cycle of causes and arbitration. It repeatedly removes operations
// without predecessors. The remaining ones are on a cycle or after one.
func (o *order) arbitrationCycle(lost map[int][]int) *verdict.Violation {
	next := make([][]int, len(o.nodes))
	waits := make([]int, len(o.nodes))
	edge := func(from, to int) { next[from] = append(next[from], to); waits[to]++ }
	for i := range o.nodes {
		for _, p := range o.nodes[i].preds {
			edge(p, i)
		}
		for _, w := range lost[i] {
			edge(w, i)
		}
	}
	var ready []int
	for i, n := range waits {
		if n == 0 {
			ready = append(ready, i)
		}
	}
	for len(ready) > 0 {
		i := ready[len(ready)-1]
		ready = ready[:len(ready)-1]
		for _, s := range next[i] {
			if waits[s]--; waits[s] == 0 {
				ready = append(ready, s)
			}
		}
	}
	if !slices.ContainsFunc(waits, func(n int) bool { return n > 0 }) {
		return nil
	}
	return o.shortestCycle(lost, next, waits)
}

// shortestCycle returns the shortest cycle through one of the first remaining arbitration
// relations, as a violation.
func (o *order) shortestCycle(lost map[int][]int, next [][]int, waits []int) *verdict.Violation {
	const tries = 50
	successors := func(i int) []int { return next[i] }
	var best []int
	var pair [2]int
	n := 0
	for won := range o.nodes {
		for _, w := range lost[won] {
			if waits[won] == 0 || waits[w] == 0 || n >= tries && best != nil {
				continue
			}
			n++
			if way := shortestPath(successors, won, w); way != nil && (best == nil || len(way) < len(best)) {
				best, pair = way, [2]int{w, won}
			}
		}
	}
	ops := o.cycleOps(lost, best)
	return verdict.Violationf(ops, "no one order of concurrent writes explains all readers: one had %s and %s of %s and returned %s, and by the other operations %s comes first",
		show.Write(o.nodes[pair[0]].op), show.Write(o.nodes[pair[1]].op), record.KeyOf(o.nodes[pair[0]].op), show.Write(o.nodes[pair[1]].op), show.Write(o.nodes[pair[1]].op))
}

// cycleOps returns the operations of a cycle, without the inner steps of a session. For each
// arbitration relation, it adds a read that proves it.
func (o *order) cycleOps(lost map[int][]int, way []int) []*history.Op {
	var ops []*history.Op
	for i, w := range way {
		to := way[(i+1)%len(way)]
		says := slices.Contains(lost[to], w)
		chain := o.nodes[w].chain
		if !says && i > 0 && o.nodes[way[i-1]].chain == chain && o.nodes[to].chain == chain {
			continue
		}
		ops = append(ops, o.nodes[w].op)
		if says {
			ops = append(ops, o.arbitratingRead(w, to))
		}
	}
	return ops
}

// arbitratingRead returns a read that had seen the write lost and returned the write won.
func (o *order) arbitratingRead(lost, won int) *history.Op {
	for r := range o.nodes {
		n := &o.nodes[r]
		if n.read && record.KeyOf(n.op) == record.KeyOf(o.nodes[won].op) && slices.Contains(n.seen, o.nodes[won].op.Call.Value) && o.before(lost, r) {
			return n.op
		}
	}
	return o.nodes[won].op
}

// shortestPath returns the shortest path from a to b, or nil. next returns the successors of a node.
func shortestPath(next func(int) []int, a, b int) []int {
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
		for _, s := range next(i) {
			if _, seen := from[s]; !seen {
				from[s] = i
				queue = append(queue, s)
			}
		}
	}
	return nil
}

// stamped is a write on a replica with its hybrid clock stamp.
type stamped struct {
	node  int // index in the causal order
	stamp uint64
}

// CheckStamps looks for two writes of one group whose stamps contradict the causal order. The
// hybrid clock of a node is always above the stamps of all writes that the node has applied
// (Kulkarni et al., OPODIS 2014, theorem 1). So stamps follow causality even if wall clocks are
// wrong. Restored values keep their stamps, which do not follow the order of their keys.
func (ck *Checker) CheckStamps() *verdict.Violation {
	if !ck.r.HasDump() {
		return nil // only dumps have stamps
	}
	groups := map[string]map[int]uint64{}
	o, err := ck.causalOrder()
	if err != nil || len(o.cyclic) > 0 {
		return nil // causal reports this
	}
	for _, rep := range ck.r.History.Replicas {
		for _, d := range rep.Keys {
			for _, s := range d.Siblings {
				stamp, err := strconv.ParseUint(s.Stamp, 10, 64)
				at := record.Ref{Keyspace: d.Keyspace, Key: d.Key}
				w, ok := o.writer(o.opsOn(at), s.Value)
				if err != nil || !ok || ck.r.Typed[at] != nil || o.column(w) < 0 || record.Restored(o.nodes[w].op) {
					continue
				}
				if record.Generation(o.nodes[w].op.Group) < ck.r.Migrated[d.Keyspace] {
					continue // a migration may have copied it, with the stamp of another group's clock
				}
				group := rep.Keyspace + "\x00" + rep.Group
				if groups[group] == nil {
					groups[group] = map[int]uint64{}
				}
				groups[group][w] = stamp
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if v := o.checkStampOrder(groups[name]); v != nil {
			return v
		}
	}
	return nil
}

// checkStampOrder checks the writes of one group. For each chain, highest has the highest stamp up
// to each of its writes.
func (o *order) checkStampOrder(group map[int]uint64) *verdict.Violation {
	var writes []stamped
	for _, w := range slices.Sorted(maps.Keys(group)) {
		writes = append(writes, stamped{w, group[w]})
	}
	chains, highest := map[int][]stamped{}, map[int][]stamped{}
	for _, w := range writes {
		c := o.column(w.node)
		chains[c] = append(chains[c], w)
		if n := len(highest[c]); n > 0 && highest[c][n-1].stamp > w.stamp {
			w = highest[c][n-1]
		}
		highest[c] = append(highest[c], w)
	}
	columns := slices.Sorted(maps.Keys(chains))
	for _, w := range writes {
		for _, c := range columns {
			known := o.clockOf(w.node)[c]
			if c == o.column(w.node) {
				known--
			}
			n, _ := slices.BinarySearchFunc(chains[c], known+1, func(s stamped, index int32) int { return cmp.Compare(o.nodes[s.node].index, index) })
			if n == 0 || highest[c][n-1].stamp < w.stamp {
				continue
			}
			cause := highest[c][n-1]
			was, is := o.nodes[cause.node].op, o.nodes[w.node].op
			return verdict.Violationf(append([]*history.Op{was, is}, o.path(cause.node, w.node)...), "%s of %s has the stamp %d, and %s of %s, which its session had seen, the stamp %d",
				show.Write(is), record.KeyOf(is), w.stamp, show.Write(was), record.KeyOf(was), cause.stamp)
		}
	}
	return nil
}
