package tidy

import (
	"go/ast"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/yuin/goldmark"
	markdown "github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/text"

	"github.com/dialkv/dialkv/tests/internal/pastetest"
)

// firstPages are the pages whose command blocks must also work in PowerShell and cmd.
var firstPages = []string{"README.md", "docs/quick-start.md", "examples/README.md"}

func TestCommandsOfTheManualCanBePasted(t *testing.T) {
	count := 0
	for _, page := range markdownFiles(t) {
		blocks, spans := commandsOf(read(t, page))
		count += len(blocks)
		for _, script := range append(spans, blocks...) {
			if err := pastetest.Check(script); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
		if !slices.ContainsFunc(firstPages, func(name string) bool { return page == filepath.Join(root, name) }) {
			continue
		}
		for _, script := range blocks {
			if err := pastetest.CheckPortable(script); err != nil {
				t.Errorf("%s: %v", page, err)
			}
			if strings.HasPrefix(script, "curl ") && !strings.Contains(read(t, page), "`curl.exe`") {
				t.Errorf("%s: curl is an alias in PowerShell 5, so the page must mention curl.exe", page)
			}
		}
	}
	if count < 200 {
		t.Errorf("only %d commands were found", count)
	}
}

func TestHelpExamplesCanBePasted(t *testing.T) {
	count := 0
	for _, s := range sources(t) {
		for node := range ast.Preorder(s.file) {
			literal, ok := node.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING || s.test() {
				continue
			}
			examples, _ := strconv.Unquote(literal.Value) // the parser has accepted it
			if !strings.HasPrefix(examples, "  kvctl ") {
				continue
			}
			count++
			if err := pastetest.Check(formatVerb.ReplaceAllString(examples, "word")); err != nil {
				t.Errorf("%s: %v", s.at(literal), err)
			}
		}
	}
	if count < 50 {
		t.Errorf("only %d examples were found", count)
	}
}

func TestCommandsInDeploymentFilesCanBePasted(t *testing.T) {
	files, err := filepath.Glob(filepath.Join(root, "deploy", "*", "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("found %d files: %v", len(files), err)
	}
	for _, file := range files {
		for _, m := range commentedCommand.FindAllStringSubmatch(read(t, file), -1) {
			if err := pastetest.Check(m[1]); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	}
}

var (
	formatVerb       = regexp.MustCompile(`%(\[\d\])?s`)
	commentedCommand = regexp.MustCompile(`(?m)^#   (\S.*)$`)
	promptedCommand  = regexp.MustCompile(`(?m)^\$ (.*)$`)
	// commandLine tells commands from the code and the output that pages also show.
	commandLine = regexp.MustCompile(`(?m)^\s*(\w+=\S+ |for \w+ in .*; do )?(\./\S+|` +
		`kvctl|kvnode|go|make|git|curl|grpcurl|redis-cli|kubectl|docker|maelstrom|ssh|sudo|tar|cd|export) `)
)

// commandsOf returns the scripts in the code blocks of a page, and the commands within its sentences.
func commandsOf(page string) (blocks, spans []string) {
	source := []byte(page)
	document := goldmark.DefaultParser().Parse(text.NewReader(source))
	_ = markdown.Walk(document, func(node markdown.Node, entering bool) (markdown.WalkStatus, error) { // it returns no error
		if !entering {
			return markdown.WalkContinue, nil
		}
		switch node := node.(type) {
		case *markdown.FencedCodeBlock:
			blocks = append(blocks, scriptsOf(string(node.Language(source)), string(node.Lines().Value(source)))...)
		case *markdown.CodeBlock:
			blocks = append(blocks, scriptsOf("", string(node.Lines().Value(source)))...)
		case *markdown.CodeSpan:
			first, last := node.FirstChild().(*markdown.Text), node.LastChild().(*markdown.Text)
			if span := page[first.Segment.Start:last.Segment.Stop]; commandLine.MatchString(span) {
				spans = append(spans, strings.ReplaceAll(span, "\n", " "))
			}
		}
		return markdown.WalkContinue, nil
	})
	return blocks, spans
}

// scriptsOf returns the commands of a code block: all of it, or the lines after prompts.
func scriptsOf(language, code string) (scripts []string) {
	for _, m := range promptedCommand.FindAllStringSubmatch(code, -1) {
		scripts = append(scripts, m[1])
	}
	isScript := language == "sh" || language == "bash" || (language == "" && commandLine.MatchString(code))
	if scripts == nil && isScript {
		return []string{code}
	}
	return scripts
}

func TestCommandsAreFoundInEveryKindOfBlock(t *testing.T) {
	const page = "Run `kvctl a`, not `b`.\n\n    kvctl c\n\n1. Then:\n\n       KEY=1 kvnode d\n\n```sh\ne\n```\n\n" +
		"```text\n$ f\nkvctl output\n```\n\n```go\ngo g()\n```\n\n    h := 1\n"
	blocks, spans := commandsOf(page)
	if want := []string{"kvctl c\n", "KEY=1 kvnode d\n", "e\n", "f"}; !slices.Equal(blocks, want) || !slices.Equal(spans, []string{"kvctl a"}) {
		t.Errorf("found the blocks %q and the spans %q", blocks, spans)
	}
}

func TestPasteRules(t *testing.T) {
	for _, c := range []struct {
		script         string
		unix, portable bool
	}{
		{`kvctl net partition "n1|n2,n3" --at n1`, true, true},
		{`curl "http://127.0.0.1/keys/43?raw"`, true, true},
		{`go test ./... -run Sim`, true, true},
		{`kvctl put a '# b!c'`, true, false},
		{`kvctl put a "$HOME"`, true, false},
		{`kvctl put a "%PATH%"`, true, false},
		{`kvctl get a && kvctl get b`, true, false},
		{`KV_HOME=a kvctl demo`, true, false},
		{`go test -sim.seed=7`, true, false},
		{`! kvctl get a`, true, false},
		{`cp certs/* .`, true, false},
		{`consul kv export >consul.json`, true, false},
		{`kvctl demo # five nodes`, false, false},
		{"# first\nkvctl demo", false, false},
		{`curl $url/keys/43?raw`, false, false},
		{`kvctl role grant a * read`, false, false},
		{`kvctl get a[1]`, false, false},
		{`kvctl put a "b!c"`, false, false},
		{`kvctl put a "b`, false, false},
		{`kvctl export a >a.jsonl`, false, false},
		{`kvctl export a | gzip >a.gz`, false, false},
	} {
		if err := pastetest.Check(c.script); (err == nil) != c.unix {
			t.Errorf("Check(%q) returned %v", c.script, err)
		}
		if err := pastetest.CheckPortable(c.script); (err == nil) != c.portable {
			t.Errorf("CheckPortable(%q) returned %v", c.script, err)
		}
	}
}
