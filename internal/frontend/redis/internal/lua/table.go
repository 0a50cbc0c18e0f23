package lua

import (
	"iter"
	"math"
	"math/bits"
	"reflect"
	"slices"
)

const (
	// arrayBits is the logarithm of the largest index that an array can have.
	arrayBits = 26
	// maxHashed is how many bytes at the end of a string are hashed.
	maxHashed = 1 << 10
)

// Table is a table of Lua. The zero value is empty.
//
// It has the layout of Lua 5.1: an array that is more than half full when it is sized, and a hash table whose
// collisions are chained through its free nodes. A Go map would not do, because the layout decides the order
// of pairs and cjson.encode, and the length of a table with holes.
type Table struct {
	Meta *Table

	array    []Value
	nodes    []node // none, or a power of two
	free     int    // the nodes from this index on have keys
	mark     uint32 // of the last census that has found it
	readOnly bool
}

// node is an entry of the hash table. A removed entry keeps its key, so that a traversal can go on from it.
type node struct {
	key, value Value
	next       int // distance to the next node of the chain, or 0
}

// NewTable returns a table with room for elements and for other fields.
func (l *State) NewTable(elements, fields int) *Table {
	l.Charge(objectCost)
	t := new(Table)
	t.resize(l, elements, fields)
	return t
}

// RawSet assigns to t[key] without metamethods.
func (l *State) RawSet(t *Table, key, v Value) { *l.writableEntry(t, key) = v }

// writableEntry is Table.entry for programs. It raises an error if t is read-only or the key is not valid.
func (l *State) writableEntry(t *Table, key Value) *Value {
	l.Step()
	l.checkWritable(t)
	if key == nil {
		l.fail("table index is nil")
	}
	if n, ok := key.(float64); ok && math.IsNaN(n) {
		l.fail("table index is NaN")
	}
	return t.entry(l, key)
}

func (l *State) checkWritable(t *Table) {
	if t.readOnly {
		l.fail("Attempt to modify a readonly table")
	}
}

// Define sets a field without a charge, also in a read-only table.
func (t *Table) Define(name, v Value) { *t.entry(unlimited{}, name) = v }

// unlimited is a Host without limits.
type unlimited struct{}

func (unlimited) Charge(int) {}
func (unlimited) Step()      {}

// Get returns t[key] without metamethods.
func (t *Table) Get(key Value) Value {
	if i := t.find(key); i >= 0 {
		return *t.valueAt(i)
	}
	return nil
}

// Element returns t[i] without metamethods.
func (t *Table) Element(i int) Value {
	if i >= 1 && i <= len(t.array) {
		return t.array[i-1]
	}
	return t.Get(float64(i))
}

// All returns the keys and values in the order of pairs.
func (t *Table) All() iter.Seq2[Value, Value] { return t.from(0) }

// from returns the entries from a position on. Positions count the array first, and then the nodes.
func (t *Table) from(position int) iter.Seq2[Value, Value] {
	return func(yield func(key, value Value) bool) {
		for i := position; i < len(t.array)+len(t.nodes); i++ {
			if v := *t.valueAt(i); v != nil && !yield(t.keyAt(i), v) {
				return
			}
		}
	}
}

func (t *Table) keyAt(position int) Value {
	if position < len(t.array) {
		return float64(position + 1)
	}
	return t.nodes[position-len(t.array)].key
}

func (t *Table) valueAt(position int) *Value {
	if position < len(t.array) {
		return &t.array[position]
	}
	return &t.nodes[position-len(t.array)].value
}

// arrayIndex returns the key if an array can have it, and otherwise 0.
func arrayIndex(key Value) int {
	if n, ok := key.(float64); ok && n >= 1 && n <= 1<<arrayBits && n == float64(int(n)) {
		return int(n)
	}
	return 0
}

// find returns the position of a key, or -1.
func (t *Table) find(key Value) int {
	if i := arrayIndex(key); i > 0 && i <= len(t.array) {
		return i - 1
	}
	if key == nil || len(t.nodes) == 0 {
		return -1
	}
	i := t.bucket(key)
	for ; t.nodes[i].key != key; i += t.nodes[i].next {
		if t.nodes[i].next == 0 {
			return -1
		}
	}
	return len(t.array) + i
}

// bucket returns the node at which the search for a key begins. The hashes are those of Redis 7.
func (t *Table) bucket(key Value) int {
	mask := uint32(len(t.nodes) - 1)
	switch k := key.(type) {
	case string:
		hash := uint32(len(k))
		for i := len(k) - 1; i >= max(0, len(k)-maxHashed); i-- {
			hash ^= hash<<5 + hash>>2 + uint32(k[i])
		}
		return int(hash & mask)
	case float64:
		if k != 0 {
			b := math.Float64bits(k)
			return int((uint32(b) + uint32(b>>32)) % (mask | 1))
		}
	case bool:
		if k {
			return int(1 & mask)
		}
	case *Table, *Function:
		return int(uint32(reflect.ValueOf(k).Pointer()) % (mask | 1))
	}
	return 0
}

// entry returns the address of the value of a key, and adds the key if necessary. The address is valid until
// another key is added.
func (t *Table) entry(host Host, key Value) *Value {
	if i := t.find(key); i >= 0 {
		return t.valueAt(i)
	}
	if n := t.claimNode(key); n != nil {
		n.key = key
		return &n.value
	}
	t.rehash(host, key)
	return t.entry(host, key)
}

// claimNode returns an empty node in the chain of a new key, or nil if the hash table is full.
func (t *Table) claimNode(key Value) *node {
	if len(t.nodes) == 0 {
		return nil
	}
	at := t.bucket(key)
	head := &t.nodes[at]
	if head.value == nil {
		return head
	}
	for t.free > 0 && t.nodes[t.free-1].key != nil {
		t.free--
	}
	if t.free == 0 {
		return nil
	}
	t.free--
	spare := &t.nodes[t.free]
	if head.next != 0 {
		spare.next = at + head.next - t.free
	}
	previous := t.bucket(head.key)
	if previous == at {
		head.next = t.free - at
		return spare
	}
	// The entry in the bucket belongs to another chain, so it moves to the spare node.
	for previous+t.nodes[previous].next != at {
		previous += t.nodes[previous].next
	}
	t.nodes[previous].next = t.free - previous
	spare.key, spare.value = head.key, head.value
	*head = node{}
	return head
}

// rehash resizes the table for its entries and a new key. The size of the array is the largest power of two
// that is more than half used.
func (t *Table) rehash(host Host, newKey Value) {
	var indexes [arrayBits + 1]int // by the logarithm of the smallest array that has them
	total := 0
	count := func(key Value) {
		total++
		if i := arrayIndex(key); i > 0 {
			indexes[bits.Len(uint(i-1))]++
		}
	}
	count(newKey)
	for key := range t.All() {
		host.Step()
		count(key)
	}
	size, inArray, sum := 0, 0, 0
	for log, n := range indexes {
		sum += n
		if 2*sum > 1<<log {
			size, inArray = 1<<log, sum
		}
	}
	t.resize(host, size, total-inArray)
}

// resize gives the table room for elements and other fields. It charges only for growth.
func (t *Table) resize(host Host, elements, fields int) {
	if fields > 0 {
		fields = 1 << bits.Len(uint(fields-1))
	}
	if growth := roomCost(elements, fields) - roomCost(len(t.array), len(t.nodes)); growth > 0 {
		host.Charge(growth)
	}
	array, nodes := t.array, t.nodes
	if elements != len(array) {
		t.array = make([]Value, elements)
		copy(t.array, array)
	}
	t.nodes, t.free = make([]node, fields), fields
	insert := func(key, v Value) {
		if v != nil {
			host.Step()
			*t.entry(host, key) = v
		}
	}
	for i := elements; i < len(array); i++ {
		insert(float64(i+1), array[i])
	}
	for _, n := range slices.Backward(nodes) {
		insert(n.key, n.value)
	}
}

// setElements stores values in the array after the first offset elements, and extends it if necessary.
func (t *Table) setElements(host Host, offset int, values []Value) {
	if end := offset + len(values); end > len(t.array) {
		t.resize(host, end, len(t.nodes))
	}
	copy(t.array[offset:], values)
}

// length is the operator #. It bisects between an element that is present and one that is absent.
func (t *Table) length() int {
	present, absent := 0, len(t.array)
	if absent == 0 || t.array[absent-1] != nil {
		present, absent = absent, absent+1
		for t.Element(absent) != nil {
			if absent >= math.MaxInt32/2 {
				return t.Prefix()
			}
			present, absent = absent, 2*absent
		}
	}
	for absent-present > 1 {
		if middle := present + (absent-present)/2; t.Element(middle) == nil {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

// Prefix returns the number of elements before the first nil.
func (t *Table) Prefix() int {
	n := 0
	for t.Element(n+1) != nil {
		n++
	}
	return n
}
