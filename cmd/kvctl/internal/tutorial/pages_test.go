package tutorial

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

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/store"
)

var rewrite = flag.Bool("rewrite", false, "write the pages of docs again that are not current; plays their lessons")

var docs = filepath.Join("..", "..", "..", "..", "docs")

// Headings that divide a lesson's page: its description, its recorded run, and its end.
const (
	playedBelow   = "\n## Recorded run\n"
	rememberBelow = "\n## To remember\n"
)

// Every lesson has a page with a recorded run, generated from the current lesson. Only changed
// lessons run again.
func TestLessonPagesAreCurrent(t *testing.T) {
	for _, name := range lab.Lessons() {
		t.Run(name, func(t *testing.T) { checkLessonPage(t, name) })
	}
}

func checkLessonPage(t *testing.T, name string) {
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

// lessonHead returns the first part of a lesson's page: its description, how to run it, and the
// cost of its levels.
func lessonHead(t *testing.T, name string, data []byte) string {
	e := builtIn(t, name)
	about := fmt.Sprintf("It has %s, and the %s %s. `kvctl lab run %s` plays it, and `kvctl lab show %[4]s` prints its file.",
		format.Count(e.Needs.Nodes, "node"), strings.TrimLeft(format.Count(len(e.Needs.Keyspaces), "keyspace"), "0123456789 "), kindsOf(e.Needs), name)
	head := fmt.Sprintf("# %s\n\n%s\n\n%s\n\nIts reads use these levels:\n\n",
		e.Title, wrapped(e.Description), wrapped(about+" "+e.Reach))
	for _, level := range levelsIn(e.Needs, data) {
		head += fmt.Sprintf("- [`%s`](../concepts.md#consistency-levels) costs %s.\n", level, levelTexts[level].Cost)
	}
	return head
}

// lessonEnd returns the last part of a lesson's page: the sentence to remember, the sources, and
// links to the code tour and the next lesson.
func lessonEnd(t *testing.T, name string) string {
	e := builtIn(t, name)
	if e.Remember == "" {
		t.Fatalf("%s has no sentence to remember", name)
	}
	end := "\n" + wrapped(e.Remember) + "\n"
	for _, s := range e.Sources {
		end += fmt.Sprintf("\nSource: [%s](%s)\n", s.Title, s.URL)
	}
	end += "\nIn the code: " + chapterOf(t, name) + "\n"
	if next := lab.Next(name); next != "" {
		end += fmt.Sprintf("\nNext: [%s](%s.md)\n", builtIn(t, next).Title, next)
	}
	return end
}

// chapterOf returns a link to the first chapter of the code tour that links to a lesson, or else to the whole tour.
func chapterOf(t *testing.T, lesson string) string {
	chapters, err := filepath.Glob(filepath.Join(docs, "code-tour-*.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, chapter := range chapters {
		text, err := os.ReadFile(chapter)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), "(lessons/"+lesson+".md)") {
			title, _, _ := strings.Cut(strings.TrimPrefix(string(text), "# "), "\n")
			return fmt.Sprintf("[%s](../%s)", title, filepath.Base(chapter))
		}
	}
	return "[A tour of the code](../code-tour.md)"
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

// lessonPlayed runs a lesson, whose assertions must all hold, and returns its story as Markdown.
func lessonPlayed(t *testing.T, name string) string {
	e := builtIn(t, name)
	ui, stdout, _ := quiet()
	// The story for the terminal is valid Markdown. Only its questions and answers get emphasis.
	watcher := (&labRun{ui: ui}).storyWatcher(e)
	watcher.Predict = func(_ context.Context, q lab.Prediction) string {
		watcher.Say(fmt.Sprintf("**%s** (%s)", q.Ask, strings.Join(q.Choices, " / ")))
		return ""
	}
	watcher.Reveal = func(g lab.Guess) { watcher.Say(fmt.Sprintf("**Answer: %s.** %s", g.Answer, g.Why)) }
	w := target.Temporary{World: "local", Nodes: e.Needs.Nodes, Memory: e.Needs.Memory()}
	err := w.Run(t.Context(), ui, func(c localcluster.Cluster) error {
		j, err := e.Run(t.Context(), lab.Options{Cluster: c, Watcher: watcher})
		if err == nil && !j.Held() {
			err = fmt.Errorf("%s did not hold:\n%s", name, stdout)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return stdout.String()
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

func TestPagesListTheLessons(t *testing.T) {
	table := "\n| group | lesson | name |\n|---|---|---|\n"
	for _, name := range lab.Lessons() {
		table += fmt.Sprintf("| %s | [%s](lessons/%s.md) | `%[3]s` |\n", lab.Group(name), builtIn(t, name).Title, name)
	}
	checkSection(t, "lessons.md", "lessons", table+"\n")
}

// builtIn returns a lesson.
func builtIn(t *testing.T, name string) *lab.Experiment {
	t.Helper()
	e, _, err := experiment(name)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// The page about concepts describes the levels in the same words as kvctl explain.
func TestPagesHaveTheLevelsOfExplain(t *testing.T) {
	checkSection(t, "guarantees.md", "levels, as kvctl explain has them", levelTable())
}

// checkSection checks that a generated section of a page has the wanted text. With -rewrite it writes
// that text.
func checkSection(t *testing.T, file, section, text string) {
	t.Helper()
	begin, end := "<!-- "+section+": go generate ./cmd/kvctl -->\n", "<!-- end -->\n"
	page := filepath.Join(docs, file)
	old, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, begins := strings.Cut(string(old), begin)
	_, tail, ends := strings.Cut(rest, end)
	if !begins || !ends {
		t.Fatalf("%s has no section %q", page, section)
	}
	want := head + begin + text + end + tail
	if *rewrite {
		err = os.WriteFile(page, []byte(want), 0o644)
	} else if string(old) != want {
		err = fmt.Errorf("the section %q of %s is not current: go generate ./cmd/kvctl", section, page)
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
		if level != store.Causal && text.AP == levelTexts[store.Causal].AP {
			text.AP = "any replica that has the required writes; otherwise the read waits or fails like `causal`"
		}
		out += fmt.Sprintf("| `%s` | %s | %s | %s |\n", level, text.CPPartition, text.AP, text.APPartition)
	}
	return out + "\n"
}

func wrapped(text string) string { return cli.Wrap("", text, proseWidth(new(cli.Console))) }
