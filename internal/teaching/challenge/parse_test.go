package challenge

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func manual(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/challenges.md")
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(page), "\r\n", "\n")
}

// example returns the challenge of the manual.
func example(t *testing.T) string {
	t.Helper()
	return yamlAfter(t, "## Write a challenge")
}

// yamlAfter returns the first YAML after a heading of the manual.
func yamlAfter(t *testing.T, heading string) string {
	t.Helper()
	_, rest, _ := strings.Cut(manual(t), heading)
	_, rest, _ = strings.Cut(rest, "```yaml\n")
	text, _, _ := strings.Cut(rest, "```")
	return text
}

func TestManualListsEveryChallenge(t *testing.T) {
	for _, c := range builtinChallenges(t) {
		if !strings.Contains(manual(t), "| `"+c.Name+"` |") {
			t.Error(c.Name, "is missing")
		}
	}
}

func TestExampleOfTheManualCanBeSolved(t *testing.T) {
	c, err := Parse("no-quorum.yaml", strings.NewReader("\uFEFF"+strings.ReplaceAll(example(t), "\n", "\r\n")))
	if err != nil {
		t.Fatal(err)
	}
	linktest.Bubble(t, func(t *testing.T) {
		a, get := begin(t, c), Action{Do: Get, Client: "Bob", Level: "quorum"}
		act(t, a, Action{Do: Cut, Nodes: []string{"n3"}}, get, Action{Do: Put, Client: "Ada"})
		if a.result.Solved || a.result.Sentence != c.Goal[1].Missing {
			t.Fatalf("the get came before the put:\n%s", transcript(t, a))
		}
		if act(t, a, get); !a.result.Solved || len(a.result.Ops) != 2 {
			t.Error(transcript(t, a))
		}
	})
}

func TestMistakeNamesItsLine(t *testing.T) {
	for _, test := range []struct{ old, new, want string }{
		{"hint:", "tip:", `x.yaml:4: the field "tip" is not known here`},
		{"title: No quorum\n", "", "x.yaml:1: title is required"},
		{"title: No quorum", "title: No: quorum", "x.yaml:2: mapping values"},
		{"title: No", "title:\u00a0No", "x.yaml:2: the line has a non-breaking space"},
		{"    missing: Ada", "\tmissing: Ada", "x.yaml:18: the line is indented with a tab"},
		{"name:", "```yaml\nname:", "x.yaml:1: the line is a code fence"},
		{"mode: ap", "mode: “ap”", "x.yaml:6: “ap” begins with a typographic quote"},
		{"mode: ap", "mode: ca", `x.yaml:6: mode is "ca"; it must be one of: cp, ap`},
		{"prices/tea", "tea", `x.yaml:8: the key "tea" must begin with prices/`},
		{"4 euros", "3 euros", `x.yaml:8: values has "3 euros" twice`},
		{"node: n3", "node: n4", `x.yaml:11: node is "n4"`},
		{"[put, get, cut, heal]", "put", "x.yaml:12: a list is expected"},
		{"[put, get, cut, heal]", "[choose]", "x.yaml:12: a story and allow: [choose] need each other"},
		{"[eventual, quorum]", "[strong]", `x.yaml:13: a level is "strong"`},
		{"do: put, client: Ada", "do: put, client: Eve", `x.yaml:15: client is "Eve"; it must be one of: Ada, Bob`},
		{"put: {client: Ada}", "violates: fast", `x.yaml:17: violates is "fast"`},
		{"put: {client: Ada}", "get: {returns: old}", "x.yaml:17: returns needs a put"},
		{"put: {client: Ada}", "get: {behind: true}", "x.yaml:17: behind needs a get, and a put"},
		{"outcome: fail", "behind: Ada", "x.yaml:19: true or false is expected"},
		{"put: {client: Ada}", "put:", "x.yaml:17: a condition needs exactly one"},
		{"    missing: Ada has not written yet.\n", "", `x.yaml:17: the sentence "missing"`},
		{example(t)[strings.Index(example(t), "goal:"):], "goal: [{keeps: causal}]", "x.yaml:16: a goal that has only keeps"},
		{"goal:", "variants:\n  - task: t\n    setup: [{do: fly}]\ngoal:", `x.yaml:18: do is "fly"`},
		{"goal:", "variants:\n  - clients: [{name: Ada, node: n1}]\ngoal:", `x.yaml:17: client is "Bob"`},
		{"goal:", "variants:\n  - name: other\ngoal:", `x.yaml:17: the field "name" is not known here`},
		{"goal:", "---\ngoal:", "more than one document"},
		{example(t), "# nothing\n", "x.yaml: the file is empty"},
		{example(t), "- a list\n", "x.yaml:1: fields are expected"},
		{example(t), strings.Repeat("#", maxFile+1), "larger than 256 KiB"},
	} {
		_, err := Parse("x.yaml", strings.NewReader(strings.Replace(example(t), test.old, test.new, 1)))
		if err == nil || store.AsError(err).Code != store.Invalid || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%.40q: got %v, want %s", test.new, err, test.want)
		}
	}
}

func TestLoadRefusesANameTwice(t *testing.T) {
	file := filepath.Join(t.TempDir(), "mine.yaml")
	write(t, file, example(t))
	if all, err := Load(file); err != nil || all[len(all)-1].Name != "no-quorum" {
		t.Fatal(err)
	}
	if _, err := Load(file, file); err == nil || !strings.Contains(err.Error(), "already has the name") {
		t.Error(err)
	}
}
