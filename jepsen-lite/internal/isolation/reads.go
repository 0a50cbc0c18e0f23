package isolation

import (
	"cmp"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// This file relates reads to writes, and finds the anomalies that need no cycle. After an anomaly
// that ReadCommitted forbids, the index of the key is incomplete and must not be used.

// indexReads sets the reads and the order of a key.
func (h *history) indexReads(k *key, ops []position, byValue map[string]int32) {
	done, from := 0, 0 // k.writes[from:done] are the writes of the current transaction so far
	for i, p := range ops {
		if i > 0 && ops[i-1].txn != p.txn {
			from = done
		}
		switch {
		case h.op(p).Kind != Read:
			done++
		case h.succeeded(p.txn):
			r := read{position: p, own: none}
			if from < len(k.writes) && k.writes[from].txn == p.txn {
				r.own = int32(from)
			}
			h.addRead(k, r, k.writes[from:done], byValue)
		}
	}
	h.reads += len(k.reads)
	h.findUnrepeatableRead(k)
	switch k.kind {
	case Append:
		h.orderAppends(k, byValue)
	case Add:
		h.orderAdds(k, byValue)
	}
	if h.anomalies[ReadCommitted] == nil {
		h.findLostUpdate(k)
	}
}

// addRead adds a read, which must show the writes that its transaction has done before it.
func (h *history) addRead(k *key, r read, own []write, byValue map[string]int32) {
	seen, id := h.op(r.position).Seen, h.txns[r.txn].ID
	switch {
	case !h.showsOwn(k, seen, own):
		h.found(ReadCommitted, "internal", []int32{r.txn}, "T%d wrote %s to %s, and then read %s", id, Show(h.op(own[len(own)-1].position).Value), showKey(k.name), k.show(seen))
		return
	case k.kind == Append || k.kind == Add:
		r.version = int32(len(seen) - len(own))
	case len(own) > 0:
		return // it says nothing about other transactions
	case len(seen) == 0:
		r.version = none
	default:
		r.version = h.origin(k, r, seen[0], byValue)
		if len(seen) > 1 {
			h.found(ReadCommitted, "several values", []int32{r.txn}, "T%d read %d values of %s, which is a register", id, len(seen), showKey(k.name))
		}
		if r.version != none {
			h.checkVisible(k, r, k.writes[r.version])
		}
	}
	k.reads = append(k.reads, r)
}

// showsOwn reports whether the result of a read contains the earlier writes of its transaction.
func (h *history) showsOwn(k *key, seen []string, own []write) bool {
	same := func(value string, w write) bool { return value == h.op(w.position).Value }
	switch {
	case len(own) == 0:
		return true
	case k.kind == Write:
		return slices.EqualFunc(seen, own[len(own)-1:], same)
	case k.kind == Append:
		return len(seen) >= len(own) && slices.EqualFunc(seen[len(seen)-len(own):], own, same)
	}
	return !slices.ContainsFunc(own, func(w write) bool { return !slices.Contains(seen, h.op(w.position).Value) })
}

// origin returns the index of the write of a value that was read, and marks its transaction as
// committed. It notes an anomaly and returns none if no such transaction can have committed.
func (h *history) origin(k *key, r read, value string, byValue map[string]int32) int32 {
	reader := h.txns[r.txn].ID
	i, ok := byValue[value]
	if !ok {
		h.found(ReadCommitted, "unwritten value", []int32{r.txn}, "T%d read %s of %s, which no transaction wrote", reader, Show(value), showKey(k.name))
		return none
	}
	writer := k.writes[i].txn
	if h.txns[writer].Outcome == store.Failed {
		h.found(ReadCommitted, "G1a (aborted read)", []int32{writer, r.txn}, "T%d read %s of %s, which T%d wrote before it was aborted", reader, Show(value), showKey(k.name), h.txns[writer].ID)
		return none
	}
	h.committed[writer] = true
	return i
}

// checkVisible checks that a write that was read is the last one of another transaction.
func (h *history) checkVisible(k *key, r read, w write) {
	switch {
	case w.txn == r.txn:
		h.found(ReadCommitted, "internal", []int32{r.txn}, "T%d read %s of %s before it wrote that value", h.txns[r.txn].ID, Show(h.op(w.position).Value), showKey(k.name))
	case !w.last:
		h.found(ReadCommitted, "G1b (intermediate read)", []int32{w.txn, r.txn}, "T%d read %s of %s, which T%d then wrote again",
			h.txns[r.txn].ID, Show(h.op(w.position).Value), showKey(k.name), h.txns[w.txn].ID)
	}
}

// checkPrefix checks that a read of a list or set ends with a complete transaction, and has no write
// of the reader among those of others.
func (h *history) checkPrefix(k *key, r read) {
	if r.own != none {
		if w := k.writes[r.own]; w.rank != none && w.rank < r.version {
			h.checkVisible(k, r, w)
		}
	}
	if r.version > 0 {
		h.checkVisible(k, r, k.writes[k.order[r.version-1]])
	}
}

func (h *history) foundDuplicate(k *key, r read, w write) {
	h.found(ReadCommitted, "duplicate element", slices.Compact([]int32{w.txn, r.txn}), "T%d read %s twice in %s, and T%d wrote it once",
		h.txns[r.txn].ID, Show(h.op(w.position).Value), showKey(k.name), h.txns[w.txn].ID)
}

// orderAppends takes the order of a list from its longest read. All other reads must be prefixes of it.
// This includes the reader's own appends, because such a read shows the version that the reader commits.
func (h *history) orderAppends(k *key, byValue map[string]int32) {
	if len(k.reads) == 0 {
		return
	}
	longest := slices.MaxFunc(k.reads, func(a, b read) int {
		return cmp.Compare(len(h.op(a.position).Seen), len(h.op(b.position).Seen))
	})
	values := h.op(longest.position).Seen
	k.order = make([]int32, 0, len(values))
	for rank, value := range values {
		i := h.origin(k, longest, value, byValue)
		if i == none {
			return
		}
		if k.writes[i].rank != none {
			h.foundDuplicate(k, longest, k.writes[i])
			return
		}
		h.checkNextAppend(k, longest, i)
		k.writes[i].rank, k.order = int32(rank), append(k.order, i)
	}
	for _, r := range k.reads {
		if seen := h.op(r.position).Seen; !slices.Equal(seen, values[:len(seen)]) {
			h.found(ReadCommitted, "incompatible order", slices.Compact([]int32{r.txn, longest.txn}), "of %s, T%d read %s and T%d read %s, and neither continues the other",
				showKey(k.name), h.txns[r.txn].ID, k.show(seen), h.txns[longest.txn].ID, k.show(values))
			return
		}
		h.checkPrefix(k, r)
	}
}

// checkNextAppend checks that write i may follow k.order. The appends of a transaction must follow each
// other directly and in their order.
func (h *history) checkNextAppend(k *key, r read, i int32) {
	value := func(i int32) string { return Show(h.op(k.writes[i].position).Value) }
	w, reader := k.writes[i], h.txns[r.txn].ID
	if !w.first && k.writes[i-1].rank == none {
		h.found(ReadCommitted, "appends out of order", slices.Compact([]int32{w.txn, r.txn}), "T%d appended %s and then %s to %s, and T%d read %s without %s before it",
			h.txns[w.txn].ID, value(i-1), value(i), showKey(k.name), reader, value(i), value(i-1))
	}
	if len(k.order) == 0 {
		return
	}
	if last := k.order[len(k.order)-1]; !k.writes[last].last && k.writes[last].txn != w.txn {
		other := k.writes[last].txn
		h.found(ReadCommitted, "G0 (dirty write)", slices.Compact([]int32{other, w.txn, r.txn}), "T%d appended %s and then %s to %s, and T%d read %s of T%d directly after %s",
			h.txns[other].ID, value(last), value(last+1), showKey(k.name), reader, value(i), h.txns[w.txn].ID, value(last))
	}
}

// orderAdds sorts the reads of a set by size, and orders its members by the smallest read that has them.
// A set only grows, so each read must have all members of the one before it.
func (h *history) orderAdds(k *key, byValue map[string]int32) {
	slices.SortStableFunc(k.reads, func(a, b read) int { return cmp.Compare(a.version, b.version) })
	seenBy := make([]int, len(k.writes)) // the last read that returned each write, counted from 1
	for n, r := range k.reads {
		known := len(k.order)
		for _, value := range h.op(r.position).Seen {
			i := h.origin(k, r, value, byValue)
			if i == none {
				return
			}
			w := k.writes[i]
			if seenBy[i] == n+1 {
				h.foundDuplicate(k, r, w)
				return
			}
			seenBy[i] = n + 1
			if own := w.txn == r.txn && w.op < r.op; !own && w.rank == none {
				k.order = append(k.order, i)
			}
		}
		if len(k.order) > int(r.version) {
			other := k.reads[n-1].txn
			h.found(ReadCommitted, "incompatible order", slices.Compact([]int32{other, r.txn}), "of %s, T%d and T%d each read a member that the other did not see",
				showKey(k.name), h.txns[other].ID, h.txns[r.txn].ID)
			return
		}
		h.rankAdds(k, r, known)
		h.checkPrefix(k, r)
	}
}

// rankAdds ranks k.order[from:], which are the members that r is the smallest read to return. They must
// include all adds of their transactions.
func (h *history) rankAdds(k *key, r read, from int) {
	added := k.order[from:]
	slices.Sort(added)
	for n, i := range added {
		k.writes[i].rank = int32(from + n)
	}
	for _, i := range added {
		if w := k.writes[i]; !w.first && k.writes[i-1].rank == none || !w.last && k.writes[i+1].rank == none {
			h.found(ReadCommitted, "G1b (intermediate read)", slices.Compact([]int32{w.txn, r.txn}), "T%d read %s of %s, but not all members that T%d added with it",
				h.txns[r.txn].ID, Show(h.op(w.position).Value), showKey(k.name), h.txns[w.txn].ID)
		}
	}
}

// findUnrepeatableRead looks for a transaction that has read two versions of a key. The reads must be in
// the order of the input.
func (h *history) findUnrepeatableRead(k *key) {
	for i := 1; i < len(k.reads); i++ {
		if a, b := k.reads[i-1], k.reads[i]; a.txn == b.txn && a.version != b.version {
			h.found(SnapshotIsolation, "internal", []int32{a.txn}, "T%d read %s twice, and saw first %s and then %s",
				h.txns[a.txn].ID, showKey(k.name), k.show(h.op(a.position).Seen), k.show(h.op(b.position).Seen))
			return
		}
	}
}

// findLostUpdate looks for two transactions that have read the same version of a key and both wrote the
// key.
func (h *history) findLostUpdate(k *key) {
	replacedBy := map[int32]int32{}
	for _, r := range k.reads {
		if r.own == none {
			continue
		}
		if other, ok := replacedBy[r.version]; ok && other != r.txn {
			h.found(SnapshotIsolation, "lost update", []int32{other, r.txn}, "T%d and T%d both read %s of %s and then wrote it, so one did not see what the other wrote",
				h.txns[other].ID, h.txns[r.txn].ID, k.show(h.ofOthers(k, r)), showKey(k.name))
			return
		}
		replacedBy[r.version] = r.txn
	}
}

// ofOthers returns the result of a read without the writes of the reader.
func (h *history) ofOthers(k *key, r read) []string {
	return slices.DeleteFunc(slices.Clone(h.op(r.position).Seen), func(value string) bool {
		return slices.Contains(h.written(r.txn, k), value)
	})
}
