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
	judge := func(t *trial) *verdict.Violation { return cmp.Or(t.cc(judged), t.arbitrationCycle()) }
	return ck.checkCausalOrder(judged, claim{judge: judge, shared: true})
}

// arbitrationCycle looks for a cycle of causes, across all keys, and of the relations between puts.
func (t *trial) arbitrationCycle() *verdict.Violation {
	puts := slices.DeleteFunc(slices.Clone(t.relations), func(rel relation) bool { return t.nodes[rel.newer].delete })
	_, last, ops := t.cycleWith(t.causes(), puts)
	if last == nil {
		return nil
	}
	lost, won := t.nodes[last.w].op, show.Write(t.nodes[last.newer].op)
	return verdict.Violationf(ops, "readers disagree on the order of concurrent writes: one had seen %s and %s of %s and returned %s, but other operations show that %s is the older one",
		show.Write(lost), won, record.KeyOf(lost), won, won)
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
//
// A migration copies stamps, and the new group has applied the copies before it accepts a write. So only copies from
// different groups are unrelated, and those that got new stamps on their way from cp.
func (ck *Checker) CheckStamps() *verdict.Violation {
	if !ck.r.HasDump() {
		return nil // only dumps have stamps
	}
	groups := map[string]map[int]uint64{}
	o, err := ck.causalOrder()
	if err != nil || o.cycle != nil {
		return nil // causal reports this
	}
	add := func(group string, w int, stamp uint64) {
		if groups[group] == nil {
			groups[group] = map[int]uint64{}
		}
		groups[group][w] = stamp
	}
	lastCP := map[string]uint64{} // the generation, by keyspace
	for _, op := range ck.r.Ops {
		if op.Term > 0 || op.Mode == "cp" {
			lastCP[op.Keyspace] = max(lastCP[op.Keyspace], record.Generation(op.Group))
		}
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
				add(rep.Keyspace+"\x00"+rep.Group, w, stamp)
				if op := o.nodes[w].op; o.isCopied(op) && record.Generation(op.Group) > lastCP[op.Keyspace] {
					add(op.Group, w, stamp)
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if v := o.checkStampOrder(name, groups[name]); v != nil {
			return v
		}
	}
	return nil
}

// isCopied reports whether a migration may have copied the value of a write.
func (o *order) isCopied(w *history.Op) bool {
	return record.Generation(w.Group) < o.r.Migrated[w.Keyspace]
}

// checkStampOrder checks the writes of one group. For each chain, highest has the highest stamp up
// to each of its writes.
func (o *order) checkStampOrder(name string, group map[int]uint64) *verdict.Violation {
	var writes []stamped
	chains, highest := map[int][]stamped{}, map[int][]stamped{}
	for _, i := range slices.Sorted(maps.Keys(group)) {
		w := stamped{i, group[i]}
		if op := o.nodes[i].op; !o.isCopied(op) || op.Group == name { // in its new group, a copy is only a cause
			writes = append(writes, w)
		}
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
			return verdict.Violationf(append([]*history.Op{was, is}, o.path(cause.node, w.node)...), "%s of %s has the timestamp %d, but must be later than %s of %s, which its session had seen (timestamp %d)",
				show.Write(is), record.KeyOf(is), w.stamp, show.Write(was), record.KeyOf(was), cause.stamp)
		}
	}
	return nil
}
