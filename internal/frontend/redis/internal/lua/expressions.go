package lua

import (
	"math/bits"

	"github.com/yuin/gopher-lua/ast"
)

// expression is a compiled expression with one value.
type expression func(*State) Value

// list is a compiled list of expressions. It pushes their values.
type list func(*State)

// origin names the variable or the field from which a value was read, for error messages.
type origin struct{ kind, name string }

// operand is an expression with its origin, which may be nil.
type operand struct {
	value expression
	from  *origin
}

// isLocal reports whether the operand is a local variable. Lua reads such an operand only when it applies
// the operator. So n + f() sees what f assigns to n.
func (o operand) isLocal() bool { return o.from != nil && o.from.kind == "local" }

// binary is the operands of a binary operator.
type binary struct {
	left, right operand
	line        int
}

// evaluate returns the values of the operands, and moves to the line of the operator.
func (b *binary) evaluate(l *State) (x, y Value) {
	if b.left.isLocal() {
		y, x = b.right.value(l), b.left.value(l)
	} else {
		x = b.left.value(l)
		l.pin(x)
		y = b.right.value(l)
		l.unpin(1)
	}
	l.line = b.line
	return x, y
}

func (c *compiler) binary(left, right ast.Expr) *binary {
	return &binary{c.operand(left), c.operand(right), max(left.Line(), right.Line())}
}

func (c *compiler) operand(expr ast.Expr) operand {
	o := operand{value: c.expression(expr)}
	if c.err != nil {
		return o
	}
	switch e := expr.(type) {
	case *ast.IdentExpr:
		o.from = &origin{c.resolve(e.Value).kind.String(), e.Value}
	case *ast.AttrGetExpr:
		o.from = &origin{"field", "?"}
		if key, ok := e.Key.(*ast.StringExpr); ok {
			o.from.name = key.Value
		}
	}
	return o
}

func constant(v Value) expression { return func(*State) Value { return v } }

func (c *compiler) expression(expr ast.Expr) expression {
	defer c.leave()
	if !c.enter() {
		return nil
	}
	switch e := expr.(type) {
	case *ast.NilExpr:
		return constant(nil)
	case *ast.TrueExpr:
		return constant(true)
	case *ast.FalseExpr:
		return constant(false)
	case *ast.StringExpr:
		return constant(e.Value)
	case *ast.NumberExpr:
		n, ok := ParseNumber(e.Value)
		if !ok {
			c.refuse("%s:%d: malformed number near '%.40s'", SourceName, e.Line(), e.Value)
		}
		return constant(n)
	case *ast.IdentExpr:
		return c.variable(e)
	case *ast.AttrGetExpr:
		return c.field(e)
	case *ast.Comma3Expr:
		return firstOf(c.varargs(e))
	case *ast.FuncCallExpr:
		return firstOf(c.call(e).pushResults)
	case *ast.LogicalOpExpr:
		return c.logical(e)
	case *ast.RelationalOpExpr:
		return c.comparison(e)
	case *ast.ArithmeticOpExpr:
		return c.arithmetic(e)
	case *ast.StringConcatOpExpr:
		return c.concatenation(e)
	case *ast.UnaryMinusOpExpr:
		return c.unary(e.Expr, (*State).negate)
	case *ast.UnaryLenOpExpr:
		return c.unary(e.Expr, (*State).length)
	case *ast.UnaryNotOpExpr:
		value := c.expression(e.Expr)
		return func(l *State) Value { return !isTrue(value(l)) }
	case *ast.TableExpr:
		return c.constructor(e.Fields)
	case *ast.FunctionExpr:
		return c.function(e)
	}
	c.refuse("the expression %T is not supported", expr)
	return nil
}

func (c *compiler) variable(e *ast.IdentExpr) expression {
	v := c.resolve(e.Value)
	switch v.kind {
	case local:
		return func(l *State) Value { return *l.local(v.index) }
	case upvalue:
		return func(l *State) Value { return l.upvalues[v.index].value }
	}
	name, line := Value(e.Value), e.Line()
	return func(l *State) Value {
		l.line = line
		return l.index(l.Globals, name, nil)
	}
}

func (c *compiler) field(e *ast.AttrGetExpr) expression {
	operands := c.binary(e.Object, e.Key)
	return func(l *State) Value {
		object, key := operands.evaluate(l)
		return l.index(object, key, operands.left.from)
	}
}

func (c *compiler) logical(e *ast.LogicalOpExpr) expression {
	left, right, isOr := c.expression(e.Lhs), c.expression(e.Rhs), e.Operator == "or"
	return func(l *State) Value {
		if v := left(l); isTrue(v) == isOr {
			return v
		}
		return right(l)
	}
}

func (c *compiler) comparison(e *ast.RelationalOpExpr) expression {
	operands, compare := c.binary(e.Lhs, e.Rhs), comparisons[e.Operator]
	return func(l *State) Value {
		x, y := operands.evaluate(l)
		return compare(l, x, y)
	}
}

func (c *compiler) arithmetic(e *ast.ArithmeticOpExpr) expression {
	operands, op := c.binary(e.Lhs, e.Rhs), arithmeticOperators[e.Operator]
	return func(l *State) Value {
		x, y := operands.evaluate(l)
		return l.arithmetic(op, x, y, operands.left.from, operands.right.from)
	}
}

func (c *compiler) unary(e ast.Expr, apply func(*State, Value, *origin) Value) expression {
	o, line := c.operand(e), e.Line()
	return func(l *State) Value {
		v := o.value(l)
		l.line = line
		return apply(l, v, o.from)
	}
}

// concatenation compiles a chain of ".." as one operation, which allocates only the final string.
func (c *compiler) concatenation(e *ast.StringConcatOpExpr) expression {
	var parts []operand
	var rest ast.Expr
	for ok := true; ok; e, ok = rest.(*ast.StringConcatOpExpr) {
		parts, rest = append(parts, c.operand(e.Lhs)), e.Rhs
	}
	parts = append(parts, c.operand(rest))
	line := rest.Line()
	return func(l *State) Value {
		top := len(l.stack)
		for _, part := range parts {
			l.Push(part.value(l))
		}
		l.line = line
		return l.concat(top, parts)
	}
}

// list compiles expressions of which the last one may have any number of values.
func (c *compiler) list(exprs []ast.Expr) list {
	var singles []expression
	var last list
	for i, e := range exprs {
		if i == len(exprs)-1 {
			last = c.multiple(e)
		}
		if last == nil {
			singles = append(singles, c.expression(e))
		}
	}
	return func(l *State) {
		for _, e := range singles {
			l.Push(e(l))
		}
		if last != nil {
			last(l)
		}
	}
}

// multiple compiles a call or "..." without parentheses. It returns nil for other expressions.
func (c *compiler) multiple(expr ast.Expr) list {
	defer c.leave()
	if !c.enter() {
		return nil
	}
	if e, ok := expr.(*ast.FuncCallExpr); ok && !e.AdjustRet {
		return c.call(e).pushResults
	}
	if e, ok := expr.(*ast.Comma3Expr); ok && !e.AdjustRet {
		return c.varargs(e)
	}
	return nil
}

func firstOf(values list) expression {
	return func(l *State) Value {
		top := len(l.stack)
		values(l)
		return l.popFirst(top)
	}
}

func (c *compiler) varargs(e *ast.Comma3Expr) list {
	if !c.proto.variadic {
		c.refuse("%s:%d: cannot use '...' outside a vararg function", SourceName, e.Line())
	}
	c.proto.usesVarargs = true
	return func(l *State) {
		l.Step()
		l.Push(l.varargs()...)
	}
}

// callSite is a compiled call.
type callSite struct {
	function operand // for a method, it also pushes the receiver
	args     list
	line     int
}

func (c *compiler) call(e *ast.FuncCallExpr) *callSite {
	if e.Func != nil {
		return &callSite{c.operand(e.Func), c.list(e.Args), e.Line()}
	}
	receiver, name, line := c.operand(e.Receiver), Value(e.Method), e.Line()
	method := func(l *State) Value {
		self := receiver.value(l)
		l.Push(self)
		l.line = line
		return l.index(self, name, receiver.from)
	}
	return &callSite{operand{method, &origin{"method", e.Method}}, c.list(e.Args), line}
}

// prepare pushes the arguments, and returns the function and the index of the first argument.
func (s *callSite) prepare(l *State) (f *Function, base int) {
	base = len(l.stack)
	v := s.function.value(l)
	l.pin(v)
	s.args(l)
	l.unpin(1)
	l.line = s.line
	return l.callable(v, base, s.function.from), base
}

func (s *callSite) pushResults(l *State) {
	f, base := s.prepare(l)
	l.call(f, base, s.function.from)
}

// tailCall is the statement "return f()". A Go function does not replace its caller, whose line it may report.
func (s *callSite) tailCall(l *State) flow {
	f, base := s.prepare(l)
	if f.native != nil {
		l.call(f, base, s.function.from)
		return flowReturn
	}
	l.Push(f)
	return flowTailCall
}

// elementBatch is how many elements a constructor stores at a time. It decides which of an element and a
// field with the same index is stored last.
const elementBatch = 50

// constructor compiles a table constructor.
func (c *compiler) constructor(fields []*ast.Field) expression {
	type field struct {
		keyed    *binary // nil for elements
		elements list
	}
	compiled := make([]field, len(fields))
	elements, keyed := 0, 0
	for i, f := range fields {
		if f.Key != nil {
			compiled[i].keyed = c.binary(f.Key, f.Value)
			keyed++
			continue
		}
		if i == len(fields)-1 {
			compiled[i].elements = c.multiple(f.Value)
		}
		if compiled[i].elements == nil {
			value := c.expression(f.Value)
			compiled[i].elements = func(l *State) { l.Push(value(l)) }
			elements++
		}
	}
	return func(l *State) Value {
		t, top, stored := l.NewTable(roundSize(elements), roundSize(keyed)), len(l.stack), 0
		l.pin(t)
		for i, f := range compiled {
			if f.keyed != nil {
				key, value := f.keyed.evaluate(l)
				l.RawSet(t, key, value)
			} else {
				f.elements(l)
			}
			if batch := l.stack[top:]; len(batch) == elementBatch || i == len(compiled)-1 {
				t.setElements(l, stored, batch)
				stored += len(batch)
				l.setTop(top)
			}
		}
		l.unpin(1)
		return t
	}
}

// roundSize rounds up to four significant bits, as Lua does with the sizes of a constructor.
func roundSize(n int) int {
	unit := 1 << max(0, bits.Len(uint(n))-4)
	return (n + unit - 1) / unit * unit
}
