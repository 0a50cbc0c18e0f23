// Package lua interprets Lua 5.1, and reports the memory and the steps of a program to its host.
//
// It uses only the parser of gopher-lua, whose compiler gives wrong results for ordinary programs. Compile
// turns each node of the syntax tree into a Go closure, and a State runs these.
//
// The Reference Manual leaves some results open, such as the order of evaluation, the order of pairs and
// the length of a table with holes. Scripts depend on them, so they are those of the interpreter in Redis.
//
// The libraries have nothing that loads code or reaches files, the network or the process.
package lua

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
)

// SourceName is the name of a program in error messages.
const SourceName = "user_script"

// Limits of a State.
const (
	maxCalls   = 1000     // nested calls
	maxStack   = 64 << 10 // values
	maxResults = 10 << 10 // of unpack and string.byte; Redis allows 8000
)

// Host limits a program. Its methods end the program by panicking, which pcall does not catch.
type Host interface {
	// Charge is called before the program allocates bytes that it can keep.
	Charge(bytes int)
	// Step is called in every loop, and for every operation whose time depends on its operands.
	Step()
}

// Error is a value that a program has raised.
type Error struct {
	Value Value
	Line  int // in the innermost Lua function, or 0
}

// State is one run of a program. It is not safe for concurrent use.
type State struct {
	Host
	// Globals has the libraries at first. The host may add to it before it calls the program.
	Globals *Table

	frame           // of the running function
	callers []frame // outermost first
	stack   []Value // arguments, local variables and results
	pinned  []Value // other values that Go code holds

	stringMeta    *Table
	chargedLevels int
	counts        uint32 // calls of InUse
	raised        *Error // set while an error unwinds the Go stack
	overflowed    bool
	random        uint64 // the state of math.random
}

// frame is a call in progress.
type frame struct {
	base      int // index in the stack of the first local variable, or the first argument of a Go function
	args      int // number of the arguments of a Go function, or of the varargs, which end at base
	upvalues  []*cell
	line      int     // 0 in a Go function
	calledAs  *origin // may be nil
	tailCalls int     // number of frames that this one has replaced
	levels    int     // Go stack of this call and its callers

	interpreted bool // it is a Lua function
	charged     int  // bytes, by a Go function
}

// storage is the memory with which a State begins. It is reused, because allocating it would take about half
// the time of a short program.
type storage struct {
	state   State
	globals Table
	nodes   [32]node
	stack   [32]Value
	pinned  [8]Value
	callers [4]frame
}

var storages = sync.Pool{New: func() any { return new(storage) }}

// WithState calls f with a new state, whose globals are a copy of a table that NewGlobals has returned.
// The state and its values must not be used after f returns.
func WithState(host Host, globals *Table, f func(*State)) {
	s := storages.Get().(*storage)
	s.globals = *globals
	s.globals.nodes = append(s.nodes[:0], globals.nodes...)
	s.globals.Define("_G", &s.globals)
	s.state = State{
		Host: host, Globals: &s.globals, stack: s.stack[:0], pinned: s.pinned[:0], callers: s.callers[:0],
		stringMeta: stringMetatable(), random: rand.Uint64(),
	}
	f(&s.state)
	*s = storage{}
	storages.Put(s)
}

// Run runs a program, and returns its first result or the error that it has raised.
func (l *State) Run(p *Program) (result Value, raised *Error) {
	l.charged = 0 // what the host has created is now in Globals
	raised = l.protect(func() { result = l.callValue(&Function{proto: p.main}) })
	l.pin(result)
	return result, raised
}

// Push adds values to the stack, and returns their number.
func (l *State) Push(values ...Value) int {
	if len(l.stack)+len(values) > cap(l.stack) {
		values = slices.Clone(values) // they may be a part of the stack
		l.reserve(len(values))
	}
	l.stack = append(l.stack, values...)
	return len(values)
}

// reserve makes room for n more values on the stack. If it moves the stack, it clears the old one.
func (l *State) reserve(n int) {
	if len(l.stack)+n <= cap(l.stack) {
		return
	}
	if len(l.stack)+n > maxStack {
		l.overflow()
	}
	size := min(2*(len(l.stack)+n), maxStack)
	l.Host.Charge(valueCost * (size - cap(l.stack)))
	old := l.stack
	l.stack = append(make([]Value, 0, size), old...)
	clear(old[:cap(old)])
}

// setTop drops values or adds nils, so that the stack has the given length.
func (l *State) setTop(top int) {
	if length := len(l.stack); top > length {
		l.reserve(top - length)
		clear(l.stack[length:top])
	}
	l.stack = l.stack[:top]
}

// popFirst drops the values from base on, and returns the first of them or nil.
func (l *State) popFirst(base int) (first Value) {
	if base < len(l.stack) {
		first = l.stack[base]
	}
	l.stack = l.stack[:base]
	return first
}

// keepLast drops the values from base on, except the last n.
func (l *State) keepLast(base, n int) {
	l.stack = append(l.stack[:base], l.stack[len(l.stack)-n:]...)
}

// callValue calls f, and returns its first result.
func (l *State) callValue(f Value, args ...Value) Value {
	base := len(l.stack)
	l.Push(args...)
	l.call(f, base, nil)
	return l.popFirst(base)
}

// call calls v with the values from base on, and replaces them by the results.
func (l *State) call(v Value, base int, from *origin) {
	f := l.callable(v, base, from)
	if len(l.callers) == maxCalls {
		l.overflow()
	}
	l.callers = appendMoving(l.callers, l.frame)
	l.frame = frame{base: base, args: len(l.stack) - base, calledAs: from, upvalues: f.upvalues, interpreted: f.native == nil}
	if f.native != nil {
		l.beginCall(0)
		l.keepLast(base, f.native(l))
	} else {
		l.interpret(f, base)
	}
	last := len(l.callers) - 1
	l.frame, l.callers = l.callers[last], l.callers[:last]
}

// callable returns the function that a call of v runs. For __call it inserts v before the arguments at base.
func (l *State) callable(v Value, base int, from *origin) *Function {
	if f, ok := v.(*Function); ok {
		return f
	}
	f, ok := l.metamethod(v, "__call").(*Function)
	if !ok {
		l.failOperand("call", v, from)
	}
	l.reserve(1)
	l.stack = slices.Insert(l.stack, base, v)
	return f
}

// beginCall counts a step, and charges for the Go stack of a function with the given levels of nesting.
func (l *State) beginCall(levels int) {
	l.Step()
	l.levels = l.callers[len(l.callers)-1].levels + callLevels + levels
	if l.levels > l.chargedLevels {
		l.Host.Charge(levelCost * (l.levels - l.chargedLevels))
		l.chargedLevels = l.levels
	}
}

// interpret runs a Lua function and its tail calls in the current frame.
func (l *State) interpret(f *Function, base int) {
	for {
		l.upvalues = f.upvalues
		l.beginCall(f.proto.levels)
		l.bindArguments(f.proto, base)
		top := len(l.stack)
		ended := f.proto.body(l)
		l.keepLast(base, len(l.stack)-top)
		if ended != flowTailCall {
			return
		}
		f = l.popFirst(len(l.stack) - 1).(*Function)
		l.tailCalls++
	}
}

// bindArguments turns the values from base on into the varargs and the local variables of a function.
func (l *State) bindArguments(p *prototype, base int) {
	l.base, l.args = base, 0
	if extra := len(l.stack) - base - p.params; p.variadic && extra > 0 {
		l.base, l.args = len(l.stack), extra
		l.Push(l.stack[base : base+p.params]...)
	}
	l.setTop(l.base + p.slots)
	if p.namesArg && !p.usesVarargs {
		t := l.NewTable(l.args, 1)
		copy(t.array, l.varargs())
		l.RawSet(t, "n", float64(l.args))
		l.declare(p.params, t)
	}
}

func (l *State) varargs() []Value { return l.stack[l.base-l.args : l.base] }

// overflow raises an error that the program cannot catch. Redis has a larger stack, so a program that went on
// could have another result than there.
func (l *State) overflow() {
	l.overflowed = true
	l.fail("stack overflow")
}

// protect calls f, and returns the error that it raises. Other panics pass through, and only the outermost
// call returns a stack overflow.
func (l *State) protect(f func()) (raised *Error) {
	current, depth, top, pins := l.frame, len(l.callers), len(l.stack), len(l.pinned)
	defer func() {
		if l.raised != nil && (depth == 0 || !l.overflowed) {
			_ = recover() // its value is l.raised
			raised, l.raised = l.raised, nil
			l.frame, l.callers, l.stack, l.pinned = current, l.callers[:depth], l.stack[:top], l.pinned[:pins]
		}
	}()
	f()
	return nil
}

// Raise raises a value as an error. It does not return.
func (l *State) Raise(v Value) {
	line := l.line
	for i := len(l.callers) - 1; line == 0 && i >= 0; i-- {
		line = l.callers[i].line
	}
	l.raised = &Error{Value: v, Line: line}
	panic(l.raised)
}

// RaiseError raises a message in a Go function, with the position of its caller. It does not return.
func (l *State) RaiseError(format string, args ...any) { l.raiseAt(1, fmt.Sprintf(format, args...)) }

// fail raises a message with the position of the running function.
func (l *State) fail(format string, args ...any) { l.raiseAt(0, fmt.Sprintf(format, args...)) }

// raiseAt raises a message with the position of the function that is level calls above the running one.
func (l *State) raiseAt(level int, message string) {
	l.Charge(len(message))
	f := l.frame
	for i := len(l.callers) - 1; level > 0 && i >= 0; i-- {
		level -= 1 + f.tailCalls
		f = l.callers[i]
	}
	if level == 0 && f.line > 0 {
		message = fmt.Sprintf("%s:%d: %s", SourceName, f.line, message)
	}
	l.Raise(strings.Clone(message)) // it may be a part of a longer string
}
