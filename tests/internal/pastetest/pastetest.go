// Package pastetest checks that the commands of the manual work when a reader pastes them at a prompt.
package pastetest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// filePatterns are the words of the manual that are meant to match files.
var filePatterns = []string{"certs/*"}

// needRedirection lists the programs that cannot write their output to a file.
var needRedirection = []string{"consul", "etcdctl", "kubectl"}

// Check returns an error if bash or zsh would not run the script as it reads, or if it writes a file with ">",
// which corrupts data in PowerShell 5.
func Check(script string) error {
	for _, shell := range []syntax.LangVariant{syntax.LangBash, syntax.LangZsh} {
		file, err := syntax.NewParser(syntax.Variant(shell), syntax.KeepComments(true)).Parse(strings.NewReader(script), "")
		if err != nil {
			return fmt.Errorf("%s cannot parse %q: %w", shell, script, err)
		}
		for node := range syntax.Preorder(file) {
			if reason := problem(node); reason != "" {
				return fmt.Errorf("%q: %s", strings.Split(script, "\n")[node.Pos().Line()-1], reason)
			}
		}
	}
	return nil
}

// historyExpansion matches text that an interactive shell replaces with an earlier command.
var historyExpansion = regexp.MustCompile(`![^\s=(]`)

// problem returns the reason why a part of a script cannot be pasted, or "" if it can.
func problem(node syntax.Node) string {
	switch node := node.(type) {
	case *syntax.Comment:
		return "zsh and cmd pass a comment as arguments; explain the command in the text"
	case *syntax.Lit:
		if historyExpansion.MatchString(node.Value) {
			return `bash and zsh expand "!" outside single quotes`
		}
	case *syntax.Word:
		if isPattern(node) && !slices.Contains(filePatterns, node.Lit()) {
			return "zsh fails if an unquoted *, ? or [ matches no file; quote the word"
		}
	case *syntax.Stmt:
		writesFile := slices.ContainsFunc(node.Redirs, func(r *syntax.Redirect) bool { return r.Op == syntax.RdrOut })
		if writesFile && !slices.Contains(needRedirection, program(node)) {
			return `">" corrupts data in PowerShell 5; use a file argument`
		}
	}
	return ""
}

// isPattern reports whether an unquoted part of the word has a wildcard.
func isPattern(word *syntax.Word) bool {
	return slices.ContainsFunc(word.Parts, func(part syntax.WordPart) bool {
		text, ok := part.(*syntax.Lit)
		return ok && strings.ContainsAny(text.Value, "*?[")
	})
}

// program returns the first word of a simple command, and "" for other statements.
func program(statement *syntax.Stmt) string {
	if call, ok := statement.Cmd.(*syntax.CallExpr); ok && len(call.Args) > 0 {
		return call.Args[0].Lit()
	}
	return ""
}

var (
	// portableLine matches a program with arguments that are plain words, or plain text in double quotes.
	portableLine = regexp.MustCompile(`^[a-z][a-z.-]*( +([\w./:=-]+|"[\w ./:=,|?*<>&-]+"))*$`)
	// dottedFlag matches a flag that PowerShell splits into two arguments, such as -sim.seed=7.
	dottedFlag = regexp.MustCompile(` -\w[^\s"]*\.`)
)

// CheckPortable returns an error unless each line of the script means the same in bash, zsh, PowerShell and cmd.
func CheckPortable(script string) error {
	for line := range strings.Lines(script) {
		line = strings.TrimSpace(line)
		if line != "" && (!portableLine.MatchString(line) || dottedFlag.MatchString(line)) {
			return fmt.Errorf("%q: PowerShell or cmd may read this differently; use only plain words and double quotes", line)
		}
	}
	return nil
}
