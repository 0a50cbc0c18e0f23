package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/advice"
)

// unknown stands for a part of a hint that only the running program knows.
const unknown = "…"

var (
	// adviceSources are the directories whose hints kvctl, doctor and the HTTP API can give.
	adviceSources = []string{
		"cmd/kvctl", "client", "store", "internal/backup", "internal/clusterversion", "internal/engine", "internal/frontend/gateway",
		"internal/frontend/httpapi", "internal/link", "internal/ops", "internal/protocol", "internal/security", "internal/server", "internal/hint",
	}
	// notAdvice are the fields whose texts are help, the reason of an error, or a hint for another audience.
	notAdvice = []string{"Use", "Short", "Long", "Example", "short", "example", "Msg", "Go", "Redis"}

	namesCommand = regexp.MustCompile(`(^|[\s(])kvctl [a-z]`)
	namesRequest = regexp.MustCompile(`\b(GET|PUT|POST)\b|Kv-[A-Z]`)
	formatVerb   = regexp.MustCompile(`%(\[\d\])?[\d.]*[a-z]`)
)

// adviceTexts has the text of each function of package advice that returns a fixed command.
var adviceTexts = map[string]string{
	"AddNode":        advice.AddNode().String(),
	"Upgrade":        advice.Upgrade().String(),
	"Remove":         advice.Remove(unknown).String(),
	"RemoveDead":     advice.RemoveDead(unknown).String(),
	"RecoverCluster": advice.RecoverCluster().String(),
	"RecoverGroups":  advice.RecoverGroups(unknown).String(),
	"RaiseQuota":     strings.Replace(advice.RaiseQuota(unknown, 0).String(), "2MiB", unknown, 1),
	"Restart":        advice.Restart(unknown).String(),
}

// sourceHint is a hint in the source code that names a command of kvctl or a request of the HTTP API.
type sourceHint struct {
	text     string // with unknown for its variable parts
	position token.Position
	// bare is set if the text is printed with package fmt, which does not add the selected cluster.
	bare bool
}

// matches reports whether a printed text contains the hint.
func (h sourceHint) matches(printed string) bool {
	return regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(h.text), unknown, ".*")).MatchString(printed)
}

func sourceHints(t *testing.T) (hints []sourceHint) {
	files := token.NewFileSet()
	for _, dir := range adviceSources {
		err := filepath.WalkDir(filepath.Join("../..", dir), func(path string, entry fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case entry.Name() == "tutorial" || entry.Name() == "checks": // their commands start clusters of their own
				return fs.SkipDir
			case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(path, ".pb.go"):
				return nil
			}
			file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
			if err == nil {
				hints = append(hints, hintsIn(files, file)...)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return hints
}

func hintsIn(files *token.FileSet, file *ast.File) (hints []sourceHint) {
	ast.PreorderStack(file, nil, func(n ast.Node, parents []ast.Node) bool {
		e, isExpr := n.(ast.Expr)
		if isExpr && !mayBeAdvice(e) {
			return false
		}
		text, isText := textOf(e)
		if !isText {
			return true
		}
		if call, ok := parents[len(parents)-1].(*ast.CallExpr); ok && calledName(call) == "Invalid" && call.Args[0] == e {
			return false // the reason of the error
		}
		isExample := strings.HasPrefix(text, "  ")
		text = formatVerb.ReplaceAllString(strings.Join(strings.Fields(text), " "), unknown)
		isRequest := namesRequest.MatchString(text) && slices.ContainsFunc(parents, holdsHTTPHint)
		if (namesCommand.MatchString(text) || isRequest) && !isExample {
			bare := strings.HasPrefix(calledName(e), "Fprint") || strings.HasPrefix(calledName(parents[len(parents)-1]), "Fprint")
			hints = append(hints, sourceHint{text, files.Position(n.Pos()), bare})
		}
		return false
	})
	return hints
}

// mayBeAdvice reports false for help texts, and for the wording of a hint that another one replaces in kvctl.
func mayBeAdvice(e ast.Expr) bool {
	if field, ok := e.(*ast.KeyValueExpr); ok {
		return !slices.Contains(notAdvice, identifier(field.Key))
	}
	if texts, ok := e.(*ast.CompositeLit); ok && slices.ContainsFunc(texts.Elts, isField("Kvctl")) {
		texts.Elts = slices.DeleteFunc(texts.Elts, isField("Wire"))
	}
	declaresFlag := strings.HasSuffix(calledName(e), "Var")
	return !declaresFlag
}

// holdsHTTPHint reports whether the texts in n are hints that the HTTP API may give.
func holdsHTTPHint(n ast.Node) bool {
	if variable, ok := n.(*ast.ValueSpec); ok {
		return variable.Names[0].Name == "hints"
	}
	e, _ := n.(ast.Expr)
	return isField("Try")(e) || isField("HTTP")(e)
}

func isField(name string) func(ast.Expr) bool {
	return func(e ast.Expr) bool {
		field, ok := e.(*ast.KeyValueExpr)
		return ok && identifier(field.Key) == name
	}
}

// textOf returns the text that an expression builds from literals, formats and steps.
func textOf(e ast.Expr) (text string, ok bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(e.Value); err == nil {
			return text, true
		}
	case *ast.BinaryExpr:
		left, isLeftText := textOf(e.X)
		right, isRightText := textOf(e.Y)
		if e.Op == token.ADD && (isLeftText || isRightText) {
			return left + right, true
		}
	case *ast.CallExpr:
		return textOfCall(e)
	}
	return unknown, false
}

func textOfCall(call *ast.CallExpr) (text string, ok bool) {
	function, isSelector := call.Fun.(*ast.SelectorExpr)
	if !isSelector || (len(call.Args) == 0 && function.Sel.Name == "Progress") {
		return unknown, false
	}
	name, ofAdvice := function.Sel.Name, identifier(function.X) == "advice"
	switch {
	case name == "Sprintf" || name == "Progress" || name == "Advise" || (ofAdvice && name == "Format"):
		return formatted(call.Args), true
	case name == "Fprintf":
		return formatted(call.Args[1:]), true
	case name == "As": // it replaces the text of its receiver
		return partOf(call.Args[0]), true
	case name == "IfGone" || name == "Advice":
		return textOf(function.X)
	case name == "Before":
		return partOf(function.X) + ", then " + partOf(call.Args[0]), true
	case ofAdvice && name == "Kvctl":
		return advice.Kvctl(wordsOf(call.Args)...).String(), true
	case ofAdvice && adviceTexts[name] != "":
		return adviceTexts[name], true
	}
	return unknown, false
}

func partOf(e ast.Expr) string {
	text, _ := textOf(e)
	return text
}

// wordsOf returns the arguments of advice.Kvctl, which may be given as append([]string{…}, more...).
func wordsOf(args []ast.Expr) (words []string) {
	for _, arg := range args {
		if list, ok := arg.(*ast.CompositeLit); ok {
			words = append(words, wordsOf(list.Elts)...)
		} else if calledName(arg) == "append" {
			words = append(words, wordsOf(arg.(*ast.CallExpr).Args)...)
		} else {
			words = append(words, partOf(arg))
		}
	}
	return words
}

// formatted returns the text of a format and its arguments.
func formatted(args []ast.Expr) string {
	rest := args[1:]
	return formatVerb.ReplaceAllStringFunc(partOf(args[0]), func(verb string) string {
		if len(rest) == 0 || strings.Contains(verb, "[") {
			return unknown
		}
		arg := rest[0]
		rest = rest[1:]
		return partOf(arg)
	})
}

// calledName returns the name of the function that n calls, or "" if n is no call.
func calledName(n ast.Node) string {
	if call, ok := n.(*ast.CallExpr); ok {
		return identifier(call.Fun)
	}
	return ""
}

func identifier(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}
