package isolation

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/store"
)

// none is the index of no transaction, key or write.
const none = -1

// history has the reads and writes of each key. Transactions are identified by their index in txns.
type history struct {
	txns []Transaction
	// committed marks the transactions that succeeded, and those with an unknown outcome of which a
	// write was read. Leaving out the others changes no answer, so they count as aborted.
	committed []bool
	keys      []*key
	anomalies map[Level]*Anomaly // the first that needs no cycle, by the weakest level that forbids it
	reads     int
	writes    int
}

// key has the reads and writes of a key.
type key struct {
	id     int32 // index in history.keys
	name   string
	kind   Kind    // of its writes; Read if it has none
	writes []write // of all transactions, in the order of the input
	reads  []read  // of successful transactions

	// order has the writes that were read from a list or set, as indexes into writes. Each read
	// returned a prefix of it.
	order []int32
	// unordered has the committed writers that have no write in order, sorted by history.byBegin.
	unordered []int32
}

// position locates an operation.
type position struct{ txn, op int32 }

// write is a write, append or add.
type write struct {
	position
	first, last bool  // among the writes of the transaction to the key
	rank        int32 // index in key.order, or none
}

// read is a read of a state that other transactions have left.
type read struct {
	position
	// version identifies the state. For a register it is the index of the write, or none. For a list
	// or set it is the number of elements, without those of the reader.
	version int32
	own     int32 // index of the reader's first write to the key, or none
}

func newHistory(txns []Transaction) (*history, error) {
	h := &history{txns: txns, committed: make([]bool, len(txns)), anomalies: map[Level]*Anomaly{}}
	for i := range txns {
		h.committed[i] = txns[i].Outcome == store.OK
	}
	for id, ops := range h.groupByKey() {
		k := &key{id: int32(id), name: h.op(ops[0]).Key}
		h.keys = append(h.keys, k)
		byValue, err := h.indexWrites(k, ops)
		if err != nil {
			return nil, err
		}
		h.indexReads(k, ops, byValue)
	}
	for _, k := range h.keys {
		for _, w := range k.writes {
			if !h.committed[w.txn] {
				continue
			}
			h.writes++
			if w.first && w.rank == none {
				k.unordered = append(k.unordered, w.txn)
			}
		}
		slices.SortFunc(k.unordered, h.byBegin)
	}
	return h, nil
}

func (h *history) op(p position) *Operation { return &h.txns[p.txn].Ops[p.op] }

func (h *history) succeeded(txn int32) bool { return h.txns[txn].Outcome == store.OK }

// end returns the position of the answer to a transaction.
func (h *history) end(txn int32) int64 { return max(h.txns[txn].Begin, h.txns[txn].End) }

// byBegin orders transactions by their requests.
func (h *history) byBegin(a, b int32) int {
	return cmp.Or(cmp.Compare(h.txns[a].Begin, h.txns[b].Begin), cmp.Compare(a, b))
}

// groupByKey returns the operations on each key, in the order of the input.
func (h *history) groupByKey() (groups [][]position) {
	total := 0
	for i := range h.txns {
		total += len(h.txns[i].Ops)
	}
	ids, keyOf := map[string]int32{}, make([]int32, 0, total)
	var counts []int
	for i := range h.txns {
		for _, op := range h.txns[i].Ops {
			id, ok := ids[op.Key]
			if !ok {
				id = int32(len(counts))
				ids[op.Key], counts = id, append(counts, 0)
			}
			counts[id]++
			keyOf = append(keyOf, id)
		}
	}
	free := make([]position, total)
	for _, n := range counts {
		groups, free = append(groups, free[:0:n]), free[n:]
	}
	for i := range h.txns {
		for n := range h.txns[i].Ops {
			groups[keyOf[0]] = append(groups[keyOf[0]], position{int32(i), int32(n)})
			keyOf = keyOf[1:]
		}
	}
	return groups
}

// indexWrites sets the kind and the writes of a key, and returns the index of the write of each value.
func (h *history) indexWrites(k *key, ops []position) (map[string]int32, error) {
	count := 0
	for _, p := range ops {
		if h.op(p).Kind != Read {
			count++
		}
	}
	k.writes, k.reads = make([]write, 0, count), make([]read, 0, len(ops)-count)
	byValue := make(map[string]int32, count)
	for _, p := range ops {
		op, id := h.op(p), h.txns[p.txn].ID
		switch {
		case op.Kind == Read:
			continue
		case op.Kind < Read || op.Kind > Add:
			return nil, fmt.Errorf("T%d has an operation of the unknown kind %d", id, op.Kind)
		case k.kind != Read && k.kind != op.Kind:
			return nil, fmt.Errorf("T%d uses %s as a %s, and T%d as a %s", h.txns[k.writes[0].txn].ID, showKey(k.name), typeNames[k.kind], id, typeNames[op.Kind])
		}
		n := len(k.writes)
		switch other, repeated := byValue[op.Value]; {
		case !repeated || h.txns[k.writes[other].txn].Outcome == store.Failed: // a client may retry a failed write
			byValue[op.Value] = int32(n)
		case h.txns[p.txn].Outcome != store.Failed:
			return nil, &RepeatedError{Key: op.Key, Value: op.Value, IDs: [2]int64{h.txns[k.writes[other].txn].ID, id}}
		}
		first := n == 0 || k.writes[n-1].txn != p.txn
		if !first {
			k.writes[n-1].last = false
		}
		k.kind = op.Kind
		k.writes = append(k.writes, write{position: p, first: first, last: true, rank: none})
	}
	return byValue, nil
}

// typeNames names the type of a key by the kind of its writes.
var typeNames = map[Kind]string{Write: "register", Append: "list", Add: "set"}
