package lua

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// Limits of a program.
const (
	maxNesting   = 500 // of blocks and expressions
	maxFunctions = 1000
	maxLocals    = 200 // in scope in one function
	maxUpvalues  = 255 // of one function
)

// Program is a compiled program. It is immutable, and several states may run it at the same time.
type Program struct {
	Functions int // number of functions in the source
	main      *prototype
}

// prototype is a compiled function.
type prototype struct {
	body     statement
	params   int
	slots    int        // for local variables, including the parameters
	levels   int        // of nesting in the body
	captures []variable // the upvalues, as the enclosing function sees them

	// A variadic function has the local variable arg of Lua 5.0. It is nil if the function uses "...".
	variadic, usesVarargs, namesArg bool
}

// variable says where the value of a name is kept.
type variable struct {
	kind  variableKind
	index int // of the slot or the upvalue
}

type variableKind int

const (
	global variableKind = iota
	local
	upvalue
)

func (k variableKind) String() string { return [...]string{"global", "local", "upvalue"}[k] }

// cell holds a local variable that a closure has captured. It takes the place of the value in the slot.
type cell struct{ value Value }

// declare begins a new variable in a slot. Closures keep the previous one.
func (l *State) declare(slot int, v Value) { l.stack[l.base+slot] = v }

// local returns the address of a local variable. It is valid until the stack grows.
func (l *State) local(slot int) *Value {
	at := &l.stack[l.base+slot]
	if c, ok := (*at).(*cell); ok {
		return &c.value
	}
	return at
}

// capture returns the cell of a variable, and creates it if necessary.
func (l *State) capture(v variable) *cell {
	if v.kind == upvalue {
		return l.upvalues[v.index]
	}
	at := &l.stack[l.base+v.index]
	c, ok := (*at).(*cell)
	if !ok {
		c = &cell{*at}
		*at = c
	}
	return c
}

// Compile compiles a program. It returns an error if the source is not valid or exceeds a limit.
func Compile(source []byte) (*Program, error) {
	chunk, err := parse.Parse(bytes.NewReader(blankComments(source)), SourceName)
	if err != nil {
		return nil, err
	}
	c := &compiler{scope: &scope{proto: &prototype{variadic: true, usesVarargs: true}}}
	c.proto.body = c.block(chunk)
	if c.err != nil {
		return nil, c.err
	}
	return &Program{Functions: c.functions, main: c.proto}, nil
}

// compiler compiles one program. After an error its results must not be run.
type compiler struct {
	*scope
	depth     int
	functions int
	err       error
}

// scope is a function that is being compiled.
type scope struct {
	outer      *scope
	outerDepth int // the nesting at which the function is defined
	proto      *prototype
	locals     []string // the visible names, by slot
	loops      int      // around the current statement
}

// refuse records the first error.
func (c *compiler) refuse(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
}

// enter begins a level of nesting, and reports whether to compile it. The caller must call leave.
func (c *compiler) enter() bool {
	c.depth++
	if c.depth > maxNesting {
		c.refuse("the script has more than %d levels of nesting", maxNesting)
	}
	if len(c.proto.captures) > maxUpvalues {
		c.refuse("a function has more than %d upvalues", maxUpvalues)
	}
	c.proto.levels = max(c.proto.levels, c.depth-c.outerDepth)
	return c.err == nil
}

func (c *compiler) leave() { c.depth-- }

// addLocals makes names visible, and returns the slot of the first one.
func (c *compiler) addLocals(names ...string) int {
	c.locals = append(c.locals, names...)
	if len(c.locals) > maxLocals {
		c.refuse("a function has more than %d local variables", maxLocals)
	}
	c.proto.slots = max(c.proto.slots, len(c.locals))
	return len(c.locals) - len(names)
}

// dropLocals ends the scope of the variables from the slot on.
func (c *compiler) dropLocals(slot int) { c.locals = c.locals[:slot] }

// resolve finds the variable of a name. A variable of an enclosing function becomes an upvalue.
func (s *scope) resolve(name string) variable {
	for slot, declared := range slices.Backward(s.locals) {
		if declared == name {
			s.proto.namesArg = s.proto.namesArg || s.proto.variadic && slot == s.proto.params
			return variable{local, slot}
		}
	}
	if s.outer == nil {
		return variable{kind: global}
	}
	v := s.outer.resolve(name)
	if v.kind == global {
		return v
	}
	if !slices.Contains(s.proto.captures, v) {
		s.proto.captures = append(s.proto.captures, v)
	}
	return variable{upvalue, slices.Index(s.proto.captures, v)}
}

// function compiles an expression that creates a closure.
func (c *compiler) function(e *ast.FunctionExpr) expression {
	c.functions++
	if c.functions > maxFunctions {
		c.refuse("the script has more than %d functions", maxFunctions)
	}
	p := &prototype{params: len(e.ParList.Names), variadic: e.ParList.HasVargs}
	c.scope = &scope{outer: c.scope, outerDepth: c.depth, proto: p}
	c.addLocals(e.ParList.Names...)
	if p.variadic {
		c.addLocals("arg")
	}
	p.body = c.block(e.Stmts)
	c.scope = c.outer
	return func(l *State) Value {
		cost := objectCost + valueCost*len(p.captures)
		l.Charge(cost)
		f := &Function{proto: p, upvalues: make([]*cell, len(p.captures)), cost: cost}
		for i, v := range p.captures {
			f.upvalues[i] = l.capture(v)
		}
		return f
	}
}
