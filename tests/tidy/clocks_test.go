package tidy

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// nodeParts are the folders with the code of a node.
var nodeParts = []string{
	"store/", "membership/", "internal/server/", "internal/engine/", "internal/feed/", "internal/link/", "internal/protocol/",
	"internal/admission/", "internal/backup/", "internal/budget/", "internal/decimal/", "internal/revision/", "internal/scan/", "internal/shard/", "internal/sys/deadline/",
	"internal/frontend/gateway/", "internal/frontend/httpapi/", "internal/frontend/redis/",
}

// noDates are the files that turn the time into a number which is no date.
var noDates = []string{
	"store/cp/internal/raftnet/mux.go",                           // aligns timers
	"store/cp/internal/raftnet/spare.go",                         // aligns timers
	"store/cp/internal/raftnet/alone.go",                         // a planted bug measures a duration
	"internal/frontend/redis/internal/script/stopwatch_other.go", // measures a duration
}

// dateTakers are the packages whose functions use a time as a date.
var dateTakers = []string{
	module + "internal/revision", module + "internal/security/auth", module + "internal/server/node/internal/datadir",
}

// A node may use time.Now for durations and deadlines. Faults cannot change it.
func TestNodesTakeDatesFromTheirClock(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || slices.Contains(noDates, s.path) || !slices.ContainsFunc(nodeParts, func(dir string) bool { return strings.HasPrefix(s.path, dir) }) {
			continue
		}
		for _, f := range functions([]source{s}) {
			for _, at := range s.datesOfTimeNow(f) {
				t.Errorf("%s: time.Now is used as a date; use the Clock of the configuration", at)
			}
		}
	}
}

// datesOfTimeNow returns the calls in f that use the result of time.Now, or a variable that holds it, as a date.
func (s source) datesOfTimeNow(f *ast.FuncDecl) (found []string) {
	variables := map[string]bool{}
	isNow := func(x ast.Expr) bool {
		if call, ok := x.(*ast.CallExpr); ok {
			pkg, name, _ := s.uses(call.Fun)
			return pkg == "time" && name == "Now"
		}
		id, ok := x.(*ast.Ident)
		return ok && variables[id.Name]
	}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for i, value := range n.Rhs {
				if id, ok := n.Lhs[i].(*ast.Ident); ok && isNow(value) {
					variables[id.Name] = true
				}
			}
		case *ast.CallExpr:
			method, ok := n.Fun.(*ast.SelectorExpr)
			converts := ok && isNow(method.X) && (strings.HasPrefix(method.Sel.Name, "Unix") || method.Sel.Name == "Format" || method.Sel.Name == "UTC")
			if pkg, _, _ := s.uses(n.Fun); converts || slices.Contains(dateTakers, pkg) && slices.ContainsFunc(n.Args, isNow) {
				found = append(found, s.at(n))
			}
		}
		return true
	})
	return found
}
