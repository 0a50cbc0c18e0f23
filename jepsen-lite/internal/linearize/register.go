package linearize

import (
	"slices"
	"time"
)

// Test is the condition that an operation puts on the value of a register.
type Test uint8

const (
	Any      Test = iota // a write
	Equal                // a read, or a compare-and-set that succeeds
	NotEqual             // a compare-and-set that fails and does not tell what it found
)

// Access describes an operation on a register with values of type V. The operation is possible if
// the value passes the Test against Operand. If Writes is set, it then stores Value.
type Access[V comparable] struct {
	Test    Test
	Writes  bool
	Operand V
	Value   V
}

// Values of register.writer that are not operations.
const (
	noWriter      = -1
	initialWriter = -2 // the value is the initial one, and no operation writes it
	manyWriters   = -3
)

// register is a history of a register, prepared for checking. Its values are numbered, and the
// initial one is 0.
type register struct {
	ops    []Op
	access []Access[int32]
	source []int // index of each operation in the caller's history
	writer []int // by value
}

func newRegister[S comparable](h *History[S]) *register {
	numbers := map[S]int32{h.Init: 0}
	number := func(value S) int32 {
		n, known := numbers[value]
		if !known {
			n = int32(len(numbers))
			numbers[value] = n
		}
		return n
	}
	n := len(h.Ops)
	r := &register{ops: make([]Op, 0, n), access: make([]Access[int32], 0, n), source: make([]int, 0, n)}
	for i, a := range h.Register {
		op, numbered := h.Ops[i], Access[int32]{Test: a.Test, Writes: a.Writes}
		if op.Open && !a.Writes {
			continue
		}
		if a.Test != Any {
			numbered.Operand = number(a.Operand)
		}
		if a.Writes {
			numbered.Value = number(a.Value)
		}
		op.ReadOnly = !a.Writes
		r.ops, r.access, r.source = append(r.ops, op), append(r.access, numbered), append(r.source, i)
	}
	r.writer = make([]int, len(numbers))
	r.dropUnobserved()
	r.findWriters()
	r.closeObserved()
	r.classify()
	return r
}

// dropUnobserved removes the open writes whose value no answer depends on, directly or through an
// open compare-and-set. An order stays valid without them. That is not so if there is a NotEqual
// test, which any write can explain.
func (r *register) dropUnobserved() {
	var pending []int32
	operands := map[int32][]int32{} // of the open compare-and-sets, by the value that they write
	for i, a := range r.access {
		switch {
		case a.Test == NotEqual:
			return
		case a.Test == Equal && r.ops[i].Open:
			operands[a.Value] = append(operands[a.Value], a.Operand)
		case a.Test == Equal:
			pending = append(pending, a.Operand)
		}
	}
	observed := make([]bool, len(r.writer))
	for len(pending) > 0 {
		value := pending[len(pending)-1]
		pending = pending[:len(pending)-1]
		if !observed[value] {
			observed[value] = true
			pending = append(pending, operands[value]...)
		}
	}
	n := 0
	for i, a := range r.access {
		if !r.ops[i].Open || observed[a.Value] {
			r.ops[n], r.access[n], r.source[n] = r.ops[i], a, r.source[i]
			n++
		}
	}
	r.ops, r.access, r.source = r.ops[:n], r.access[:n], r.source[:n]
}

func (r *register) findWriters() {
	for value := range r.writer {
		r.writer[value] = noWriter
	}
	r.writer[0] = initialWriter
	for i, a := range r.access {
		switch {
		case !a.Writes:
		case r.writer[a.Value] == noWriter:
			r.writer[a.Value] = i
		default:
			r.writer[a.Value] = manyWriters
		}
	}
}

// closeObserved makes an open write required if it is the only writer of a value that a required
// operation found. It took effect before that operation returned.
func (r *register) closeObserved() {
	for i := range r.ops {
		for reader := i; !r.ops[reader].Open && r.access[reader].Test == Equal; {
			w := r.writer[r.access[reader].Operand]
			if w < 0 || !r.ops[w].Open {
				break
			}
			r.ops[w].Open, r.ops[w].Return = false, max(r.ops[w].Call, r.ops[reader].Return)
			reader = w
		}
	}
}

// classify gives open operations with the same effect the same class. Values that no operation
// tests for cannot be told apart.
func (r *register) classify() {
	tested := make([]bool, len(r.writer))
	for _, a := range r.access {
		tested[a.Operand] = tested[a.Operand] || a.Test != Any
	}
	untested := int32(slices.Index(tested, false))
	classes := map[Access[int32]]int32{}
	for i := range r.access {
		a := &r.access[i]
		if a.Writes && !tested[a.Value] {
			a.Value = untested
		}
		if r.ops[i].Open {
			if classes[*a] == 0 {
				classes[*a] = int32(len(classes) + 1)
				if a.Test == Equal {
					classes[*a] *= -1 // tried first, which saves the writes that fit anywhere
				}
			}
			r.ops[i].Class = classes[*a]
		}
	}
}

// check decides the history, and returns a result in terms of the caller's operations.
func (r *register) check(deadline time.Time) Result {
	order, conflict := r.zones()
	res := Result{Verdict: Linearizable, Order: order, Stuck: -1}
	switch {
	case conflict != nil:
		res = r.explain(time.Time{})
		res.Conflict, res.Searched = conflict, false
	case !r.unambiguous():
		readers := r.readers()
		res = r.search(readers, deadline)
		if res.Verdict == NotLinearizable && slices.Max(readers) > 0 {
			res = r.explain(deadline)
		}
	}
	for _, ops := range [][]int{res.Order, res.Conflict} {
		for at, i := range ops {
			ops[at] = r.source[i]
		}
	}
	return res
}

// explain looks for the longest order of a history that is known not to be linearizable.
func (r *register) explain(deadline time.Time) Result {
	res := r.search(make([]int32, len(r.writer)), deadline)
	if res.Verdict == Undecided {
		res.Verdict, res.Searched = NotLinearizable, true
	}
	return res
}

// readers returns, for each value that is written only once, the number of required operations that
// found it.
func (r *register) readers() []int32 {
	readers := make([]int32, len(r.writer))
	for i, a := range r.access {
		if !r.ops[i].Open && r.identifiesWrite(a) {
			readers[a.Operand]++
		}
	}
	return readers
}
