//go:build unix

// Not on Windows: the commands of the tests are scripts for sh.

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

// printEvent is a script that prints the variables of an event, with - for unset ones, and then its input.
const printEvent = `echo "$KV_WATCH_EVENT $KV_WATCH_KEYSPACE/${KV_WATCH_KEY-$KV_WATCH_KEY_BASE64} ${KV_WATCH_INPUT--} [${KV_WATCH_VALUE--}]"; cat; echo`

// watchWith runs a watch with a script as its command, and returns what was printed.
func watchWith(t *testing.T, c localcluster.Cluster, status int, line, script string) string {
	t.Helper()
	return kvctl(t, c, status, append(strings.Fields("watch "+line), "--", "sh", "-c", script)...)
}

func TestWatchPassesKeysAndValuesAsData(t *testing.T) {
	linktest.Large(t) // it starts processes
	t.Setenv("KV_WATCH_VALUE", "of an outer watch")
	c := inMemory(t, 1)
	kvctl(t, c, 0, "keyspace", "create", "cp", "--mode", "cp")
	var want strings.Builder
	for _, put := range []struct{ key, value, variables string }{
		{"$(exit 1); 'a", "`exit 1` \"\n", "$(exit 1); 'a value [`exit 1` \"\n]"},
		{"empty", "", "empty value []"},
		{"nul", "a\x00b", "nul value [-]"},
		{"binary", "\xff", "binary value [-]"},
		{"large", strings.Repeat("x", store.MaxValue), "large value [-]"},
		{"a\x00", "v", "YQA= value [v]"},
	} {
		kvctl(t, c, 0, "put", "cp/"+put.key, put.value)
		fmt.Fprintf(&want, "put cp/%s\n%s\n", put.variables, put.value)
	}
	kvctl(t, c, 0, "txn", "cp", "--then", "delete empty", "--then", "put short v ttl 1ms")
	want.WriteString("delete cp/empty - [-]\n\nput cp/short value [v]\nv\nexpire cp/short - [-]\n\n(8 changes")
	if got := watchWith(t, c, 0, "cp --all --from 1 --count 8", printEvent); !strings.HasPrefix(got, want.String()) {
		t.Errorf("got\n%.300s…%s", got, got[max(0, len(got)-200):])
	}
	watchWith(t, c, 0, "cp/large --from 1 --count 1", "true") // it does not read its input
}

func TestWatchPassesSeveralValuesAsJSON(t *testing.T) {
	linktest.Large(t) // it starts processes
	t.Parallel()
	c := inMemory(t, 1)
	for policy, step := range map[string]struct{ write, want string }{
		"siblings": {"put siblings/k %s --blind", "put siblings/k value [a]\na\nput siblings/k json [-]\n" + `{"values":["a","b"]}`},
		"set":      {"set add set/k %s", "put set/k json [-]\n" + `{"value":"a","values":["a"]}`},
		"map":      {"map put map/k f %s", `"values":["b"],"fields":["f"]}`},
		"lww":      {"put lww/k %s", "put lww/k value [b]\nb\n"},
	} {
		kvctl(t, c, 0, "keyspace", "create", policy, "--mode", "ap", "--conflict", policy)
		piped(t, c, 0, "", fmt.Sprintf(step.write, "a"))
		piped(t, c, 0, "", fmt.Sprintf(step.write, "b"))
		if got := watchWith(t, c, 0, policy+"/k --from 1 --count 2", printEvent); !strings.Contains(got, step.want) {
			t.Errorf("%s: got\n%s", policy, got)
		}
	}
}

func TestWatchTakesACommandWithEveryFormOfPrefix(t *testing.T) {
	linktest.Large(t) // it starts processes
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/{a}other", "v")
	kvctl(t, c, 0, "put", "orders/{a}/k", "v")
	for _, form := range []string{"orders/{a}/", "orders/{a}/ --prefix", "--prefix orders/{a}/", "orders --prefix {a}/", "orders/ --prefix {a}/", "orders/{a}/k"} {
		words := strings.Fields("watch --from 1 --count 1 --timeout 1m " + form + " -- sh -c")
		got := kvctl(t, c, 0, append(words, `echo "$KV_WATCH_KEY $KV_WATCH_REVISION $*"`, "sh", "--prefix", "-o", "json")...)
		if !regexp.MustCompile(`^{a}/k \d+ --prefix -o json\n\(1 change`).MatchString(got) {
			t.Errorf("%s: %s", form, got)
		}
	}
	for _, line := range []string{
		"watch --from 1 --count 1 -- orders/{a}/k", "watch --from 1 --count 1 orders/{a}/k --", "watch --from 1 --count 1 --prefix {a}/ -- orders",
	} {
		if got, _ := piped(t, c, 0, "", line); !strings.HasSuffix(got, "\t{a}/k\t= v\n") {
			t.Errorf("%s: %s", line, got)
		}
	}
}

func TestWatchEndsWithAFailedCommandAndCanRepeatItsChange(t *testing.T) {
	linktest.Large(t) // it starts processes
	t.Parallel()
	c := inMemory(t, 1)
	for _, mode := range []string{"cp", "ap"} {
		kvctl(t, c, 0, "keyspace", "create", mode, "--mode", mode)
		for _, key := range []string{"a", "b", "c"} {
			kvctl(t, c, 0, "put", mode+"/"+key, "v")
		}
		said := watchWith(t, c, 9, mode+"/ --from 1", `echo $KV_WATCH_KEY; [ $KV_WATCH_KEY = a ] || exit 9`)
		_, repeat, _ := strings.Cut(said, "again: ")
		if !strings.HasPrefix(said, "a\nb\nerror: ") {
			t.Errorf("%s: %s", mode, said)
		}
		if got := watchWith(t, c, 0, mode+"/ --count 1 "+repeat, `echo $KV_WATCH_KEY`); !strings.HasPrefix(got, "b\n") {
			t.Errorf("%s: %s", repeat, got)
		}
	}
	watchWith(t, c, 128+9, "cp/a --from 1", "kill -9 $$")
	kvctl(t, c, 2, "watch", "cp/absent", "--", "no-such-program")
	notAProgram := t.TempDir() + "/text"
	if err := os.WriteFile(notAProgram, []byte("echo only a shell runs this"), 0o700); err != nil {
		t.Fatal(err)
	}
	kvctl(t, c, 2, "watch", "cp/a", "--from", "1", "--", notAProgram)
}

func TestInterruptOfAWatchEndsItsCommand(t *testing.T) {
	linktest.Large(t) // it starts processes
	t.Parallel()
	c := inMemory(t, 1)
	kvctl(t, c, 0, "put", "orders/k", "v")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, in := io.Pipe()
	a, _, stderr := quiet(nil)
	a.target.Demo, a.ui.Out = c, in
	status := make(chan int, 1)
	go func() {
		defer in.Close()
		const script = `trap 'echo asked; exit 1' TERM; echo running; while sleep 0.01; do :; done`
		status <- a.execute(ctx, []string{"watch", "orders/k", "--from", "1", "--", "sh", "-c", script})
	}()
	var said []string
	for lines := bufio.NewScanner(out); lines.Scan(); interrupt() {
		said = append(said, lines.Text())
	}
	if got := <-status; got != 0 || fmt.Sprint(said) != "[running asked]" || !strings.HasSuffix(stderr.String(), "last change)\n(0 changes)\n") {
		t.Errorf("status %d, the command said %v, and kvctl\n%s", got, said, stderr)
	}
}

func TestDemoStartsNoProgramForAWatch(t *testing.T) {
	a, _, stderr := quiet(nil)
	a.ui.Prompt = new(cli.Prompt)
	if status := a.execute(t.Context(), strings.Fields("watch orders/ -- true")); status != 2 || !strings.Contains(stderr.String(), "starts no programs") {
		t.Errorf("status %d: %s", status, stderr)
	}
}
