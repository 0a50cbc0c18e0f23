package tidy

import (
	"go/ast"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestContextsComeFromTheCaller(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || program(s.path) || s.path == "internal/engine/engine.go" {
			continue // an engine works until it is closed, after all that uses it has ended
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if pkg, name, ok := s.uses(n); ok && pkg == "context" && (name == "Background" || name == "TODO") {
				t.Errorf("%s: context.%s below main; take a ctx", s.at(n), name)
			}
			return true
		})
	}
}

// program reports whether path is the main file of a program.
func program(file string) bool {
	programs := []string{"cmd/", "examples/", "internal/teaching/sitecluster/", "jepsen-lite/dst/"}
	return path.Base(file) == "main.go" && slices.ContainsFunc(programs, func(dir string) bool { return strings.HasPrefix(file, dir) })
}

func TestNothingHappensOnImport(t *testing.T) {
	for _, s := range sources(t) {
		if s.path == "internal/protocol/connect.go" {
			continue // gRPC's registry of balancers has no lock, and may only be changed in init
		}
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
				t.Errorf("%s: func init", s.at(f))
			}
		}
	}
}

func TestPackagesDoNotPrint(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || strings.HasPrefix(s.path, "cmd/") || strings.HasPrefix(s.path, "examples/") {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if pkg, name, ok := s.uses(n); ok && prints(pkg, name) {
				t.Errorf("%s: %s.%s; return an error or call an event", s.at(n), pkg, name)
			}
			return true
		})
	}
}

func prints(pkg, name string) bool {
	printing := strings.HasPrefix(name, "Print")
	return pkg == "fmt" && printing || pkg == "log" && (printing || strings.HasPrefix(name, "Fatal") || strings.HasPrefix(name, "Panic"))
}

// Only linktest calls synctest.Test, because its Bubble does more than the library.
func TestBubblesAreOpenedInOnePlace(t *testing.T) {
	for _, s := range sources(t) {
		if s.dir() == "internal/link/linktest" || s.path == "client/clienttest/clienttest_test.go" || s.dir() == "internal/teaching/sitecluster" {
			continue // clienttest_test.go tests that applications may call synctest.Test, and internal/teaching/sitecluster is no test
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if pkg, name, ok := s.uses(n); ok && pkg == "testing/synctest" && name == "Test" {
				t.Errorf("%s: synctest.Test; use linktest.Bubble", s.at(n))
			}
			return true
		})
	}
}

func TestTestsSleepOnlyInABubble(t *testing.T) {
	byPackage := map[string][]source{}
	for _, s := range sources(t) {
		if strings.HasSuffix(s.path, "_test.go") {
			byPackage[s.dir()] = append(byPackage[s.dir()], s)
		}
	}
	for _, files := range byPackage {
		for _, at := range sleepsOutsideBubbles(files) {
			t.Errorf("%s: time.Sleep outside a bubble; wait for the event, or use linktest.Bubble", at)
		}
	}
}

// sleepsOutsideBubbles returns the time.Sleep calls of one package's tests that may run outside a
// bubble. A call is inside if it is in a function that is passed to a bubble, or in one that is
// used only from there.
func sleepsOutsideBubbles(files []source) []string {
	openers := openersOf(files)
	inside := map[string]bool{} // functions, by name
	for {
		grown := false
		for name, outside := range references(files, openers, inside) {
			if !outside && !inside[name] {
				inside[name], grown = true, true
			}
		}
		if !grown {
			break
		}
	}
	var found []string
	walk(files, openers, inside, func(s source, n ast.Node, bubble bool) {
		if pkg, name, ok := s.uses(n); ok && pkg == "time" && name == "Sleep" && !bubble {
			found = append(found, s.at(n))
		}
	})
	return found
}

// references reports, for each function that is used, whether it is used outside of bubbles.
func references(files []source, openers []string, inside map[string]bool) map[string]bool {
	declared := map[string]bool{}
	for _, f := range functions(files) {
		declared[f.Name.Name] = true
	}
	outside := map[string]bool{}
	walk(files, openers, inside, func(_ source, n ast.Node, bubble bool) {
		if id, ok := n.(*ast.Ident); ok && declared[id.Name] {
			outside[id.Name] = outside[id.Name] || !bubble
		}
	})
	return outside
}

// openersOf returns the functions of the package that pass one of their parameters to a bubble,
// directly or through another such function.
func openersOf(files []source) []string {
	var openers []string
	for {
		known := len(openers)
		for _, s := range files {
			for _, f := range functions([]source{s}) {
				if !slices.Contains(openers, f.Name.Name) && s.handsOn(f, openers) {
					openers = append(openers, f.Name.Name)
				}
			}
		}
		if len(openers) == known {
			return openers
		}
	}
}

// handsOn reports whether f passes one of its parameters to a bubble or an opener.
func (s source) handsOn(f *ast.FuncDecl, openers []string) bool {
	found := false
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		found = found || ok && s.opens(call, openers) && slices.ContainsFunc(call.Args, func(arg ast.Expr) bool {
			return passesParameter(f, arg)
		})
		return !found
	})
	return found
}

// passesParameter reports whether arg is, or calls, a function parameter of f.
func passesParameter(f *ast.FuncDecl, arg ast.Expr) bool {
	found := false
	for _, field := range f.Type.Params.List {
		if _, ok := field.Type.(*ast.FuncType); !ok {
			continue
		}
		for _, name := range field.Names {
			ast.Inspect(arg, func(n ast.Node) bool {
				id, ok := n.(*ast.Ident)
				found = found || ok && id.Name == name.Name
				return true
			})
		}
	}
	return found
}

// opens reports whether call runs its function argument in a bubble.
func (s source) opens(call *ast.CallExpr, openers []string) bool {
	if len(call.Args) < 2 {
		return false
	}
	if id, ok := call.Fun.(*ast.Ident); ok {
		return slices.Contains(openers, id.Name)
	}
	pkg, name, ok := s.uses(call.Fun)
	bubbles := []string{module + "internal/link/linktest", module + "client/clienttest"}
	return ok && (pkg == "testing/synctest" && name == "Test" || slices.Contains(bubbles, pkg) && name == "Bubble")
}

func functions(files []source) []*ast.FuncDecl {
	var list []*ast.FuncDecl
	for _, s := range files {
		for _, decl := range s.file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Body != nil {
				list = append(list, f)
			}
		}
	}
	return list
}

// walk calls visit for each node in all functions, and reports whether that node certainly runs in
// a bubble.
func walk(files []source, openers []string, inside map[string]bool, visit func(s source, n ast.Node, bubble bool)) {
	for _, s := range files {
		for _, decl := range s.file.Decls {
			var v walker
			v = func(n ast.Node, bubble bool) {
				ast.Inspect(n, func(n ast.Node) bool {
					if n == nil {
						return false
					}
					visit(s, n, bubble)
					call, ok := n.(*ast.CallExpr)
					if !ok || !s.opens(call, openers) {
						return true
					}
					v(call.Fun, bubble)
					for _, arg := range call.Args {
						v(arg, true)
					}
					return false
				})
			}
			if f, ok := decl.(*ast.FuncDecl); !ok {
				v(decl, false)
			} else if f.Body != nil {
				v(f.Body, inside[f.Name.Name])
			}
		}
	}
}

type walker func(n ast.Node, bubble bool)
