package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

// TestBadDataInputIsStatus2 is TestBadInputIsStatus2 for the commands on data.
func TestBadDataInputIsStatus2(t *testing.T) {
	for _, line := range []string{
		"incr", "incr orders", "incr orders/k x", "incr orders/k 1 2", "incr orders/k 99999999999999999999", "put orders/k v --ttl soon",
		"put orders/k v --fence x", "get orders/k --level bounded", "get orders/k --level bounded:-1s", "get orders/k --level strong:1s", "get orders/k --timeout 0s",
		"scan", "scan /k", "scan orders --limit -1", "scan orders --count --reverse", "scan orders --level fast",
		"watch", "watch orders", "watch orders/k --prefix p", "watch orders --all --count -1", "watch orders --all --timeout -1s",
		"txn", "txn o@rders", "txn orders --if x", "txn orders -f nosuch.txt", "txn orders --fence x",
		"lease grant orders", "lease grant orders 1ms", "lease keepalive orders x", "lease revoke orders 0", "lease list",
		"lock orders", "lock orders n --ttl 0s", "lock orders n --", "elect orders n", "elect --observe orders n v",
		"snapshot save orders", "snapshot restore nosuch.snap", "snapshot verify nosuch.snap", "bench b --op fly", "bench b --op get --mix r100",
		"explain bounded:2s:3s extra",
	} {
		a, stdout, stderr := quiet(map[string]string{"KV_HOME": t.TempDir()})
		status := a.execute(context.Background(), strings.Fields(line))
		if status != 2 || stdout.Len() > 0 || !strings.Contains(lastLine(stderr.String()), "try: ") {
			t.Errorf("kvctl %s: status %d\n%s%s", line, status, stdout, stderr)
		}
		a, stdout, stderr = quiet(map[string]string{"KV_HOME": t.TempDir()})
		words := strings.Fields(line)
		status = a.execute(context.Background(), append(words[:1:1], append([]string{"-o", "json"}, words[1:]...)...))
		if status != 2 || !strings.HasPrefix(stdout.String(), `{"outcome":"fail","error":{"code":"Invalid"`) {
			t.Errorf("kvctl %s -o json: status %d\n%s%s", line, status, stdout, stderr)
		}
	}
}

func TestEveryLevelHasACostAndACommand(t *testing.T) {
	for _, name := range append([]string{"bounded:2s"}, store.LevelNames...) {
		a, stdout, stderr := quiet(nil)
		var text struct{ Level, Cost, AP, Show string }
		if status := a.execute(t.Context(), []string{"explain", name, "-o", "json"}); status != 0 {
			t.Fatalf("%s: status %d\n%s", name, status, stderr)
		}
		if err := json.Unmarshal([]byte(stdout.String()), &text); err != nil {
			t.Fatal(err)
		}
		level, _, _ := strings.Cut(name, ":")
		if text.Level != level || text.Cost == "" || text.AP == "" || !strings.Contains(text.Show, "kvctl get orders/k") || !strings.Contains(text.Show, level) {
			t.Errorf("%s: %+v", name, text)
		}
	}
}

func TestWatchFollowsUntilItIsInterrupted(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, in := io.Pipe()
	a, _, stderr := quiet(nil)
	a.target.Demo, a.ui.Out = c, in
	status := make(chan int, 1)
	go func() {
		status <- a.execute(ctx, strings.Fields("watch orders --prefix {a} --progress --timeout 1m -o json"))
		_ = in.Close() // never fails
	}()
	lines := bufio.NewScanner(out)
	next := func() (line replies.Change) {
		if !lines.Scan() {
			t.Fatalf("the watch has ended\n%s", stderr)
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatal(err)
		}
		return line
	}
	if begin := next(); len(begin.Events) > 0 {
		t.Fatalf("it begins with %+v", begin)
	}
	kvctl(t, c, 0, "txn", "orders", "--then", "put {a}1 one", "--then", "put {a}2 two", "--then", "put {a}3 three")
	change := next()
	for len(change.Events) == 0 { // a notice of progress
		change = next()
	}
	if len(change.Events) != 3 || change.Events[2].Key != "{a}3" || *change.Events[2].Value != "three" {
		t.Errorf("got %+v", change)
	}
	interrupt()
	for lines.Scan() {
		if end := lines.Text(); strings.Contains(end, "outcome") && end != fmt.Sprintf(`{"outcome":"ok","count":1,"revision":%d}`, change.Revision) {
			t.Errorf("it ends with %s", end)
		}
	}
	if got := <-status; got != 0 {
		t.Errorf("status %d\n%s", got, stderr)
	}
}

func TestTxnInShellHasNoStandardInput(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	if said := kvctl(t, c, 2, "txn", "orders"); !strings.Contains(said, "no standard input") {
		t.Error(said)
	}
}

func TestFailedSnapshotSaveLeavesNoFile(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	path := filepath.Join(t.TempDir(), "orders.snap")
	kvctl(t, c, 2, "snapshot", "save", "nosuch.keyspace/", path)
	kvctl(t, c, 3, "snapshot", "save", "nosuch", path)
	kvctl(t, c, 4, "snapshot", "save", "orders", path, "--timeout", "1ns")
	left, err := filepath.Glob(path + "*")
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestSnapshotRestoreWithNodeDown(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 3)
	kvctl(t, c, 0, "put", "orders/k1", "one")
	path := filepath.Join(t.TempDir(), "orders.snap")
	kvctl(t, c, 0, "snapshot", "save", "orders", path)
	kvctl(t, c, 0, "put", "orders/k1", "later")
	if err := c.Kill(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	kvctl(t, c, 0, "snapshot", "restore", path, "--yes")
	if said := kvctl(t, c, 0, "get", "orders/k1", "--timeout", "10s"); said != "one\n" {
		t.Error(said)
	}
}

func TestSnapshotIsReadableByOwnerOnly(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	c := inMemory(t, 1)
	path := filepath.Join(t.TempDir(), "orders.snap")
	kvctl(t, c, 0, "snapshot", "save", "orders", path)
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}
}

func TestATraceShowsWhereTheTimeWent(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 3)
	text := kvctl(t, c, 0, "put", "orders/42", "paid", "--trace")
	at := 0
	for _, want := range []string{"trace ", "AFTER MS", "client  kv.put", "  kv.attempt  op=put attempt=1", "    kv.node.put", "      · proposed", "      · committed", "      · applied"} {
		i := strings.Index(text[at:], want)
		if i < 0 {
			t.Fatalf("there is no %q, in its place, in\n%s", want, text)
		}
		at += i
	}

	var got struct {
		Value string
		Trace struct {
			ID    string
			Spans []struct{ Name, Node string }
		}
	}
	if err := json.Unmarshal([]byte(kvctl(t, c, 0, "get", "orders/42", "--trace", "-o", "json")), &got); err != nil {
		t.Fatal(err)
	}
	nodes := make(map[string]string)
	for _, s := range got.Trace.Spans {
		nodes[s.Name] = s.Node
	}
	if got.Value != "paid" || len(got.Trace.ID) != 32 || nodes["kv.get"] != "" || nodes["kv.node.get"] == "" || nodes["kv.peer.serve"] == "" || nodes["kv.peer.serve"] == nodes["kv.node.get"] {
		t.Errorf("got %+v", got)
	}
	if text := kvctl(t, c, 0, "get", "orders/42", "-o", "json"); strings.Contains(text, "trace") {
		t.Errorf("untraced: %s", text)
	}
	kvctl(t, c, 2, "get", "orders/42", "orders/43", "--trace")
}

// A failed call has a trace, too.
func TestATraceOfAFailure(t *testing.T) {
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/42", "paid")
	text := kvctl(t, c, 5, "cas", "orders/42", "sent", "back", "--trace")
	if !strings.Contains(text, "kv.node.cas") || !strings.Contains(text, "code=Conflict") {
		t.Errorf("got %s", text)
	}
}

func TestTxnOfFlagsNamesTheFlag(t *testing.T) {
	a, _, stderr := quiet(nil)
	status := a.execute(t.Context(), []string{"txn", "orders", "--if", "value(a) = 1", "--else", "get a", "--else", "drop a"})
	if status != 2 || !strings.Contains(stderr.String(), "--else 2: a transaction has no step") {
		t.Errorf("status %d\n%s", status, stderr)
	}
}

func TestTxnReadsNoMoreThanItsLimit(t *testing.T) {
	a, _, stderr := quiet(nil)
	a.ui.In = strings.NewReader(strings.Repeat("# nothing\n", 2*store.MaxRequest/10+1))
	if status := a.execute(t.Context(), []string{"txn", "orders"}); status != 2 || !strings.Contains(stderr.String(), "TooLarge") {
		t.Errorf("status %d\n%s", status, stderr)
	}
}
