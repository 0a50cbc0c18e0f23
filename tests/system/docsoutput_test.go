package system

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// ellipsis stands for output that a page omits.
const ellipsis = "…"

// windowsPath matches the end of a path as kvctl.exe prints it. Pages show paths with slashes.
var windowsPath = regexp.MustCompile(`(\w)\\(\w+\.\w+)`)

// printed checks the output of the previous command. Each argument after the first is a line that the page shows.
func printed(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: printed ordered|sorted LINE…")
	}
	stdout, stderr := ts.ReadFile("stdout"), ts.ReadFile("stderr")
	if os.Getenv(otherProgram) != "" {
		stdout = windowsPath.ReplaceAllString(stdout, "$1/$2")
	}
	shown, outLines, errLines := args[1:], outputLines(stdout), outputLines(stderr)
	if args[0] == "sorted" {
		slices.Sort(shown)
		slices.Sort(outLines)
		slices.Sort(errLines)
	}
	if !outputMatches(shown, outLines, errLines) {
		ts.Fatalf("the page shows:\n%s\nthe command printed:\n%s%s", strings.Join(shown, "\n"), stdout, stderr)
	}
}

// unchecked runs a program, and only logs its failure.
func unchecked(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: unchecked PROGRAM ARGUMENT…")
	}
	if err := ts.Exec(args[0], args[1:]...); err != nil {
		ts.Logf("%v", err)
	}
}

// outputLines returns the lines of text that are not blank, trimmed and with one space between words.
func outputLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 {
			lines = append(lines, strings.Join(words, " "))
		}
	}
	return lines
}

// outputMatches reports whether shown is the complete output of a command. An ellipsis matches any text within a
// line, and a line of only an ellipsis matches any number of lines. The two streams are captured separately, so
// every interleaving of their lines is accepted.
func outputMatches(shown, stdout, stderr []string) bool {
	tried := map[[3]int]bool{}
	var match func(s, o, e int) bool
	match = func(s, o, e int) bool {
		if s == len(shown) {
			return o == len(stdout) && e == len(stderr)
		}
		if tried[[3]int{s, o, e}] {
			return false
		}
		tried[[3]int{s, o, e}] = true
		next := s + 1
		if shown[s] == ellipsis {
			if match(next, o, e) {
				return true
			}
			next = s
		}
		line := regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(shown[s]), ellipsis, ".*") + "$")
		return o < len(stdout) && line.MatchString(stdout[o]) && match(next, o+1, e) ||
			e < len(stderr) && line.MatchString(stderr[e]) && match(next, o, e+1)
	}
	return match(0, 0, 0)
}

func TestShownOutputIsCompared(t *testing.T) {
	for _, c := range []struct {
		shown, stdout, stderr string
		want                  bool
	}{
		{"a  b\nc", "  a b \n\nc\n", "", true},
		{"ab", "a b", "", false},
		{"paid", "unpaid", "", false},
		{"10", "100", "", false},
		{"a.c", "abc", "", false},
		{"a", "a\nb", "", false},
		{"a\nb", "a", "", false},
		{"b\na", "a\nb", "", false},
		{"took … ms", "took 1.5 ms", "", true},
		{"a…c", "a\nc", "", false},
		{"a\n…\nd", "a\nb\nd\nd", "c", true},
		{"…\na\n…", "a", "", true},
		{"…\na", "a\nb", "", false},
		{"a\nwarning\nb", "a\nb", "warning", true},
		{"a", "a", "warning", false},
	} {
		if got := outputMatches(outputLines(c.shown), outputLines(c.stdout), outputLines(c.stderr)); got != c.want {
			t.Errorf("%q matches stdout %q and stderr %q: got %v", c.shown, c.stdout, c.stderr, got)
		}
	}
}

func TestPageWithWrongOutputFails(t *testing.T) {
	for shown, wantFailure := range map[string]bool{"…linearizable…": false, "it's $WRONG # output": true} {
		run := runBlock(t, "$ kvctl explain strong\n…\n"+shown+"\n…\n", asShown)
		if run.failed != wantFailure || wantFailure && !strings.Contains(run.log, "the page shows:\n…\n"+shown) {
			t.Errorf("a page that shows %q failed: %v\n%s", shown, run.failed, run.log)
		}
	}
}

// runBlock runs a console block that needs no cluster.
func runBlock(t *testing.T, block string, adapt func(example) example) *recordedRun {
	program, dir := kvctl(t), t.TempDir()
	script := consoleScript(t, "page.md", "```console\n"+block+"```\n", adapt)
	if err := os.WriteFile(filepath.Join(dir, "page.txt"), []byte(strings.Join(script, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	run := &recordedRun{T: t}
	testscript.RunT(run, testscript.Params{Dir: dir, Cmds: scriptCommands, Setup: func(env *testscript.Env) error {
		env.Setenv("PATH", filepath.Dir(program))
		env.Setenv(coverDir, os.Getenv(coverDir))
		return nil
	}})
	return run
}

// recordedRun is a testscript.T that records the failure of a script instead of failing the test.
type recordedRun struct {
	*testing.T
	failed bool
	log    string
}

func (r *recordedRun) Parallel()       {}
func (r *recordedRun) Verbose() bool   { return false }
func (r *recordedRun) Log(args ...any) { r.log += fmt.Sprint(args...) }

func (r *recordedRun) FailNow() {
	r.failed = true
	runtime.Goexit()
}

func (r *recordedRun) Run(_ string, script func(testscript.T)) {
	var done sync.WaitGroup
	done.Go(func() { script(r) })
	done.Wait()
}
