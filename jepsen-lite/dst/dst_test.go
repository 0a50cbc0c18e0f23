package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
)

var wasm = flag.Bool("wasm", false, "also run the tests that compile for WebAssembly and need Node.js")

func mustParse(t *testing.T, args ...string) options {
	t.Helper()
	o, err := parse(args, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestCommandLineRepeatsOneSeed(t *testing.T) {
	o := mustParse(t, "--seeds", "9", "-w", "bank", "--logs", "--cut", "n1->n2; it's", "--bug=M4", "--report", "out", "--swarm")
	want := `go run ./jepsen-lite/dst --bug M4 -w bank --cut 'n1->n2; it'\''s' --swarm --seed 7`
	if got := o.commandLine(7); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if o.seeds != 9 || !o.logs || o.report != "out" {
		t.Errorf("options: %+v", o)
	}
}

func TestBadFlagsAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"--seed 0":        "above 0",
		"--seed":          "needs an argument",
		"--bug M999":      "not a planted bug",
		"--event migrate": "needs --operator",
	} {
		if _, err := parse(strings.Fields(args), io.Discard); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

// firstDifference describes the first line in which two texts differ, or returns "".
func firstDifference(a, b string) string {
	const end = "(the end)"
	x, y := append(strings.Split(a, "\n"), end), append(strings.Split(b, "\n"), end)
	for i := range min(len(x), len(y)) {
		if x[i] != y[i] {
			return fmt.Sprintf("line %d:\n%s\n%s", i+1, x[i], y[i])
		}
	}
	return ""
}

func TestFirstDifference(t *testing.T) {
	for other, want := range map[string]string{"a\nb": "", "a\nc": "line 2:\nb\nc", "a": "line 2:\nb\n(the end)"} {
		if got := firstDifference("a\nb", other); got != want {
			t.Errorf("%q: got %q, want %q", other, got, want)
		}
	}
}

func TestCrashFailsAndKeepsItsHistory(t *testing.T) {
	recorded, dir := t.TempDir(), t.TempDir()
	const torn = `{"seq":1,"t_ns":`
	for name, content := range map[string]string{historyFile: torn, "refused.txt": "a refusal does not hide a crash"} {
		if err := os.WriteFile(filepath.Join(recorded, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r, err := judge(recorded, dir, time.Now(), problemsOf("=== RUN\npanic: boom\n", "exit status 2"))
	want := []string{"process fail: panic: boom; exit status 2"}
	if err != nil || r.verdict != check.Fail || !slices.Equal(r.reasons, want) {
		t.Errorf("got %+v, %v; want %q", r, err, want)
	}
	if got := readFile(t, dir, historyFile); got != torn {
		t.Errorf("the history is %q", got)
	}
}

func mustCompile(t *testing.T, p program) *simulator {
	t.Helper()
	if !*wasm {
		t.Skip("it takes minutes and needs Node.js: -wasm")
	}
	sim, err := compile(t.Context(), p, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return sim
}

// mustRun runs a seed, and returns its result and the directory of its report.
func mustRun(t *testing.T, sim *simulator, seed int64) (result, string) {
	t.Helper()
	dir := t.TempDir()
	r, err := sim.run(t.Context(), seed, dir)
	if err != nil {
		t.Fatal(err)
	}
	return r, dir
}

// occupyProcessor keeps a processor busy until stop is called.
func occupyProcessor(ctx context.Context) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for ctx.Err() == nil {
			runtime.Gosched()
		}
	}()
	return stop
}

// checkRepeats runs a seed twice, the second time beside a busy processor and with the logs shown, and returns its result.
func checkRepeats(t *testing.T, sim *simulator, seed int64) result {
	t.Helper()
	first, firstDir := mustRun(t, sim, seed)
	defer occupyProcessor(t.Context())()
	var shown strings.Builder
	loud := *sim
	loud.echo = &shown
	second, secondDir := mustRun(t, &loud, seed)
	if !strings.Contains(shown.String(), "level=INFO") {
		t.Errorf("the logs of the nodes were not shown: %.500s", &shown)
	}
	if first.hash != second.hash || !slices.Equal(first.reasons, second.reasons) {
		t.Errorf("%s has two results:\n%+v\n%+v", sim.commandLine(seed), first, second)
	}
	for _, name := range []string{historyFile, logFile} {
		if where := firstDifference(readFile(t, firstDir, name), readFile(t, secondDir, name)); where != "" {
			t.Errorf("%s differs in %s", name, where)
		}
	}
	return first
}

func readFile(t *testing.T, dir, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestSameSeedGivesSameRun(t *testing.T) {
	sim := mustCompile(t, program{})
	for _, flags := range []string{
		"-w register --nemesis partition,torn --value-size 4096",
		"-w causal --nemesis kill,skew --backups",
		"-w lock --nemesis snapshot-restore --watches 20",
	} {
		t.Run(flags, func(t *testing.T) {
			sim.flags = strings.Fields(flags + " --nodes 3 --time 15s --rate 50")
			if r := checkRepeats(t, sim, 1); r.verdict == check.Fail || r.verdict == skipped {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestOnlyTheSameSeedGivesTheSameOperator(t *testing.T) {
	sim := mustCompile(t, program{operator: true})
	first := checkRepeats(t, sim, 1)
	if other, _ := mustRun(t, sim, 2); first.verdict == check.Fail || other.verdict == check.Fail || other.hash == first.hash {
		t.Errorf("seed 1: %+v\nseed 2: %+v", first, other)
	}
}

func TestPlantedBugFailsAtTheSameOperation(t *testing.T) {
	sim := mustCompile(t, mustParse(t, strings.Fields("--bug M3 --nemesis none --time 5s")...).program)
	if r := checkRepeats(t, sim, 1); r.verdict != check.Fail || !strings.Contains(strings.Join(r.reasons, "\n"), "linearizable fail") {
		t.Errorf("%+v", r)
	}
}
