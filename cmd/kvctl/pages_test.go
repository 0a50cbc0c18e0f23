package main

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/format"
	"github.com/dialkv/dialkv/internal/localcluster"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

var rewrite = flag.Bool("rewrite", false, "write the pages of docs again that are not current; plays their lessons")

var docs = filepath.Join("..", "..", "docs")

// Headings that divide a lesson's page: its description, its recorded run, and its end.
const (
	playedBelow   = "\n## As it was played\n"
	rememberBelow = "\n## To remember\n"
)

// Every lesson has a page with a recorded run, generated from the current lesson. Only changed
// lessons run again.
func TestLessonPagesAreCurrent(t *testing.T) {
	for _, name := range lab.Lessons() {
		file, data, err := lab.Lesson(name)
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.Sum256(data)
		mark := fmt.Sprintf("<!-- made of %s, %x, by go generate ./cmd/kvctl -->\n", file, sum[:8])
		head := mark + lessonHead(t, name, data)
		page := filepath.Join(docs, "lessons", name+".md")
		text, err := os.ReadFile(page)
		old, rest, _ := strings.Cut(string(text), playedBelow)
		played, oldEnd, _ := strings.Cut(rest, rememberBelow)
		end := lessonEnd(t, name)
		switch {
		case err == nil && old == head && oldEnd == end:
		case *rewrite:
			if played == "" || !strings.HasPrefix(old, mark) {
				played = lessonPlayed(t, name)
			}
			if err := os.WriteFile(page, []byte(head+playedBelow+played+rememberBelow+end), 0o644); err != nil {
				t.Fatal(err)
			}
		case err != nil:
			t.Errorf("%v: go generate ./cmd/kvctl", err)
		default:
			t.Errorf("%s is not of the lesson as it is: go generate ./cmd/kvctl", page)
		}
	}
}

// lessonHead returns the first part of a lesson's page: its description, how to run it, and the
// cost of its levels.
func lessonHead(t *testing.T, name string, data []byte) string {
	e, _, err := experiment(name)
	if err != nil {
		t.Fatal(err)
	}
	about := fmt.Sprintf("It has %s, and the %s %s. `kvctl lab run %s` plays it, and asks you before it tells; `kvctl lab show %[4]s` prints its file.",
		format.Count(e.Needs.Nodes, "node"), strings.TrimLeft(format.Count(len(e.Needs.Keyspaces), "keyspace"), "0123456789 "), kindsOf(e.Needs), name)
	head := fmt.Sprintf("# %s\n\n%s\n\n%s\n\nA read in it has one of these levels, each defined behind its name:\n\n", e.Title, wrapped(e.Description), wrapped(about))
	for _, level := range levelsIn(e.Needs, data) {
		head += fmt.Sprintf("- [`%s`](../concepts.md#levels-of-reads) costs %s.\n", level, levelTexts[level].Cost)
	}
	return head
}

// lessonEnd returns the last part of a lesson's page: the sentence to remember, and a link to the
// next lesson.
func lessonEnd(t *testing.T, name string) string {
	e, _, err := experiment(name)
	if err != nil || e.Remember == "" {
		t.Fatalf("%s has no sentence to remember: %v", name, err)
	}
	end := "\n" + wrapped(e.Remember) + "\n"
	if next := lab.Next(name); next != "" {
		following, _, err := experiment(next)
		if err != nil {
			t.Fatal(err)
		}
		end += fmt.Sprintf("\nNext: [%s](%s.md)\n", following.Title, next)
	}
	return end
}

// levelsIn returns the levels that a lesson names, and the default levels of its keyspaces.
func levelsIn(needs *lab.Needs, data []byte) (levels []store.Level) {
	for level := store.Eventual; level <= store.Strong; level++ {
		asked := regexp.MustCompile(`\blevel: "?` + level.String() + `\b`).Match(data)
		if asked || slices.ContainsFunc(needs.Keyspaces, func(k lab.Keyspace) bool {
			mode, err := store.ParseMode(k.Mode)
			return err == nil && store.LevelDefault.Or(mode) == level
		}) {
			levels = append(levels, level)
		}
	}
	return levels
}

// transcript writes the run of a lesson as Markdown.
type transcript struct {
	labRun
	out    *strings.Builder
	lines  strings.Builder // output of activities since the last paragraph
	method bool            // the method is running
}

// lessonPlayed runs a lesson, whose assertions must all hold, and returns the run as Markdown.
func lessonPlayed(t *testing.T, name string) string {
	e, _, err := experiment(name)
	if err != nil {
		t.Fatal(err)
	}
	p := &transcript{out: new(strings.Builder)}
	a, _, _ := quiet(nil)
	a.out, a.output, p.app = &p.lines, "table", a
	w := world{name: "local", nodes: e.Needs.Nodes, needs: e.Needs}
	err = a.inWorld(t.Context(), w, func(c localcluster.Cluster) error {
		j, err := e.Run(t.Context(), lab.Options{Cluster: c, Watcher: p.watcher()})
		if err == nil && !j.Held() {
			err = fmt.Errorf("%s did not hold: %+v", name, j.Unmet())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return p.out.String()
}

func kindsOf(n *lab.Needs) string {
	var all []string
	for _, k := range n.Keyspaces {
		kind := k.Mode
		if k.Conflict != "" {
			kind += ", " + k.Conflict
		}
		all = append(all, fmt.Sprintf("`%s` (%s)", k.Name, kind))
	}
	return strings.Join(all, ", ")
}

func (p *transcript) watcher() lab.Watcher {
	return lab.Watcher{
		Phase: func(name string) { p.say(""); p.method = name == "method" },
		Say:   func(text string) { p.say(wrapped(text)) },
		Predict: func(_ context.Context, q lab.Prediction) string {
			p.say(wrapped(fmt.Sprintf("**%s** *%s*?", q.Ask, strings.Join(q.Choices, "*, or *"))))
			return ""
		},
		Reveal: func(g lab.Guess) { p.say(wrapped(fmt.Sprintf("**%s.** %s", g.Answer, g.Why))) },
		Done: func(r lab.Result) {
			if p.method {
				p.done(r)
			}
		},
	}
}

// say writes the output of the last activities, and then a paragraph.
func (p *transcript) say(paragraph string) {
	if p.lines.Len() > 0 {
		fmt.Fprintf(p.out, "\n```text\n%s```\n", p.lines.String())
		p.lines.Reset()
	}
	if paragraph != "" {
		fmt.Fprintf(p.out, "\n%s\n", paragraph)
	}
}

// The page about concepts describes the levels in the same words as kvctl explain.
func TestPagesHaveTheLevelsOfExplain(t *testing.T) {
	const begin, end = "<!-- levels, as kvctl explain has them: go generate ./cmd/kvctl -->\n", "<!-- end -->\n"
	page := filepath.Join(docs, "concepts.md")
	old, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := strings.Cut(string(old), begin)
	_, tail, ends := strings.Cut(rest, end)
	if !begins || !ends {
		t.Fatalf("%s has no table of levels", page)
	}
	want := head + begin + levelTable() + end + tail
	if *rewrite {
		err = os.WriteFile(page, []byte(want), 0o644)
	} else if string(old) != want {
		err = fmt.Errorf("%s does not say what kvctl explain does: go generate ./cmd/kvctl", page)
	}
	if err != nil {
		t.Error(err)
	}
}

func levelTable() string {
	out := "\n| level | promise | what can still happen | cost |\n|---|---|---|---|\n"
	for level := store.Strong; level >= store.Eventual; level-- {
		out += fmt.Sprintf("| `%s` | %s | %s | %s |\n", level, levelTexts[level].Promise, levelTexts[level].Allows, levelTexts[level].Cost)
	}
	out += "\n| level | on cp, in a partition | on ap | on ap, in a partition |\n|---|---|---|---|\n"
	for level := store.Strong; level >= store.Eventual; level-- {
		text := levelTexts[level]
		out += fmt.Sprintf("| `%s` | %s | %s | %s |\n", level, text.CPPartition, text.AP, text.APPartition)
	}
	return out + "\n"
}

func wrapped(text string) string { return wrap("", text, proseWidth) }
