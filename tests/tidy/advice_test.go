package tidy

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// stepWords matches the words of a step that an operator can take. A command with a placeholder or --help is an
// example, and a command that only shows something is no step.
var stepWords = regexp.MustCompile(`\b(bring (\S+ ){0,3}back|make room|free (disk )?space(,| there)|restart the (others|member))|` +
	`kvctl (node (restart|resume)|net heal|cluster (add|remove|recover|upgrade|balance resume)|keyspace (alter|recover))( |,|;|"|$)`)

// example matches a command that is given to show its form.
var example = regexp.MustCompile(`--help|remove (NODE|n2)"`)

// advisers are the folders whose errors and findings an operator reads.
var advisers = []string{
	"store/", "client/", "internal/engine/", "internal/link/", "internal/ops/", "internal/protocol/",
	"internal/server/", "internal/frontend/redis/", "cmd/kvctl/internal/backups/", "cmd/kvctl/internal/doctor/",
	"cmd/kvctl/internal/setup/", "cmd/kvctl/internal/target/", "internal/admission/", "internal/backup/", "internal/budget/", "internal/scan/", "internal/shard/",
}

func TestAdviceIsBuiltFromSteps(t *testing.T) {
	for _, s := range sources(t) {
		if s.test() || !slices.ContainsFunc(advisers, func(dir string) bool { return strings.HasPrefix(s.path, dir) }) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if text, ok := n.(*ast.BasicLit); ok && text.Kind == token.STRING && stepWords.MatchString(text.Value) && !example.MatchString(text.Value) {
				t.Errorf("%s: %s names a step only in words; build it with package advice", s.at(n), text.Value)
			}
			return !s.needsNoStep(n)
		})
	}
}

// needsNoStep reports whether the texts below n are the wording of a step, help, a log, or other output.
func (s source) needsNoStep(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.KeyValueExpr:
		key, ok := n.Key.(*ast.Ident)
		return ok && slices.Contains([]string{"Long", "Example", "Reasons"}, key.Name)
	case *ast.CallExpr:
		method, ok := n.Fun.(*ast.SelectorExpr)
		return ok && (slices.Contains([]string{"As", "Warn", "Advise"}, method.Sel.Name) || strings.HasPrefix(method.Sel.Name, "Fprint"))
	}
	return false
}
