package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// answersOK returns a provider that needs no cluster, and whose answer has the status 200.
func answersOK(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(server.Close)
	return "{type: http, url: '" + server.URL + "'}"
}

// Activities of one scene run without a pause, because they may have to run while a message is
// delayed.
func TestStepWaitsBeforeEachScene(t *testing.T) {
	does := "type: action, name: a, provider: " + answersOK(t) + "}\n"
	for method, waits := range map[string]int{
		"  - {say: one, " + does + "  - {" + does + "  - {say: two, " + does: 2,
		"  - {" + does + "  - clear: true\n  - {" + does + "  - {" + does:    3, // there are no scenes
	} {
		file := filepath.Join(t.TempDir(), "x.yaml")
		if err := os.WriteFile(file, []byte("title: t\ndescription: d\nmethod:\n"+method), 0o600); err != nil {
			t.Fatal(err)
		}
		a, stdout, stderr := quiet(nil)
		a.ui.In = strings.NewReader("\n\n\n")
		if status := a.execute(t.Context(), []string{"lab", "step", file, "--report", t.TempDir()}); status != 0 || strings.Count(stderr.String(), "next") != waits {
			t.Errorf("status %d, wanted %d waits\n%s%s", status, waits, stdout, stderr)
		}
	}
}

// The name of an activity can contain the answer to the question before it.
func TestStepAsksBeforeItNamesWhatShowsTheAnswer(t *testing.T) {
	file := filepath.Join(t.TempDir(), "x.yaml")
	text := "title: t\ndescription: d\nremember: It holds.\nmethod:\n  - {predict: {ask: 'Does it hold?', choices: [holds, breaks], answer: holds}, " +
		"type: probe, name: it really holds, provider: " + answersOK(t) + ", tolerance: 200}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a, stdout, stderr := quiet(nil)
	a.ui.In = strings.NewReader("\n")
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
	if status := a.execute(t.Context(), []string{"lab", "run", "paused-leader", "--verbose", "--report", file}); status == 0 || !strings.Contains(stdout.String(), "assertions held") || !strings.Contains(stderr.String(), "report") {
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
	if err != nil || len(page) > 2<<20 || !strings.Contains(string(page), `"states":[{`) || strings.Contains(string(page), `src="`) {
		t.Errorf("%d bytes, %v", len(page), err)
	}
	a, stdout, stderr = quiet(nil)
	if status := a.execute(t.Context(), []string{"lab", "run", "causality", "--report", "", "--page", dir}); status == 0 || !strings.Contains(stderr.String(), "the HTML file cannot be written") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

func TestExperimentOfTheManualRuns(t *testing.T) {
	linktest.Large(t)
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "lessons.md"))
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
	if status != 0 || !strings.Contains(stdout.String(), "at n3, level eventual: gets “old”") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

const staleLesson = `
title: A stale read
description: n3 misses a write.
remember: A cut node can be stale.
cluster: {nodes: 3, keyspaces: [{name: notes, mode: ap, conflict: lww}]}
steady-state-hypothesis: {title: all is well, probes: [{ready: {within: 30s}, tolerance: true}]}
method:
  - {name: secret name, put: {at: n1, key: notes/plan, value: old, w: all, client: Ada, timeout: 30s}, background: true}
  - await: {activity: secret name, within: 30s}
  - {say: The cable breaks., cut: "n1,n2<->n3"}
  - put: {at: n1, key: notes/plan, value: new, client: Ada, timeout: 30s}
  - predict: {ask: "What does Bob get?", choices: [old, new], answer: old, why: n3 is cut off.}
    get: {at: n3, key: notes/plan, level: eventual, client: Bob, timeout: 30s}
    tolerance: {value: old}
  - {check: {model: linearizable}, tolerance: {violated: true}}
  - check: {claims: [linearizable]}
  - {say: The cable is repaired., heal: {}}
rollbacks: [heal]
`

const staleStory = `A stale read
  n3 misses a write.

  - Ada writes “old” to notes/plan at n1, w=all …
  - Ada writes “old” to notes/plan at n1, w=all: done (T).

The cable breaks.

  - Messages between n1 or n2 and n3 are lost.
  - Ada writes “new” to notes/plan at n1: done (T).

Question: What does Bob get?
  1) old
  2) new

  - Bob reads notes/plan at n3, level eventual: gets “old” (T).

Answer: old. n3 is cut off.

Checker: Not linearizable. Bob began after Ada had written “new”, and got “old”. Checked: 3
calls on notes/plan (ap), with eventual reads.

The cable is repaired.

  - The network is healed.

✓ The run went as planned: 2 assertions held, and it showed 1 anomaly.

Remember: A cut node can be stale.
`

// runLabText runs kvctl lab with a command and its flags on a file with the text.
func runLabText(t *testing.T, text string, args ...string) (status int, stdout, stderr string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "x.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a, out, errs := quiet(nil)
	status = a.execute(t.Context(), slices.Concat([]string{"lab"}, args, []string{file}))
	return status, out.String(), errs.String()
}

func TestLessonIsToldAsAStory(t *testing.T) {
	t.Parallel()
	status, stdout, stderr := runLabText(t, staleLesson, "run", "--report", t.TempDir())
	if got := regexp.MustCompile(`\([\d.]+m?s\)`).ReplaceAllString(stdout, "(T)"); status != 0 || got != staleStory || strings.Contains(stderr, "checkers") {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

func TestStoryHasReachAndSourcesButNoSetUp(t *testing.T) {
	t.Parallel()
	const want = `t
  d
  Ada reaches only n1.

Ada reads.

  - Ada reads k/a at n1: gets “v” (T, 0 round trips).

✓ The run went as planned: 1 assertion held.

Remember: r
Source: A paper, https://a.example/paper
`
	status, stdout, stderr := runLabText(t, `
title: t
description: d
remember: r
reach: Ada reaches only n1.
sources: [{title: A paper, url: "https://a.example/paper"}]
cluster: {nodes: 1, keyspaces: [{name: k, mode: ap}]}
method:
  - put: {key: k/a, value: v, timeout: 30s}
  - clear: true
    say: Ada reads.
    get: {client: Ada, at: n1, key: k/a, timeout: 30s}
    tolerance: {round_trips: 0}
`, "run", "--report", "")
	if got := regexp.MustCompile(`\([\d.]+m?s`).ReplaceAllString(stdout, "(T"); status != 0 || got != want {
		t.Errorf("status %d\n%s%s", status, stdout, stderr)
	}
}

func TestChecksAreShownOnlyIfNeeded(t *testing.T) {
	const head = "title: t\ndescription: d\n"
	holds := "steady-state-hypothesis: {title: h, probes: [{type: probe, name: health, provider: " + answersOK(t) + ", tolerance: 200}]}\n"
	for name, c := range map[string]struct {
		text   string
		flags  []string
		status int
		shown  bool
	}{
		"story":        {head + holds + "method: [{say: s}]", nil, 0, false},
		"verbose":      {head + holds + "method: [{say: s}]", []string{"--verbose"}, 0, true},
		"no story":     {head + holds + "method: [{ref: health}]", nil, 0, true},
		"failed check": {head + strings.Replace(holds, "tolerance: 200", "tolerance: 503", 1) + "method: [{say: s}]", nil, 7, true},
	} {
		status, stdout, stderr := runLabText(t, c.text, append([]string{"run", "--report", ""}, c.flags...)...)
		if status != c.status || strings.Contains(stdout, "health") != c.shown {
			t.Errorf("%s: status %d\n%s%s", name, status, stdout, stderr)
		}
	}
}

func TestWrongAnswerKeyFailsVerifyAndRun(t *testing.T) {
	linktest.Large(t)
	wrong := strings.Replace(staleLesson, "new], answer: old", "{text: new, if: {value: new}}], answer: new", 1)
	if status, _, stderr := runLabText(t, wrong, "verify"); status != 2 || !strings.Contains(stderr, `the answer key "new" is wrong`) {
		t.Errorf("verify: status %d\n%s", status, stderr)
	}
	if status, stdout, _ := runLabText(t, wrong, "run", "--report", ""); status != 7 || !strings.Contains(strings.Join(strings.Fields(stdout), " "), `the answer key "new" is wrong`) {
		t.Errorf("run: status %d\n%s", status, stdout)
	}
}

func TestAnswerKeyWithoutIfOnlyGetsAWarning(t *testing.T) {
	linktest.Large(t)
	text := strings.NewReplacer("What does Bob get?", "Which write does Bob miss?", "answer: old", "answer: new").Replace(staleLesson)
	for _, args := range [][]string{{"verify"}, {"run", "--report", ""}} {
		if status, stdout, stderr := runLabText(t, text, args...); status != 0 || !strings.Contains(stderr, `the answer key "new" may be wrong`) {
			t.Errorf("%s: status %d\n%s%s", args[0], status, stdout, stderr)
		}
	}
}

func TestLabListShowsGroups(t *testing.T) {
	t.Parallel()
	a, stdout, _ := quiet(nil)
	status := a.execute(t.Context(), []string{"lab", "list"})
	if want := regexp.MustCompile(`(?s)^NAME +STEPS +TITLE +TAGS +GROUP\ncap .* Main path\n.* More\n.* Operations\n$`); status != 0 || !want.MatchString(stdout.String()) {
		t.Errorf("status %d\n%s", status, stdout)
	}

}

func TestDemoReportsErrorsOfLessonAsVerifyDoes(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"tabs.yaml":    "title: T\nmethod:\n\t- say: hello\n",
		"unknown.yaml": "title: T\ndescription: D\nsteps: []\n",
		"absent.yaml":  "",
	} {
		file := filepath.Join(dir, name)
		if text != "" {
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		printed := map[string]string{}
		for _, command := range []string{"lab verify", "demo --web 127.0.0.1:0 --lesson"} {
			a, _, stderr := quiet(nil)
			if status := a.execute(t.Context(), append(strings.Fields(command), file)); status != 2 {
				t.Errorf("%s %s: status %d", command, name, status)
			}
			printed[command] = stderr.String()
		}
		if verify := printed["lab verify"]; !strings.Contains(verify, name) || printed["demo --web 127.0.0.1:0 --lesson"] != verify {
			t.Errorf("%s: %q", name, printed)
		}
	}
}

func TestClassroomNeedsThePage(t *testing.T) {
	for _, line := range []string{"demo 127.0.0.1:0", "demo --classroom=127.0.0.1:0 more", "demo --tour --classroom=127.0.0.1:0", "demo --web none --lesson cap"} {
		a, _, stderr := quiet(nil)
		if status := a.execute(t.Context(), strings.Fields(line)); status != 2 {
			t.Errorf("%s: status %d: %s", line, status, stderr)
		}
	}
}

func TestFailedRunClaimsNothing(t *testing.T) {
	const text = `
title: t
description: d
remember: the moral
cluster: {nodes: 1, keyspaces: [{name: k, mode: cp}]}
method:
  - put: {key: k/a, value: new, w: all}
  - predict: {ask: q, choices: [old, new], answer: old, why: the reason}
    get: k/a
    tolerance: {value: old}
`
	page := filepath.Join(t.TempDir(), "page.html")
	for _, verbose := range []string{"--verbose=false", "--verbose"} {
		linktest.Bubble(t, func(t *testing.T) {
			status, stdout, stderr := runLabText(t, text, "run", "--report", "", "--page", page, verbose)
			if status != 7 || !strings.Contains(stdout, "The run failed: 1 step") || !strings.Contains(stderr, "x.yaml:7: w has no effect") {
				t.Errorf("status %d\n%s%s", status, stdout, stderr)
			}
			html, err := os.ReadFile(page)
			if claim := regexp.MustCompile(`assertions? held|the moral|the reason|Answer: old`).FindString(stdout + string(html)); claim != "" || err != nil {
				t.Errorf("the output or the page says %q: %v\n%s", claim, err, stdout)
			}
		})
	}
}

func TestRepeatedFlagDropsNoFile(t *testing.T) {
	for _, line := range []string{"demo --web 127.0.0.1:0 --lesson", "demo --homework", "lab grade . --homework", "lab grade . --roster"} {
		args := strings.Fields(line)
		a, _, stderr := quiet(nil)
		if status := a.execute(t.Context(), append(args, "first.yaml", args[len(args)-1], "second.yaml")); status != 2 || !strings.Contains(stderr.String(), "first.yaml") {
			t.Errorf("%s: status %d\n%s", line, status, stderr)
		}
	}
}
