package causal

import (
	"cmp"
	"slices"
	"sort"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check/internal/record"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// evidence selects the facts that order the writes of a key. Each kind includes those before it.
type evidence int

const (
	byCauses   evidence = iota // the causal order
	byStore                    // revisions, dots, the replicas that a write had reached, and dumps
	byTimeOnCP                 // on cp, a write is newer than those that were acknowledged before it began
	byTime                     // so it is on lww, unless a fault has changed a clock
)

// maxConcurrent limits the concurrent writes of one chain with which a write is compared.
const maxConcurrent = 64

// trusted returns the most evidence, up to e, that does not contradict itself. Such a contradiction is not the fault
// of a read.
func (o *order) trusted(e evidence) evidence {
	for e > byCauses && o.olderWrites(e).cycle() != nil {
		e--
	}
	return e
}

// olderWrites returns edges from each write of a register to older writes of its key, at most one for each chain,
// and from each delete on ap to the values that it is assumed to have removed.
func (o *order) olderWrites(e evidence) graph {
	if o.older[e] != nil {
		return o.older[e]
	}
	g := make(graph, len(o.nodes))
	for b := range o.nodes {
		n := &o.nodes[b]
		if !n.write && !n.delete || n.siblings {
			continue
		}
		g[b] = slices.Clone(n.removed)
		for _, t := range n.keyOps.writes {
			known, i := o.lastKnown(t, b), o.lastBegun(t, max(o.r.EffectUntil(n.op), n.dumped))
			for stop := max(known, i-maxConcurrent); i > known && !o.isOlder(t.nodes[i], b, e); {
				if i--; i == stop {
					i = known
				}
			}
			if i = max(i, known); i >= 0 && t.nodes[i] == b {
				i--
			}
			if i >= 0 {
				g[b] = append(g[b], t.nodes[i])
			}
		}
	}
	o.older[e] = g
	return g
}

// lastBegun returns the index in t of the last write that began before seq, or -1.
func (o *order) lastBegun(t chainWrites, seq int64) int {
	return sort.Search(len(t.nodes), func(i int) bool { return o.nodes[t.nodes[i]].op.Begin >= seq }) - 1
}

// isOlder reports whether evidence other than the causal order shows that write i is older than write j of its key.
func (o *order) isOlder(i, j int, e evidence) bool {
	a, b := &o.nodes[i], &o.nodes[j]
	cp, ended := a.op.Mode == "cp", o.r.EffectUntil(a.op)
	switch rev := cmp.Or(a.rev, a.seenAt); {
	case e == byCauses:
		return false
	case a.rev > 0 && b.rev > 0:
		return a.rev < b.rev
	case 0 < rev && rev < b.rev, 0 < a.stamp && a.stamp < b.stamp, o.hadReached(a, b):
		return true
	case ended < b.op.Begin && (cp && e >= byTimeOnCP || e == byTime && !o.skewed):
		return true
	case !b.wins || a.dumped > 0 || ended > b.dumped:
		return b.wins && a.dumped > 0
	}
	// The replicas serve b, although they have received a.
	return cp || !a.delete && !a.keyOps.hasTTL && !o.mayBeLost(a.op, b.dumped) &&
		!slices.ContainsFunc(a.keyOps.deletes, func(d removal) bool { return o.mayHaveRemoved(d, i) })
}

// hadReached reports whether the ap replica that accepted the write b had applied the write a by then.
func (o *order) hadReached(a, b *node) bool {
	if a.dot.n > 0 && a.dot.actor == b.dot.actor && a.op.Group == b.op.Group {
		return a.dot.n < b.dot.n
	}
	there := a.op.W == "all" || a.op.ServedBy != "" && a.op.ServedBy == b.op.ServedBy && b.op.OK()
	return there && a.op.Mode == "ap" && o.r.EffectUntil(a.op) < b.op.Begin && !o.mayBeLost(a.op, record.EffectEnd(b.op))
}

// mayBeLost reports whether a replica may have lost an ap write by seq.
func (o *order) mayBeLost(w *history.Op, seq int64) bool {
	return w.Volatile || crashBetween(o.r.History, w, &history.Op{End: seq})
}

// indexDumps notes the writes that the replicas hold after the heal, for the keys on which they agree.
func (o *order) indexDumps() {
	groups, _ := o.r.Groups() // convergence reports dumps that prove nothing
	for k, s := range o.byKey {
		replicas := record.ReplicasOf(groups, k)
		if len(replicas) == 0 || replicas[0].Backup {
			continue
		}
		entry := replicas[0].Entries[k.Key]
		values := record.ValuesIn(entry)
		if slices.ContainsFunc(replicas[1:], func(d record.Dump) bool { return !slices.Equal(record.ValuesIn(d.Entries[k.Key]), values) }) {
			continue
		}
		for i, v := range values {
			if w, ok := o.writer(s, v); ok {
				n := &o.nodes[w]
				n.dumped, n.wins = replicas[0].Since, len(values) == 1 || entry.Value != nil && *entry.Value == v
				if i < len(entry.Siblings) {
					n.stamp, _ = strconv.ParseUint(entry.Siblings[i].Stamp, 10, 64) // 0 if there is none
				}
			}
		}
	}
}
