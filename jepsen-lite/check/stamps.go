package check

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// stamped is a write on a replica with its hybrid clock stamp.
type stamped struct {
	node  int // index in the causal order
	stamp uint64
}

// checkStamps looks for two writes of one group whose stamps contradict the causal order. The
// hybrid clock of a node is always above the stamps of all writes that the node has applied
// (Kulkarni et al., OPODIS 2014, theorem 1). So stamps follow causality even if wall clocks are
// wrong.
func (r *record) checkStamps() *violation {
	if !r.hasDump() {
		return nil // only dumps have stamps
	}
	groups := map[string]map[int]uint64{}
	o, err := r.causalOrder()
	if err != nil || len(o.cyclic) > 0 {
		return nil // causal reports this
	}
	for _, rep := range r.h.Replicas {
		for _, d := range rep.Keys {
			for _, s := range d.Siblings {
				stamp, err := strconv.ParseUint(s.Stamp, 10, 64)
				at := ref{d.Keyspace, d.Key}
				w, ok := o.writer(o.opsOn(at), s.Value)
				if err != nil || !ok || r.types[at] != nil || o.column(w) < 0 {
					continue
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
func (o *order) checkStampOrder(group map[int]uint64) *violation {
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
			return violationf(append([]*history.Op{was, is}, o.path(cause.node, w.node)...), "%s of %s has the stamp %d, and %s of %s, which its session had seen, the stamp %d",
				describeWrite(is), key(is), w.stamp, describeWrite(was), key(was), cause.stamp)
		}
	}
	return nil
}

// column returns the column of a write's chain in the vector clocks, or -1 if the write is detached.
func (o *order) column(node int) int { return o.chains[o.nodes[node].chain].column }
