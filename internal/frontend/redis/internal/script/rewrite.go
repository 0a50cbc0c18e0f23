package script

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/yuin/gopher-lua/ast"
)

// Limits of a syntax tree.
const (
	maxNesting   = 500 // of blocks and expressions; the compiler is recursive
	maxFunctions = 1000
)

// Names of the guards. They are no identifiers, so a script cannot shadow them.
const (
	guardCharge = "(charge)"
	guardConcat = "(concat)"
	guardTarget = "(target)"
	guardIndex  = "(index)"
	guardSpread = "(spread)"
	guardValues = "(values)"
	guardNumber = "(number)"
)

// rewrite makes a script call a guard wherever it can keep memory:
//
//	a .. b .. c    (concat)(a, b, c)
//	t[k] = v       (target)(t)[k] = v
//	{[k] = v}      {[(index)(k)] = v}
//	{f()}          {(spread)(f())}
//
// The size of other table constructors, of closures and of tail calls is known beforehand. A block that has
// some begins with (charge)(bytes).
//
// It also avoids constructs that gopher-lua treats differently from Lua 5.1.
func rewrite(chunk []ast.Stmt) ([]ast.Stmt, error) {
	r := &rewriter{names: make(map[string]struct{})}
	chunk = r.block(chunk, 0)
	return chunk, r.err
}

type rewriter struct {
	cost      int                 // bytes that one run of the current block allocates
	names     map[string]struct{} // that the current function uses; its upvalues are among them
	depth     int
	functions int
	err       error
}

// enter begins a level of nesting, and reports whether it is allowed. The caller must call leave.
func (r *rewriter) enter() bool {
	if r.depth++; r.depth > maxNesting {
		r.err = fmt.Errorf("the script has more than %d levels of nesting", maxNesting)
	}
	return r.err == nil
}

func (r *rewriter) leave() { r.depth-- }

// block rewrites statements, and charges for them and for cost more bytes.
func (r *rewriter) block(stmts []ast.Stmt, cost int) []ast.Stmt {
	defer r.leave()
	if !r.enter() || len(stmts) == 0 && cost == 0 {
		return stmts
	}
	outer := r.cost
	r.cost = cost
	for _, s := range stmts {
		r.statement(s)
	}
	if r.cost > 0 {
		bytes := &ast.NumberExpr{Value: strconv.Itoa(r.cost)}
		if len(stmts) > 0 {
			bytes.SetLine(stmts[0].Line())
		}
		stmts = slices.Insert(stmts, 0, ast.Stmt(&ast.FuncCallStmt{Expr: guarded(guardCharge, bytes)}))
	}
	r.cost = outer
	return stmts
}

// loop rewrites a loop whose condition is evaluated with each run of its body.
func (r *rewriter) loop(condition *ast.Expr, body *[]ast.Stmt) {
	before := r.cost
	r.expr(condition)
	*body = r.block(*body, r.cost-before)
}

func (r *rewriter) statement(stmt ast.Stmt) {
	switch s := stmt.(type) {
	case *ast.AssignStmt:
		r.assignment(s)
	case *ast.LocalAssignStmt:
		r.exprs(s.Exprs)
	case *ast.FuncCallStmt:
		r.expr(&s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = r.block(s.Stmts, 0)
	case *ast.WhileStmt:
		r.loop(&s.Condition, &s.Stmts)
	case *ast.RepeatStmt:
		r.loop(&s.Condition, &s.Stmts)
	case *ast.IfStmt:
		r.expr(&s.Condition)
		s.Then, s.Else = r.block(s.Then, 0), r.block(s.Else, 0)
	case *ast.NumberForStmt:
		r.bounds(&s.Init, &s.Limit, &s.Step)
		s.Stmts = r.block(s.Stmts, 0)
	case *ast.GenericForStmt:
		r.exprs(s.Exprs)
		s.Stmts = r.block(s.Stmts, 0)
	case *ast.FuncDefStmt:
		r.definition(s)
	case *ast.ReturnStmt:
		if r.exprs(s.Exprs); len(s.Exprs) == 1 && isMultiple(s.Exprs[0]) {
			r.cost += tailCallCost
		}
	case *ast.BreakStmt:
	default: // a jump could repeat statements without the charge of their block
		r.err = errors.New("Lua 5.1 has no goto and no labels")
	}
}

func (r *rewriter) assignment(s *ast.AssignStmt) {
	for i := range s.Lhs {
		r.target(&s.Lhs[i])
	}
	r.exprs(s.Rhs)
	// The compiler writes to a local variable before it has evaluated the whole right side, unless that
	// is one call. So a, b = b, a would not swap.
	if call, ok := s.Rhs[0].(*ast.FuncCallExpr); len(s.Rhs) > 1 || ok && call.AdjustRet {
		s.Rhs = []ast.Expr{guarded(guardValues, s.Rhs...)}
	}
}

// target rewrites the left side of an assignment.
func (r *rewriter) target(e *ast.Expr) {
	r.expr(e)
	if field, ok := (*e).(*ast.AttrGetExpr); ok {
		field.Object = guarded(guardTarget, single(field.Object))
	}
}

func (r *rewriter) definition(s *ast.FuncDefStmt) {
	if s.Name.Func != nil {
		r.target(&s.Name.Func)
	} else {
		r.expr(&s.Name.Receiver)
		s.Name.Receiver = guarded(guardTarget, s.Name.Receiver)
	}
	r.function(s.Func)
}

// bounds makes the bounds of a for loop accept strings, such as those of ARGV.
func (r *rewriter) bounds(bounds ...*ast.Expr) {
	for _, e := range bounds {
		r.expr(e)
		if _, constant := (*e).(*ast.NumberExpr); *e != nil && !constant {
			*e = single(guarded(guardNumber, single(*e)))
		}
	}
}

func (r *rewriter) exprs(list []ast.Expr) {
	for i := range list {
		r.expr(&list[i])
	}
}

func (r *rewriter) both(a, b *ast.Expr) {
	r.expr(a)
	r.expr(b)
}

// expr rewrites an expression, which may be nil.
func (r *rewriter) expr(at *ast.Expr) {
	defer r.leave()
	if !r.enter() {
		return
	}
	switch e := (*at).(type) {
	case nil, *ast.NilExpr, *ast.TrueExpr, *ast.FalseExpr, *ast.StringExpr, *ast.Comma3Expr:
	case *ast.NumberExpr:
		if n, ok := parseNumber(e.Value); ok { // the compiler would read 010 as octal
			e.Value = strconv.FormatFloat(n, 'g', -1, 64)
		}
	case *ast.IdentExpr:
		r.names[e.Value] = struct{}{}
	case *ast.AttrGetExpr:
		r.both(&e.Object, &e.Key)
	case *ast.FuncCallExpr:
		r.both(&e.Func, &e.Receiver)
		r.exprs(e.Args)
	case *ast.LogicalOpExpr:
		r.both(&e.Lhs, &e.Rhs)
	case *ast.RelationalOpExpr:
		r.both(&e.Lhs, &e.Rhs)
	case *ast.ArithmeticOpExpr:
		r.both(&e.Lhs, &e.Rhs)
	case *ast.UnaryMinusOpExpr:
		r.expr(&e.Expr)
	case *ast.UnaryNotOpExpr:
		r.expr(&e.Expr)
	case *ast.UnaryLenOpExpr:
		r.expr(&e.Expr)
	case *ast.StringConcatOpExpr:
		*at = r.concat(e)
	case *ast.TableExpr:
		r.table(e)
	case *ast.FunctionExpr:
		r.function(e)
	default:
		r.err = fmt.Errorf("the expression %T is not supported", e)
	}
}

func (r *rewriter) concat(e *ast.StringConcatOpExpr) ast.Expr {
	var parts []ast.Expr
	rest := ast.Expr(e)
	for ok := true; ok; e, ok = rest.(*ast.StringConcatOpExpr) {
		parts, rest = append(parts, e.Lhs), e.Rhs
	}
	parts = append(parts, single(rest))
	r.exprs(parts)
	return guarded(guardConcat, parts...)
}

func (r *rewriter) table(e *ast.TableExpr) {
	r.cost += tableCost + entryCost*len(e.Fields)
	for i, f := range e.Fields {
		_, named := f.Key.(*ast.StringExpr)
		spread := f.Key == nil && i == len(e.Fields)-1 && isMultiple(f.Value)
		r.both(&f.Key, &f.Value)
		if f.Key != nil && !named {
			f.Key = guarded(guardIndex, single(f.Key))
		}
		if spread {
			f.Value = guarded(guardSpread, f.Value)
		} else {
			f.Value = single(f.Value) // the compiler would also spread the last value if it has a key
		}
	}
}

func (r *rewriter) function(e *ast.FunctionExpr) {
	if r.functions++; r.functions > maxFunctions {
		r.err = fmt.Errorf("the script has more than %d functions", maxFunctions)
	}
	outer := r.names
	r.names = make(map[string]struct{})
	e.Stmts = r.block(e.Stmts, 0)
	r.cost += entryCost * (1 + len(r.names))
	maps.Copy(outer, r.names)
	r.names = outer
}

// guarded returns a call of a guard, on the line of the first argument.
func guarded(guard string, args ...ast.Expr) ast.Expr {
	call := &ast.FuncCallExpr{Func: &ast.IdentExpr{Value: guard}, Args: args}
	for _, e := range []ast.Expr{call, call.Func} {
		e.SetLine(args[0].Line())
		e.SetLastLine(args[0].Line())
	}
	return call
}

// isMultiple reports whether an expression can have several values.
func isMultiple(expr ast.Expr) bool {
	switch e := expr.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// single limits an expression to its first value, as parentheses do.
func single(expr ast.Expr) ast.Expr {
	switch e := expr.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
	return expr
}
