package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// Activities of one scene run without a pause, because they may have to run while a message is
// delayed.
func TestStepWaitsBeforeEachScene(t *testing.T) {
	const does = "type: action, name: a, provider: {type: process, path: 'true'}}\n"
	for method, waits := range map[string]int{
		"  - {say: one, " + does + "  - {" + does + "  - {say: two, " + does: 2,
		"  - {" + does + "  - {" + does + "  - {" + does:                     3, // there are no scenes
	} {
		file := filepath.Join(t.TempDir(), "x.yaml")
		if err := os.WriteFile(file, []byte("title: t\ndescription: d\nmethod:\n"+method), 0o600); err != nil {
			t.Fatal(err)
		}
		a, stdout, stderr := quiet(nil)
		a.in = strings.NewReader("\n\n\n")
		if status := a.execute(t.Context(), []string{"lab", "step", file, "--report", t.TempDir()}); status != 0 || strings.Count(stderr.String(), "next") != waits {
			t.Errorf("status %d, wanted %d waits\n%s%s", status, waits, stdout, stderr)
		}
	}
}

// The name of an activity can contain the answer to the question before it.
func TestStepAsksBeforeItNamesWhatShowsTheAnswer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.yaml")
	text := "title: t\ndescription: d\nremember: It holds.\nmethod:\n  - {predict: {ask: 'Does it hold?', choices: [holds, breaks], answer: holds}, " +
		"type: probe, name: it really holds, provider: {type: process, path: 'true'}, tolerance: 0}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a, stdout, stderr := quiet(nil)
	a.in = strings.NewReader("\n")
	status := a.execute(t.Context(), []string{"lab", "step", file, "--report", ""})
	before, after, asked := strings.Cut(stdout.String(), "Does it hold?")
	if status != 0 || !asked || strings.Contains(before+stderr.String(), "really") || !strings.Contains(after, "really") || !strings.HasSuffix(after, "Remember: It holds.\n") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

// The result of a run is printed even if its report cannot be written.
func TestLabTellsWhatItCannotWrite(t *testing.T) {
	linktest.Long(t)
	file := filepath.Join(t.TempDir(), "taken")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	a, stdout, stderr := quiet(nil)
	if status := a.execute(t.Context(), []string{"lab", "run", "paused-leader", "--report", file}); status == 0 || !strings.Contains(stdout.String(), "assertions held") || !strings.Contains(stderr.String(), "report") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

// The page is one file. If it cannot be written, the exit status says so.
func TestLabRunWritesAPageOfTheRun(t *testing.T) {
	linktest.Long(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "run.html")
	a, stdout, stderr := quiet(nil)
	if status := a.execute(t.Context(), []string{"lab", "run", "causality", "--report", "", "--page", file}); status != 0 {
		t.Fatalf("status %d\n%s%s", status, stdout, stderr)
	}
	page, err := os.ReadFile(file)
	if err != nil || len(page) > 2<<20 || !strings.Contains(string(page), `"kind":"state"`) || strings.Contains(string(page), `src="`) {
		t.Errorf("%d bytes, %v", len(page), err)
	}
	a, stdout, stderr = quiet(nil)
	if status := a.execute(t.Context(), []string{"lab", "run", "causality", "--report", "", "--page", dir}); status == 0 || !strings.Contains(stderr.String(), "the page cannot be written") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

func TestProseWrapsBetweenWords(t *testing.T) {
	for _, c := range []struct {
		prefix, text string
		width        int
		want         string
	}{
		{"", "one two three", 7, "one two\nthree"},
		{"  ? ", "one two three", 11, "  ? one two\n    three"},
		{"", "größe größe größe", 11, "größe größe\ngröße"},
		{"  ", "unbreakable a", 5, "  unbreakable\n  a"},
	} {
		if got := wrap(c.prefix, c.text, c.width); got != c.want {
			t.Errorf("%q at %d: got %q, want %q", c.text, c.width, got, c.want)
		}
	}
}

func TestExperimentOfTheManualRuns(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(docs, "lessons.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "```yaml\n")
	text, _, _ = strings.Cut(text, "```")
	file := filepath.Join(t.TempDir(), "stale.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a, stdout, stderr := quiet(nil)
	status := a.execute(t.Context(), []string{"lab", "run", file, "--report", ""})
	if status != 0 || !strings.Contains(stdout.String(), "✓ get notes/plan (eventual) at n3") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}
