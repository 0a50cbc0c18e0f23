package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

func TestSplitWords(t *testing.T) {
	for text, want := range map[string]string{
		"":                      "",
		"  a  b\tc ":            "a|b|c",
		`put o/k "two words"`:   "put|o/k|two words",
		`put o/k 'say "hi"' ""`: `put|o/k|say "hi"|`,
		`net partition 'n1|n2'`: "net|partition|n1|n2",
		`pre"fix ed" post`:      "prefix ed|post",
		`'it'\''s' it\'s`:       "it's|it's",
		`"a \"b\" \\ \c" 'd\'`:  `a "b" \ \c|d\`,
		`two\ words \\ end\`:    `two words|\|end\`,
	} {
		words, err := splitWords(text)
		if got := strings.Join(words, "|"); err != nil || got != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{`put "open`, `'it\'s'`, `"open\"`} {
		if _, err := splitWords(text); err == nil {
			t.Errorf("%s has an open quote, and is accepted", text)
		}
	}
}

// Every command that the web page offers to copy works in the demo's shell and does what the page
// says. On that page the value of a key is its own name.
func TestTheShellTakesWhatThePageShows(t *testing.T) {
	c := inMemory(t, 5)
	kvctl(t, c, 0, "keyspace", "create", "carts", "--mode", "ap", "--replicas", "5", "--conflict", "siblings")
	shown, err := os.ReadFile(filepath.Join("..", "..", "internal", "frontend", "webui", "testdata", "commands.txt"))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(shown)) {
		line = strings.TrimSuffix(line, "\n")
		words, err := splitWords(line)
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		words = words[1:]
		do, key, _ := strings.Cut(strings.Join(words[:2], " "), "/")
		switch do {
		case "lab run": // for another terminal
			if err := parses(line); err != nil {
				t.Errorf("%s: %v", line, err)
			}
			continue
		case "put carts", "conflicts resolve":
			words = slices.Insert(words, 2, "--w", "all") // the next may enter elsewhere
		}
		said := kvctl(t, c, 0, words...)
		if words[0] == "get" && !strings.HasPrefix(said, key+"\n") {
			t.Errorf("%s: %s", line, said)
		}
		if words[0] == "net" {
			kvctl(t, c, 0, "net", "heal")
		}
	}
}

// In the demo's shell Ctrl-C ends only the command, and the shell executes the next line.
func TestCtrlCEndsACommandOfTheShellAndNotTheDemo(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a process cannot interrupt itself")
	}
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt) // as main does
	defer stop()
	in, typed, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	said, out, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	d := &demo{app: &app{in: in, out: out, err: io.Discard, getenv: func(string) string { return "" }}}
	c, err := localcluster.NewMemory(ctx, memoryConfig(3, 1))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	d.cluster = c
	if err := d.create(ctx); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- errors.Join(d.shell(ctx, 0), in.Close(), out.Close()) }()
	lines := bufio.NewScanner(said)
	answers := func(line, want string) {
		fmt.Fprintln(typed, line)
		for lines.Scan() {
			if strings.HasPrefix(lines.Text(), "kvctl> "+want) {
				return
			}
		}
		t.Fatalf("the shell ended before it answered %q with %q", line, want)
	}
	answers("put orders/k v", "ok")
	answers("watch orders --all --from 1", "") // its first change
	self, err := os.FindProcess(os.Getpid())
	if err == nil {
		err = self.Signal(os.Interrupt)
	}
	if err != nil {
		t.Fatal(err)
	}
	answers("get orders/k", "v")
	fmt.Fprintln(typed, "exit")
	if err := errors.Join(<-ended, typed.Close(), said.Close()); err != nil {
		t.Error(err)
	}
}
