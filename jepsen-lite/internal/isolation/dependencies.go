package isolation

import (
	"cmp"
	"slices"
	"sort"
)

// dependencies returns the dependencies that hold between committed transactions in every order that has
// the level.
func (h *history) dependencies(l Level) *graph {
	var timelines []timeline
	switch {
	case l == StrictSerializable:
		timelines = append(timelines, h.timeline(h.allCommitted(), rt))
	case l.ordersSessions():
		for _, session := range h.sessions() {
			timelines = append(timelines, h.timeline(session, so))
		}
	}
	return buildGraph(len(h.txns), func(g *graph) {
		for _, k := range h.keys {
			switch k.kind {
			case Add:
				h.addSet(g, k, l)
			case Append:
				h.addList(g, k)
			case Write:
				h.addRegister(g, k, l)
			}
		}
		for _, t := range timelines {
			h.addTimeline(g, t)
		}
	})
}

// writerAt returns the transaction that wrote element n of a list or set.
func (k *key) writerAt(n int32) int32 { return k.writes[k.order[n]].txn }

// addList adds the dependencies of a list. Appends that nobody read follow all those that were read.
func (h *history) addList(g *graph, k *key) {
	unread := newTree(g, k.unordered, h.byBegin)
	// addNext adds that txn comes before the transaction that appended to the first n elements.
	addNext := func(txn, n int32, why dependency) {
		if int(n) < len(k.order) {
			g.add(txn, k.writerAt(n), why, k.id)
		} else {
			unread.add(txn, why, k.id, 0)
		}
	}
	for n := range int32(len(k.order)) {
		addNext(k.writerAt(n), n+1, ww)
	}
	for _, r := range k.reads {
		if r.version > 0 {
			g.add(k.writerAt(r.version-1), r.txn, wr, k.id)
		}
		addNext(r.txn, r.version, rw)
	}
}

// addSet adds the dependencies of a set. Its reads divide the adds into groups that follow each other.
// The last group has the adds that nobody read.
func (h *history) addSet(g *graph, k *key, l Level) {
	var writers, readers []int32 // of the previous group, and of the state after it
	addGroup := func(group []int32) {
		t := newTree(g, group, h.byBegin)
		// Without snapshots, wr and rw imply ww, and a cycle of them also names the read.
		if l == ReadCommitted || forbidden(l).apart {
			for _, txn := range writers {
				t.add(txn, ww, k.id, 0)
			}
		}
		for _, txn := range readers {
			t.add(txn, rw, k.id, 0)
		}
	}
	size := int32(0)
	for reads := k.reads; len(reads) > 0; {
		var group []int32
		for ; size < reads[0].version; size++ {
			group = append(group, k.writerAt(size))
		}
		slices.SortFunc(group, h.byBegin)
		group = slices.Compact(group)
		addGroup(group)
		writers, readers = group, nil
		state := g.node()
		for _, txn := range writers {
			g.add(txn, state, wr, k.id)
		}
		for ; len(reads) > 0 && reads[0].version == size; reads = reads[1:] {
			readers = append(readers, reads[0].txn)
			g.add(state, reads[0].txn, via, none)
		}
	}
	addGroup(k.unordered)
}

// addRegister adds the dependencies of a register that need no search. Its initial state precedes all
// writes. From snapshot isolation on, a transaction that reads a version and writes the key replaces that
// version. With strict serializability, versions also have the order of writes that do not overlap.
func (h *history) addRegister(g *graph, k *key, l Level) {
	replacedBy := map[int32]int32{} // if a version has two successors, findLostUpdate has found them
	for _, r := range k.reads {
		if r.own != none {
			replacedBy[r.version] = r.txn
		}
	}
	writers := newTree(g, k.unordered, h.byBegin)
	for _, r := range k.reads {
		if next, ok := replacedBy[r.version]; ok {
			g.add(r.txn, next, rw, k.id)
		}
		if r.version == none {
			writers.add(r.txn, rw, k.id, 0)
			continue
		}
		w := k.writes[r.version].txn
		g.add(w, r.txn, wr, k.id)
		if l == StrictSerializable && h.succeeded(w) {
			later := sort.Search(len(k.unordered), func(i int) bool { return h.txns[k.unordered[i]].Begin > h.end(w) })
			writers.add(r.txn, rw, k.id, later)
		}
	}
}

// allCommitted returns the committed transactions, sorted by byBegin.
func (h *history) allCommitted() []int32 {
	txns := make([]int32, 0, len(h.txns))
	for txn, committed := range h.committed {
		if committed {
			txns = append(txns, int32(txn))
		}
	}
	slices.SortFunc(txns, h.byBegin)
	return txns
}

// sessions returns the committed transactions of each session, sorted by byBegin.
func (h *history) sessions() (sessions [][]int32) {
	index := map[string]int{}
	for _, txn := range h.allCommitted() {
		name := h.txns[txn].Session
		if name == "" {
			continue
		}
		i, ok := index[name]
		if !ok {
			i = len(sessions)
			index[name], sessions = i, append(sessions, nil)
		}
		sessions[i] = append(sessions[i], txn)
	}
	return sessions
}

// timeline has transactions of which each successful one precedes those that began after its end.
type timeline struct {
	begins []int32 // all transactions, by Begin
	ends   []int32 // the successful ones, by End
	why    dependency
}

// timeline returns the timeline of transactions that are sorted by byBegin.
func (h *history) timeline(txns []int32, why dependency) timeline {
	ends := slices.DeleteFunc(slices.Clone(txns), func(txn int32) bool { return !h.succeeded(txn) })
	slices.SortFunc(ends, func(a, b int32) int { return cmp.Compare(h.end(a), h.end(b)) })
	return timeline{txns, ends, why}
}

// addTimeline adds the dependencies of a timeline. A chain of nodes, each for an instant at which a
// transaction began, replaces the edges between all pairs.
func (h *history) addTimeline(g *graph, t timeline) {
	instant, ends := int32(none), t.ends
	for _, txn := range t.begins {
		ended := 0
		for ended < len(ends) && h.end(ends[ended]) < h.txns[txn].Begin {
			ended++
		}
		if ended > 0 {
			next := g.node()
			for _, earlier := range ends[:ended] {
				g.add(earlier, next, t.why, none)
			}
			if instant != none {
				g.add(instant, next, via, none)
			}
			instant, ends = next, ends[ended:]
		}
		if instant != none {
			g.add(instant, txn, via, none)
		}
	}
}
