package lua

import "reflect"

// Go's collector frees the garbage of a program, but does not tell how much of it there is. So the host adds up
// all charges, and calls InUse when the sum is too high. InUse must find every value that the interpreter holds:
//
//   - Go code that keeps a value while it runs Lua code has it on the stack, or pins it.
//   - Go code keeps no slice of the stack while the stack may grow.
//   - A string never shares the memory of a longer one.

// Bytes that are charged to the host.
const (
	// valueCost covers a variable or an element, with a number or a short string in it.
	valueCost = 64
	// nodeCost covers a node of a table with its key and value.
	nodeCost = 2*valueCost + 16
	// objectCost covers an empty table, or a function without upvalues.
	objectCost = 128
	// levelCost covers the Go stack for one level of the syntax tree.
	levelCost = 512
	// callLevels is the Go stack of a call itself, in levels.
	callLevels = 4
)

// sharedLength is the length from which InUse counts a string once, and not for each variable that has it.
const sharedLength = 256

// Charge charges the host. The charges of a Go function count as in use until it returns.
func (l *State) Charge(bytes int) {
	l.Host.Charge(bytes)
	if !l.interpreted {
		l.charged += bytes
	}
}

// pin makes InUse count a value until unpin is called, or an error unwinds the caller.
func (l *State) pin(v Value) { l.pinned = appendMoving(l.pinned, v) }

// unpin ends the last n calls of pin.
func (l *State) unpin(n int) { l.pinned = l.pinned[:len(l.pinned)-n] }

// appendMoving is append, but clears an array that the slice outgrows. The first one is a part of the storage,
// and would keep garbage alive.
func appendMoving[T any](s []T, v T) []T {
	grown := append(s, v)
	if len(s) == cap(s) {
		clear(s)
	}
	return grown
}

// InUse returns how many bytes the program can still reach. The host may call it in Charge. Its time is
// proportional to the number of values.
func (l *State) InUse() int {
	clear(l.stack[len(l.stack):cap(l.stack)])
	clear(l.pinned[len(l.pinned):cap(l.pinned)])
	clear(l.callers[len(l.callers):cap(l.callers)])
	l.counts++
	c := census{host: l.Host, mark: l.counts, strings: make(map[uintptr]bool)}
	c.bytes = valueCost*cap(l.stack) + levelCost*l.chargedLevels
	c.addTable(l.Globals)
	c.addAll(l.stack)
	c.addAll(l.pinned)
	c.addFrame(l.frame)
	for _, f := range l.callers {
		c.addFrame(f)
	}
	for len(c.queue) > 0 {
		last := c.queue[len(c.queue)-1]
		c.queue = c.queue[:len(c.queue)-1]
		switch v := last.(type) {
		case *Table:
			c.addTable(v)
		case *Function:
			c.bytes += v.cost
			c.addCells(v.upvalues)
		}
	}
	return c.bytes
}

// census adds up the sizes of values, and of all that they refer to.
type census struct {
	host    Host
	mark    uint32           // of the tables and functions that it has found
	strings map[uintptr]bool // the addresses of the long strings that it has found
	queue   []Value          // tables and functions that it has found and not yet counted
	bytes   int
}

// add counts a string, or queues a table or a function. It skips the libraries, which all states share.
func (c *census) add(v Value) {
	switch v := v.(type) {
	case string:
		c.addString(v)
	case *cell:
		c.add(v.value)
	case *Table:
		if v != nil && !v.readOnly && v.mark != c.mark {
			v.mark, c.queue = c.mark, append(c.queue, v)
		}
	case *Function:
		if v.cost > 0 && v.mark != c.mark {
			v.mark, c.queue = c.mark, append(c.queue, v)
		}
	}
}

func (c *census) addString(s string) {
	if len(s) >= sharedLength {
		address := reflect.ValueOf(s).Pointer()
		if c.strings[address] {
			return
		}
		c.strings[address] = true
	}
	c.bytes += len(s)
}

func (c *census) addAll(values []Value) {
	for _, v := range values {
		c.add(v)
	}
}

func (c *census) addCells(cells []*cell) {
	for _, cell := range cells {
		c.add(cell.value)
	}
}

func (c *census) addFrame(f frame) {
	c.bytes += f.charged
	c.addCells(f.upvalues)
}

// addTable also counts the keys of removed entries, which the table keeps until it is resized.
func (c *census) addTable(t *Table) {
	c.host.Step()
	c.bytes += objectCost + roomCost(len(t.array), len(t.nodes))
	c.add(t.Meta)
	c.addAll(t.array)
	for _, n := range t.nodes {
		c.add(n.key)
		c.add(n.value)
	}
}

// roomCost returns the cost of a table's room for elements and other fields.
func roomCost(elements, fields int) int { return valueCost*elements + nodeCost*fields }
