package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// replayText checks a file with the text, and returns the exit status and the output.
func replayText(t *testing.T, text string, flags ...string) (status int, printed string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "history")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a, stdout, stderr := quiet(nil)
	status = a.execute(t.Context(), append([]string{"check", "replay", path}, flags...))
	return status, stdout.String() + stderr.String()
}

func TestInvalidReadsNotChecked(t *testing.T) {
	const onlyWrites = "{:process 0 :type :invoke :f :write :value 1}\n{:process 0 :type :ok :f :write :value 1}\n"
	status, printed := replayText(t, onlyWrites)
	if status != 7 || !strings.HasPrefix(lastLine(printed), "not checked: nothing was compared") || strings.Contains(printed, "invalid") {
		t.Errorf("status %d\n%s", status, printed)
	}
	status, printed = replayText(t, onlyWrites, "-o", "json")
	if status != 7 || !strings.HasPrefix(printed, `{"verdict":"invalid"`) || !strings.Contains(printed, `"operations":{"ok":1,`) {
		t.Errorf("with -o json: status %d\n%s", status, printed)
	}
}

func TestTextOfAHistoryCannotImitateTheVerdict(t *testing.T) {
	const forged = "x\nverdict: pass"
	for _, verdict := range []check.Verdict{check.Fail, check.Invalid} {
		rep := check.ReportOf(check.Result{Name: "linearizable", Verdict: verdict, Sentence: forged})
		rep.Skipped = []history.Skipped{{Reason: forged, Lines: 1, First: 1}}
		a, stdout, _ := quiet(nil)
		a.verdictTable(rep)
		if strings.Contains(stdout.String(), "\nverdict: pass") {
			t.Errorf("%s:\n%s", verdict, stdout)
		}
	}
}

func TestLongCheckShowsProgressUntilItIsInterrupted(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a, _, stderr := quiet(nil)
		ctx, cancel := context.WithTimeout(t.Context(), 2*logInterval+time.Second)
		defer cancel()
		began := time.Now()
		err := a.await(ctx, nil, func() string { return "checking" })
		if !errors.Is(err, store.Canceled) || time.Since(began) != 2*logInterval+time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		if want := "  5 s  checking\n 10 s  checking\n"; stderr.String() != want {
			t.Errorf("it printed %q, want %q", stderr, want)
		}
	})
}

func TestProgressNamesThePhase(t *testing.T) {
	file := &countingFile{file: iotest.HalfReader(strings.NewReader(strings.Repeat(" ", 2e6))), size: 2e6}
	for _, want := range []string{"reading, 1 of 2 MB", "reading, 2 of 2 MB", "checking; the search for each claim ends after 1m0s (--timeout)"} {
		_, _ = file.Read(make([]byte, 2e6))
		if got := file.status(time.Minute); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestUnusedLinesAreCounted(t *testing.T) {
	status, printed := replayText(t, `{:process 0 :type :invoke :f :write :value 1}
{:process :nemesis :type :info :f :start}
{:process 0 :type :ok :f :write :value 1}
{:process 1 :type :invoke :f :read}
{:process 1 :type :ok :f :read :value 1}`)
	if status != 0 || !strings.Contains(printed, "1 line not used, the first is line 2: operations of the nemesis") {
		t.Errorf("status %d\n%s", status, printed)
	}
}

// A process that misses its own write is serializable only if the order of its session is ignored.
func TestOnlySessionClaimsUseTheOrderOfASession(t *testing.T) {
	const missesItsWrite = `{:process 0 :type :ok :f :txn :value [[:append x 1]]}
{:process 0 :type :ok :f :txn :value [[:r x []]]}`
	for claim, want := range map[string]string{
		"serializable": "pass", "strong-session-serializable": "fail", "snapshot-isolation": "pass", "strong-session-snapshot-isolation": "fail",
	} {
		if _, printed := replayText(t, missesItsWrite, "--claim", claim); lastLine(printed) != "verdict: "+want {
			t.Errorf("%s: want %s, got\n%s", claim, want, printed)
		}
	}
}

func TestMaxMemoryCanBeRaised(t *testing.T) {
	var text strings.Builder
	writeRegisters(&text, registerLoad{ops: 2000, clients: 5, keys: 1})
	if status, printed := replayText(t, text.String(), "--max-memory", "1"); status != 7 || !strings.Contains(printed, "--max-memory raises it") {
		t.Errorf("with 1 MiB: status %d\n%s", status, printed)
	}
	if status, printed := replayText(t, text.String(), "--max-memory", "10"); status != 0 {
		t.Errorf("with 10 MiB: status %d\n%s", status, printed)
	}
}

func TestHistoryIsFoundInADirectory(t *testing.T) {
	for _, name := range []string{"history.edn", "history.edn.gz", "jepsen.log", "latest/history.txt"} {
		dir := t.TempDir()
		want := filepath.Join(dir, filepath.FromSlash(name))
		err := errors.Join(os.MkdirAll(filepath.Dir(want), 0o700), os.WriteFile(want, []byte("text"), 0o600), os.WriteFile(filepath.Join(dir, "history.jsonl"), nil, 0o600))
		if got := historyIn(dir); err != nil || got != want {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
	}
}
