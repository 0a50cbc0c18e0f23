package lua

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// statement is a compiled statement. Unless it returns from its function, it leaves nothing on the stack.
type statement func(*State) flow

// flow says how a statement has ended.
type flow int

const (
	flowNext flow = iota
	flowBreak
	flowReturn   // the results are on the stack
	flowTailCall // the arguments are on the stack, followed by the function
)

// afterLoop returns how a loop ends whose body has ended with f.
func (f flow) afterLoop() flow {
	if f == flowBreak {
		return flowNext
	}
	return f
}

// block compiles statements in a scope of their own.
func (c *compiler) block(stmts []ast.Stmt) statement {
	defer c.dropLocals(len(c.locals))
	return c.sequence(stmts)
}

// sequence compiles statements, and leaves their variables visible.
func (c *compiler) sequence(stmts []ast.Stmt) statement {
	defer c.leave()
	if !c.enter() {
		return nil
	}
	compiled := make([]statement, len(stmts))
	for i, s := range stmts {
		compiled[i] = c.statement(s)
	}
	return func(l *State) flow {
		l.Step()
		for _, s := range compiled {
			if ended := s(l); ended != flowNext {
				return ended
			}
		}
		return flowNext
	}
}

func (c *compiler) statement(stmt ast.Stmt) statement {
	switch s := stmt.(type) {
	case *ast.LocalAssignStmt:
		return c.declaration(s)
	case *ast.AssignStmt:
		return c.assignment(s.Lhs, s.Rhs, s.Line())
	case *ast.FuncDefStmt:
		return c.definition(s)
	case *ast.FuncCallStmt:
		call := c.expression(s.Expr)
		return func(l *State) flow {
			call(l)
			return flowNext
		}
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		return c.branch(s)
	case *ast.WhileStmt:
		return c.whileLoop(s)
	case *ast.RepeatStmt:
		return c.repeatLoop(s)
	case *ast.NumberForStmt:
		return c.numericFor(s)
	case *ast.GenericForStmt:
		return c.genericFor(s)
	case *ast.ReturnStmt:
		return c.results(s.Exprs)
	case *ast.BreakStmt:
		if c.loops == 0 {
			c.refuse("%s:%d: no loop to break", SourceName, s.Line())
		}
		return func(*State) flow { return flowBreak }
	}
	c.refuse("Lua 5.1 has no goto and no labels")
	return nil
}

// declaration compiles a statement that begins with "local".
func (c *compiler) declaration(s *ast.LocalAssignStmt) statement {
	// The trees of "local function f" and "local f = function" differ only in that the first has a last line.
	if s.LastLine() != 0 {
		slot := c.addLocals(s.Names...)
		function := c.expression(s.Exprs[0])
		return func(l *State) flow {
			l.declare(slot, nil)
			f := function(l)
			*l.local(slot) = f
			return flowNext
		}
	}
	values := c.list(s.Exprs)
	first, n := c.addLocals(s.Names...), len(s.Names)
	return func(l *State) flow {
		top := len(l.stack)
		values(l)
		l.popLocals(top, first, n)
		return flowNext
	}
}

// popLocals pops the values from top on, and declares n variables with them, beginning at the slot first.
func (l *State) popLocals(top, first, n int) {
	l.setTop(top + n)
	copy(l.stack[l.base+first:], l.stack[top:])
	l.setTop(top)
}

// definition compiles "function name() end" as an assignment.
func (c *compiler) definition(s *ast.FuncDefStmt) statement {
	name := s.Name.Func
	if name == nil {
		name = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
		s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
	}
	return c.assignment([]ast.Expr{name}, []ast.Expr{s.Func}, s.Line())
}

// setter assigns to a variable or a field. For a field, the table and the key are on the stack before the index
// end. It returns where the operands of the remaining fields end.
type setter func(l *State, end int, v Value) (rest int)

// assignment evaluates the tables and keys of the left side, then the right side, and assigns from right to left.
func (c *compiler) assignment(left, right []ast.Expr, line int) statement {
	var operands []expression
	setters := make([]setter, len(left))
	assigned := make(map[string]bool)
	for i, target := range slices.Backward(left) {
		switch e := target.(type) {
		case *ast.IdentExpr:
			setters[i] = c.variableSetter(e.Value)
			assigned[e.Value] = true
		case *ast.AttrGetExpr:
			object, key := c.operand(e.Object), c.operand(e.Key)
			operands = append(operands, key.value, object.value)
			setters[i] = fieldSetter(object, key, assigned)
		}
	}
	if len(operands) == 0 && len(left) == 1 && len(right) == 1 {
		return simpleAssignment(setters[0], c.expression(right[0]), line)
	}
	values := c.list(right)
	return func(l *State) flow {
		top := len(l.stack)
		for _, e := range slices.Backward(operands) {
			l.Push(e(l))
		}
		first := len(l.stack)
		values(l)
		l.setTop(first + len(setters))
		l.line = line
		end := first
		for i, set := range slices.Backward(setters) {
			end = set(l, end, l.stack[first+i])
		}
		l.setTop(top)
		return flowNext
	}
}

// simpleAssignment assigns one value to one variable, without the stack.
func simpleAssignment(set setter, value expression, line int) statement {
	return func(l *State) flow {
		v := value(l)
		l.line = line
		set(l, 0, v)
		return flowNext
	}
}

func (c *compiler) variableSetter(name string) setter {
	target := c.resolve(name)
	return func(l *State, end int, v Value) int {
		switch target.kind {
		case local:
			*l.local(target.index) = v
		case upvalue:
			l.upvalues[target.index].value = v
		case global:
			l.setIndex(l.Globals, name, v, nil)
		}
		return end
	}
}

// fieldSetter returns the setter of object[key]. It reads operands that are local variables again, except
// those that the statement has already assigned.
func fieldSetter(object, key operand, assigned map[string]bool) setter {
	lateObject := object.isLocal() && !assigned[object.from.name]
	lateKey := key.isLocal() && !assigned[key.from.name]
	return func(l *State, end int, v Value) int {
		t, k := l.stack[end-2], l.stack[end-1]
		if lateObject {
			t = object.value(l)
		}
		if lateKey {
			k = key.value(l)
		}
		l.setIndex(t, k, v, object.from)
		return end - 2
	}
}

func (c *compiler) branch(s *ast.IfStmt) statement {
	condition, then, otherwise := c.expression(s.Condition), c.block(s.Then), c.block(s.Else)
	return func(l *State) flow {
		if isTrue(condition(l)) {
			return then(l)
		}
		return otherwise(l)
	}
}

// loopBody compiles statements that may break, and leaves their variables visible.
func (c *compiler) loopBody(stmts []ast.Stmt) statement {
	c.loops++
	defer func() { c.loops-- }()
	return c.sequence(stmts)
}

func (c *compiler) whileLoop(s *ast.WhileStmt) statement {
	defer c.dropLocals(len(c.locals))
	condition := c.expression(s.Condition)
	body := c.loopBody(s.Stmts)
	return func(l *State) flow {
		for isTrue(condition(l)) {
			if ended := body(l); ended != flowNext {
				return ended.afterLoop()
			}
		}
		return flowNext
	}
}

func (c *compiler) repeatLoop(s *ast.RepeatStmt) statement {
	defer c.dropLocals(len(c.locals))
	body := c.loopBody(s.Stmts)
	condition := c.expression(s.Condition)
	return func(l *State) flow {
		for {
			if ended := body(l); ended != flowNext || isTrue(condition(l)) {
				return ended.afterLoop()
			}
		}
	}
}

func (c *compiler) numericFor(s *ast.NumberForStmt) statement {
	defer c.dropLocals(len(c.locals))
	from, to, by := c.expression(s.Init), c.expression(s.Limit), constant(1.0)
	if s.Step != nil {
		by = c.expression(s.Step)
	}
	slot, line := c.addLocals(s.Name), s.Line()
	body := c.loopBody(s.Stmts)
	return func(l *State) flow {
		top := len(l.stack)
		l.Push(from(l))
		l.Push(to(l))
		l.Push(by(l))
		l.line = line
		first := l.loopBound(l.stack[top], "initial value")
		limit := l.loopBound(l.stack[top+1], "limit")
		step := l.loopBound(l.stack[top+2], "step")
		l.setTop(top)
		// Lua subtracts the step before the first round adds it, which can round the first value.
		for i := first - step + step; step > 0 && i <= limit || step <= 0 && i >= limit; i += step {
			l.declare(slot, i)
			if ended := body(l); ended != flowNext {
				return ended.afterLoop()
			}
		}
		return flowNext
	}
}

func (l *State) loopBound(v Value, name string) float64 {
	n, ok := toNumber(v)
	if !ok {
		l.fail("'for' %s must be a number", name)
	}
	return n
}

func (c *compiler) genericFor(s *ast.GenericForStmt) statement {
	defer c.dropLocals(len(c.locals))
	values := c.list(s.Exprs)
	first, n, line := c.addLocals(s.Names...), len(s.Names), s.Line()
	body := c.loopBody(s.Stmts)
	from := &origin{"local", "(for generator)"}
	return func(l *State) flow {
		top := len(l.stack)
		values(l)
		l.setTop(top + 3)
		iterator, state, control := l.stack[top], l.stack[top+1], l.stack[top+2]
		l.setTop(top)
		l.pin(iterator)
		l.pin(state)
		ended := flowNext
		for ended == flowNext {
			l.line = line
			l.Push(state, control)
			l.call(l.callable(iterator, top, nil), top, from)
			l.popLocals(top, first, n)
			control = *l.local(first)
			if control == nil {
				break
			}
			l.pin(control)
			ended = body(l)
			l.unpin(1)
		}
		l.unpin(2)
		return ended.afterLoop()
	}
}

// results compiles a return statement.
func (c *compiler) results(exprs []ast.Expr) statement {
	if len(exprs) == 1 {
		if call, ok := exprs[0].(*ast.FuncCallExpr); ok && !call.AdjustRet {
			return c.call(call).tailCall
		}
	}
	values := c.list(exprs)
	return func(l *State) flow {
		values(l)
		return flowReturn
	}
}
