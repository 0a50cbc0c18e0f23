package lab_test

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/teaching/anomaly"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// mainPath lists the lessons of the main path in their order, each with the model that it teaches.
var mainPath = []struct {
	name  string
	model anomaly.Model
}{
	{"cap", anomaly.Linearizable},
	{"pacelc", anomaly.Linearizable},
	{"split-brain", anomaly.Linearizable},
	{"read-your-writes", anomaly.ReadYourWrites},
	{"monotonic-reads", anomaly.MonotonicReads},
	{"causality", anomaly.Causal},
	{"conflicts", anomaly.NoLostWrites},
	{"quorum", anomaly.Linearizable},
}

func TestLessonsAreGroupedInOrder(t *testing.T) {
	var groups []string
	for i, name := range lab.Lessons() {
		groups = append(groups, lab.Group(name))
		if want := i < len(mainPath); want != (lab.Group(name) == lab.MainPath) || want && name != mainPath[i].name {
			t.Errorf("lesson %d is %s, in the group %q", i+1, name, lab.Group(name))
		}
	}
	if got, want := slices.Compact(groups), []string{lab.MainPath, lab.More, lab.Operations}; !slices.Equal(got, want) {
		t.Errorf("the groups are %q, want %q", got, want)
	}
	if got := lab.Group("nosuch"); got != "" {
		t.Errorf("an unknown lesson is in the group %q", got)
	}
}

func TestEveryFileIsALessonOfItsGroup(t *testing.T) {
	var listed []string
	for _, name := range lab.Lessons() {
		file, _, err := lab.Lesson(name)
		if err != nil {
			t.Fatal(err)
		}
		listed = append(listed, filepath.Join("lessons", file))
	}
	slices.Sort(listed)
	if all, err := filepath.Glob("lessons/*.yaml"); err != nil || !slices.Equal(listed, all) {
		t.Errorf("the groups have %q, and the files are %q: %v", listed, all, err)
	}
}

func beginsScene(s lab.Step) bool { return s.Say != "" || s.Predict != nil }

// textsOf returns the paragraphs that a step shows to students.
func textsOf(s lab.Step) []string {
	if s.Predict == nil {
		return []string{s.Say}
	}
	return []string{s.Say, s.Predict.Ask, s.Predict.Why}
}

// A paragraph of 42 words fills three lines of a projector.
func TestParagraphsOfLessonsAreShort(t *testing.T) {
	for _, name := range lab.Lessons() {
		for _, s := range lesson(t, name).Method {
			for _, text := range textsOf(s) {
				if n := len(strings.Fields(text)); n > 42 {
					t.Errorf("%s has a paragraph of %d words: %s", name, n, text)
				}
			}
		}
	}
}

// A student who reads 100 words a minute needs four minutes, and has two more for the questions.
func TestMainLessonsTakeSixMinutes(t *testing.T) {
	for _, l := range mainPath {
		scenes, questions, words := 0, 0, 0
		for _, s := range lesson(t, l.name).Method {
			if beginsScene(s) {
				scenes++
			}
			if s.Predict != nil {
				questions++
			}
			words += len(strings.Fields(strings.Join(textsOf(s), " ")))
		}
		if scenes > 8 || questions < 2 || questions > 3 || words > 400 {
			t.Errorf("%s has %d scenes, %d questions and %d words", l.name, scenes, questions, words)
		}
	}
}

func TestLessonsStateTheirReachAndSources(t *testing.T) {
	citation := regexp.MustCompile(`^.+, .+ \(\d{4}\)$`)
	for _, name := range lab.Lessons() {
		e := lesson(t, name)
		if n := len(e.Sources); e.Reach == "" || n < 1 || n > 2 {
			t.Errorf("%s has the reach %q and %d sources", name, e.Reach, n)
		}
		for _, s := range e.Sources {
			if !citation.MatchString(s.Title) {
				t.Errorf("%s cites %q, want AUTHORS, TITLE (YEAR)", name, s.Title)
			}
		}
	}
}

// audience watches the diagrams and the findings of a lesson.
type audience struct {
	t        *testing.T
	findings []anomaly.Finding

	mu      sync.Mutex
	ops     int             // in the current diagram
	keys    map[string]bool // of these operations
	clients map[string]bool
}

// before begins a new diagram if the step asks for one.
func (a *audience) before(_ context.Context, s lab.Step) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if s.Clear || a.keys == nil {
		a.ops, a.keys, a.clients = 0, map[string]bool{}, map[string]bool{}
	}
	return nil
}

// operation checks that an operation is easy to read in the diagram.
func (a *audience) operation(ctx context.Context, _ int64, client string, call history.Call) (context.Context, func(history.Answer)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ops++
	a.keys[call.Keyspace+"/"+call.Key], a.clients[client] = true, true
	if a.ops > 6 || len(a.keys) > 2 || len(a.clients) > 3 || client == "Client" || len(call.Value) > 8 {
		a.t.Errorf("%s %s %q is operation %d of a diagram with the keys %v and the clients %v", client, call.Kind, call.Value, a.ops, a.keys, a.clients)
	}
	return ctx, func(history.Answer) {}
}

func (a *audience) done(r lab.Result) {
	if f, ok := anomaly.FromAnswer(r.Output); ok {
		a.t.Logf("%s. %s", f.Title, f.Sentence)
		a.findings = append(a.findings, f)
	}
}

// Each lesson shows its anomaly and then prevents it, however long the teacher talks between scenes.
func TestMainLessonsShowAnAnomalyAndPreventIt(t *testing.T) {
	linktest.Long(t)
	for _, l := range mainPath {
		t.Run(l.name, func(t *testing.T) {
			a := &audience{t: t}
			const talk = 45 * time.Second // longer than any timeout of a lesson
			j := taught(t, lesson(t, l.name), talk, lab.Watcher{Before: a.before, Operation: a.operation, Done: a.done})
			for _, r := range j.Unmet() {
				t.Errorf("%s: wanted %v, got %v %s", r.Name, r.Wanted, r.Output, r.Exception)
			}
			if f := a.findings; len(f) != 2 || f[0].Model != l.model || f[1].Model != l.model || !f[0].Violated || f[1].Violated {
				t.Errorf("want a violation of %s and then none, got %+v", l.model, f)
			}
		})
	}
}
