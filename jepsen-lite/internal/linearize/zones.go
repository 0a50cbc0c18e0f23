package linearize

import (
	"cmp"
	"math"
	"slices"
)

// block is a sequence of operations that must be adjacent in every order: a write, the reads of its
// value, the compare-and-set that replaced the value, the reads of the new value, and so on.
//
// The time between its earliest return and its latest call is its zone (Golab, Li and Shah,
// "Analyzing consistency properties for fun and profit", 2011). A block must precede another one if
// its earliest return is before the other's latest call.
type block struct {
	ops            []int
	earliestReturn int64
	latestCall     int64
	earliest       int // position in ops of the earliest return
	latest         int // position in ops of the latest call
}

// identifiesWrite reports whether an access found a value that has no more than one writer.
func (r *register) identifiesWrite(a Access[int32]) bool {
	return a.Test == Equal && r.writer[a.Operand] != manyWriters
}

// unambiguous reports whether zones considers all operations and all tests.
func (r *register) unambiguous() bool {
	for i, a := range r.access {
		if r.ops[i].Open || a.Test != Any && !r.identifiesWrite(a) {
			return false
		}
	}
	return true
}

// zones orders the operations in O(n log n) without a search (Gibbons and Korach, "Testing shared
// memories", 1997), or returns a few operations that no order explains. It ignores open operations
// and tests that do not identify a write. So a conflict is always a proof, and the order is complete
// if the history is unambiguous.
func (r *register) zones() (order, conflict []int) {
	blocks, conflict := r.blocks()
	if conflict != nil {
		return nil, conflict
	}
	for i := range blocks {
		if conflict := r.measure(&blocks[i]); conflict != nil {
			return nil, conflict
		}
	}
	// The first block has the initial value. The others are sorted by the beginning of their zones.
	// If this order contradicts real time, then each of two blocks must precede the other.
	slices.SortFunc(blocks[1:], func(a, b block) int {
		return cmp.Or(cmp.Compare(min(a.earliestReturn, a.latestCall), min(b.earliestReturn, b.latestCall)), cmp.Compare(a.latestCall, b.latestCall))
	})
	order = make([]int, 0, len(r.ops))
	latest := &blocks[0]
	for i := range blocks {
		b := &blocks[i]
		if b != latest && b.earliestReturn < latest.latestCall {
			return nil, append(r.evidence(latest.ops, latest.earliest, latest.latest), r.evidence(b.ops, b.earliest, b.latest)...)
		}
		if b.latestCall > latest.latestCall {
			latest = b
		}
		order = append(order, b.ops...)
	}
	return order, nil
}

// blocks divides the operations into blocks. The first one belongs to the initial value and may be
// empty. It returns a conflict if an operation has no place in any block.
func (r *register) blocks() (blocks []block, conflict []int) {
	var found, writes []int // operations that identify a write, and the other writes
	for i, a := range r.access {
		switch {
		case r.ops[i].Open:
		case r.identifiesWrite(a):
			found = append(found, i)
		case a.Writes:
			writes = append(writes, i)
		}
	}
	byValue, conflict := r.groupByValue(found)
	if conflict != nil {
		return nil, conflict
	}
	all := make([]int, 0, len(found)+len(writes))
	blocks = make([]block, 0, 1+len(writes))
	appendBlock := func(start int, value int32) {
		for len(byValue[value]) > 0 {
			all, byValue[value] = append(all, byValue[value]...), nil
			if last := r.access[all[len(all)-1]]; last.Writes {
				value = last.Value
			}
		}
		blocks = append(blocks, block{ops: all[start:]})
	}
	appendBlock(0, 0)
	for _, w := range writes {
		all = append(all, w)
		appendBlock(len(all)-1, r.access[w].Value)
	}
	for _, left := range byValue {
		if len(left) > 0 {
			return nil, r.ancestry(left[0])
		}
	}
	return blocks, nil
}

// groupByValue returns, for each value, its reads by call and then the operation that replaced it.
// It returns a conflict if two operations replaced the same value.
func (r *register) groupByValue(found []int) (byValue [][]int, conflict []int) {
	key := func(i int) int64 {
		if r.access[i].Writes {
			return math.MaxInt64
		}
		return r.ops[i].Call
	}
	slices.SortFunc(found, func(a, b int) int {
		return cmp.Or(cmp.Compare(r.access[a].Operand, r.access[b].Operand), cmp.Compare(key(a), key(b)))
	})
	byValue = make([][]int, len(r.writer))
	for at, i := range found {
		value := r.access[i].Operand
		n := len(byValue[value])
		if n > 0 && r.access[found[at-1]].Writes {
			conflict = []int{found[at-1], i}
			if w := r.writer[value]; w >= 0 && !slices.Contains(conflict, w) {
				conflict = append(conflict, w)
			}
			return nil, conflict
		}
		byValue[value] = found[at-n : at+1]
	}
	return byValue, nil
}

// ancestry returns the evidence against an operation that is in no block. Following the writers of
// the values that were found leads to a value that nobody wrote, or into a cycle.
func (r *register) ancestry(op int) []int {
	var path []int
	at := map[int]int{}
	for ; op >= 0; op = r.writer[r.access[op].Operand] {
		if start, again := at[op]; again {
			return path[start:]
		}
		at[op], path = len(path), append(path, op)
	}
	return path[len(path)-1:]
}

// measure computes the zone of a block. It returns a conflict if the block contradicts real time.
func (r *register) measure(b *block) (conflict []int) {
	b.earliestReturn, b.latestCall = math.MaxInt64, math.MinInt64
	for at, i := range b.ops {
		op := r.ops[i]
		if op.Return < b.latestCall {
			return r.evidence(b.ops, b.latest, at)
		}
		if op.Return < b.earliestReturn {
			b.earliestReturn, b.earliest = op.Return, at
		}
		if op.Call > b.latestCall {
			b.latestCall, b.latest = op.Call, at
		}
	}
	return nil
}

// evidence returns the operations at two positions of a block, with the writes that tie them together.
func (r *register) evidence(block []int, a, b int) (ops []int) {
	from := min(a, b)
	for from > 0 && !r.access[block[from]].Writes {
		from--
	}
	for at := from; at <= max(a, b); at++ {
		if at == a || at == b || r.access[block[at]].Writes {
			ops = append(ops, block[at])
		}
	}
	return ops
}
