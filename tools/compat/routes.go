package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// brokenRoutes lists the HTTP routes that kvctl and kvnode served in the release and do not serve
// now. It reads the patterns that their source registers with an http.ServeMux, and the route table
// of the HTTP API. A route also counts as served if its pattern no longer names a method.
func brokenRoutes(ctx context.Context, root string, r release) ([]string, error) {
	source, err := r.source(ctx, root)
	if err != nil {
		return nil, err
	}
	before, err := routes(ctx, source)
	if err != nil {
		return nil, err
	}
	if len(before) == 0 {
		return nil, errors.New("no route found")
	}
	now, err := routes(ctx, root)
	if err != nil {
		return nil, err
	}
	var broken []string
	for _, route := range before {
		_, path, _ := strings.Cut(route, " ")
		if !slices.Contains(now, route) && !slices.Contains(now, path) {
			broken = append(broken, route+": HTTP route removed")
		}
	}
	return broken, nil
}

var wildcard = regexp.MustCompile(`\{\w+`)

// routes returns the patterns that the packages of kvctl and kvnode in dir register, without
// the names of wildcards. It returns an error for a pattern that it cannot evaluate.
func routes(ctx context.Context, dir string) ([]string, error) {
	l := &loader{dir: dir, goos: runtime.GOOS, fset: token.NewFileSet()}
	packages, err := l.list(ctx, "./cmd/...")
	if err != nil {
		return nil, err
	}
	packages = slices.DeleteFunc(packages, func(p listed) bool { return p.Module == nil || !p.Module.Main })
	var found []string
	for _, files := range l.parse(packages) {
		found = append(found, tableRoutes(files)...)
		calls := callsIn(files)
		for _, c := range calls {
			if !c.registersRoute() {
				continue
			}
			patterns := c.values(c.Args[0], calls)
			if len(patterns) == 0 {
				return nil, fmt.Errorf("%s: cannot evaluate the pattern of this route", l.fset.Position(c.Pos()))
			}
			found = append(found, patterns...)
		}
	}
	for i, pattern := range found {
		found[i] = wildcard.ReplaceAllString(pattern, "{")
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// tableRoutes returns the patterns of map entries of the form "/path": {http.MethodGet: handler}.
func tableRoutes(files []*ast.File) (patterns []string) {
	for _, file := range files {
		for n := range ast.Preorder(file) {
			entry, ok := n.(*ast.KeyValueExpr)
			if !ok {
				continue
			}
			path, _ := stringLiteral(entry.Key)
			if methods, ok := entry.Value.(*ast.CompositeLit); ok && strings.HasPrefix(path, "/") {
				for _, method := range methodKeys(methods) {
					patterns = append(patterns, method+" "+path)
				}
			}
		}
	}
	return patterns
}

// methodKeys returns the HTTP methods that are keys of a map literal.
func methodKeys(m *ast.CompositeLit) (methods []string) {
	for _, element := range m.Elts {
		if entry, ok := element.(*ast.KeyValueExpr); ok {
			if name, ok := strings.CutPrefix(types.ExprString(entry.Key), "http.Method"); ok {
				methods = append(methods, strings.ToUpper(name))
			}
		}
	}
	return methods
}

func stringLiteral(e ast.Expr) (string, bool) {
	literal, ok := e.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	s, err := strconv.Unquote(literal.Value)
	return s, err == nil
}

// call is a function call with at least one argument, and the function it stands in.
type call struct {
	*ast.CallExpr
	in *ast.FuncDecl
}

// registersRoute reports whether c calls Handle or HandleFunc of a variable with two arguments.
func (c call) registersRoute() bool {
	f, ok := c.Fun.(*ast.SelectorExpr)
	if !ok || len(c.Args) != 2 {
		return false
	}
	_, onVariable := f.X.(*ast.Ident)
	return onVariable && (f.Sel.Name == "Handle" || f.Sel.Name == "HandleFunc")
}

func callsIn(files []*ast.File) (calls []call) {
	for _, file := range files {
		for _, decl := range file.Decls {
			in, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			ast.Inspect(in, func(n ast.Node) bool {
				if c, ok := n.(*ast.CallExpr); ok && len(c.Args) > 0 {
					calls = append(calls, call{c, in})
				}
				return true
			})
		}
	}
	return calls
}

// values returns the strings that e, in an argument of c, can be: e is a literal, a parameter
// of a function that is called with literals, the variable of a loop over literals, or a sum of
// these. Of any other expression it returns none.
func (c call) values(e ast.Expr, calls []call) (values []string) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if s, ok := stringLiteral(e); ok {
			values = append(values, s)
		}
	case *ast.BinaryExpr:
		for _, x := range c.values(e.X, calls) {
			for _, y := range c.values(e.Y, calls) {
				values = append(values, x+y)
			}
		}
	case *ast.Ident:
		for _, element := range c.rangedOver(e.Name) {
			values = append(values, c.values(element, calls)...)
		}
		i := parameter(c.in, e.Name)
		for _, caller := range calls {
			f, ok := caller.Fun.(*ast.Ident)
			if ok && f.Name == c.in.Name.Name && caller.in != c.in && i >= 0 && i < len(caller.Args) {
				values = append(values, caller.values(caller.Args[i], calls)...)
			}
		}
	}
	return values
}

// rangedOver returns the elements of the slice literal from which a loop around c takes the named
// variable, if there is one.
func (c call) rangedOver(name string) []ast.Expr {
	for n := range ast.Preorder(c.in) {
		loop, ok := n.(*ast.RangeStmt)
		if !ok || loop.Value == nil || types.ExprString(loop.Value) != name || c.Pos() < loop.Pos() || c.Pos() > loop.End() {
			continue
		}
		if list, ok := loop.X.(*ast.CompositeLit); ok {
			return list.Elts
		}
	}
	return nil
}

// parameter returns the position of a parameter of f, or -1.
func parameter(f *ast.FuncDecl, name string) int {
	i := 0
	for _, field := range f.Type.Params.List {
		for _, n := range field.Names {
			if n.Name == name {
				return i
			}
			i++
		}
	}
	return -1
}
