package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/testing/historytest"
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

func TestUnusedLinesAreCounted(t *testing.T) {
	status, printed := replayText(t, `{:process 0 :type :invoke :f :write :value 1}
{:process :nemesis :type :info :f :start}
{:process 0 :type :ok :f :write :value 1}
{:process 1 :type :invoke :f :read}
{:process 1 :type :ok :f :read :value 1}`)
	if status != 0 || !strings.Contains(printed, "skipped 1 line of the history, first at line 2: operations of the nemesis") {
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
	historytest.WriteRegisters(&text, historytest.RegisterLoad{Ops: 2000, Clients: 5, Keys: 1})
	if status, printed := replayText(t, text.String(), "--max-memory", "1"); status != 7 || !strings.Contains(printed, "--max-memory raises it") {
		t.Errorf("with 1 MiB: status %d\n%s", status, printed)
	}
	if status, printed := replayText(t, text.String(), "--max-memory", "10"); status != 0 {
		t.Errorf("with 10 MiB: status %d\n%s", status, printed)
	}
}

const eventualRead = `{"seq":1,"type":"invoke","op_id":1,"op":"put","mode":"cp","key":"tea","value":"4"}
{"seq":2,"type":"complete","op_id":1,"outcome":"ok"}
{"seq":3,"type":"invoke","op_id":2,"op":"get","mode":"cp","key":"tea","level":"eventual"}
{"seq":4,"type":"complete","op_id":2,"outcome":"ok","value":"4"}
`

func TestCheckBeginsWithTheRequestedClaim(t *testing.T) {
	for _, claim := range []string{"linearizable", "versions", "watch", "availability"} { // the last two see nothing
		_, printed := replayText(t, eventualRead, "--floor", "0", "--claim", claim)
		if strings.Fields(printed)[1] != claim {
			t.Errorf("--claim %s:\n%s", claim, printed)
		}
	}
}

func TestOnlyJSONListsCheckersThatSawNothing(t *testing.T) {
	const counter = `{"seq":1,"type":"invoke","op_id":1,"op":"incr","mode":"ap","conflict":"counter","key":"n","delta":1}
{"seq":2,"type":"complete","op_id":1,"outcome":"ok","value":"1"}
`
	_, text := replayText(t, counter, "--floor", "0")
	_, json := replayText(t, counter, "--floor", "0", "-o", "json")
	if strings.Contains(text, "outcomes") || !strings.Contains(text, "counter") || !strings.Contains(json, `"checkers":[{"name":"outcomes"`) {
		t.Errorf("%s\n%s", text, json)
	}
}

func TestCompareShowsAClaimAsNotSeen(t *testing.T) {
	weak, strong := t.TempDir(), t.TempDir()
	replayText(t, eventualRead, "--floor", "0", "--claim", "linearizable", "--report", weak)
	replayText(t, strings.Replace(eventualRead, "eventual", "strong", 1), "--floor", "0", "--report", strong)
	a, stdout, _ := quiet(nil)
	a.execute(t.Context(), []string{"check", "compare", weak, strong})
	if got := strings.Join(strings.Fields(stdout.String()), " "); !strings.Contains(got, "linearizable not seen, 2 operations pass, 2 operations") {
		t.Error(stdout)
	}
}
