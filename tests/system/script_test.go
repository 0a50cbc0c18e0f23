package system

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// TestScripts runs the scripts in testdata.
func TestScripts(t *testing.T) { runScripts(t, "testdata") }

// TestMutantsAreCaughtInRealTime runs the scripts that need a build with planted bugs.
func TestMutantsAreCaughtInRealTime(t *testing.T) {
	if !mutant.Enabled {
		t.Skip("no bugs are planted in this build: go test -tags mutants")
	}
	runScripts(t, filepath.Join("testdata", "mutants"))
}

// TestDocsRun runs the console blocks of the README and of docs, page by page. Each line "$ kvctl
// …" must end with status 0, or with the status in its comment ("# exit 4"). A block may also compare
// files with cmp, call curl and redis-cli, and wait for a command that ends with "&" ("$ wait  # prints no WORD").
func TestDocsRun(t *testing.T) {
	linktest.Long(t)
	dir := t.TempDir()
	pages := []string{filepath.Join(root, "README.md")}
	err := filepath.WalkDir(filepath.Join(root, "docs"), func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	commands := 0
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		lines := consoleScript(t, page, string(text))
		if commands += len(lines); len(lines) == 0 {
			continue
		}
		name := strings.TrimSuffix(filepath.Base(page), ".md") + ".txt"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if commands < 20 {
		t.Errorf("only %d commands were found in %d pages", commands, len(pages))
	}
	runScripts(t, dir)
}

var (
	consoleBlock   = regexp.MustCompile("(?s)```console\n(.*?)```")
	expectedStatus = regexp.MustCompile(`\s+# exit (\d+)$`)
	waitLine       = regexp.MustCompile(`^\$ wait\s+# prints no (\w+)$`)
)

// consoleScript returns the commands of a page as lines of a test script.
func consoleScript(t *testing.T, page, text string) (script []string) {
	for _, block := range consoleBlock.FindAllStringSubmatch(text, -1) {
		for line := range strings.Lines(block[1]) {
			steps := scriptLines(strings.TrimSpace(line))
			if steps == nil {
				t.Fatalf("%s: a console block has %q, which is not a kvctl command", page, line)
			}
			script = append(script, steps...)
		}
	}
	return script
}

// scriptLines translates a line of a console block. It returns nil if it cannot.
func scriptLines(line string) []string {
	if m := waitLine.FindStringSubmatch(line); m != nil {
		return []string{"wait", "stdout .", "! stdout " + m[1]}
	}
	command := strings.ReplaceAll(strings.TrimPrefix(line, "$ "), `"`, "'")
	switch {
	case strings.HasPrefix(line, "$ cmp "):
		return []string{command}
	case strings.HasPrefix(line, "$ curl "):
		return []string{"[exec:curl] exec curl --fail" + strings.TrimPrefix(command, "curl")}
	case strings.HasPrefix(line, "$ redis-cli "):
		return []string{"[exec:redis-cli] exec redis-cli -e" + strings.TrimPrefix(command, "redis-cli")}
	case !strings.HasPrefix(line, "$ kvctl "):
		return nil
	case strings.HasSuffix(line, " &"):
		return []string{"exec " + command}
	}
	status := "0"
	if m := expectedStatus.FindStringSubmatch(command); m != nil {
		status, command = m[1], strings.TrimSuffix(command, m[0])
	}
	return []string{fmt.Sprintf("exits %s %s", status, command)}
}

// root is the directory of the root module.
var root = filepath.Join("..", "..")

// runScripts runs the scripts in a folder. Each has a KV_HOME of its own, and its clusters are
// stopped at its end.
func runScripts(t *testing.T, dir string) {
	t.Helper()
	histories, err := filepath.Abs(filepath.Join(root, "jepsen-lite", "check", "testdata"))
	if err != nil {
		t.Fatal(err)
	}
	program := kvctl(t)
	testscript.Run(t, testscript.Params{
		Dir: dir,
		Setup: func(env *testscript.Env) error {
			env.Setenv(coverDir, os.Getenv(coverDir))
			home := filepath.Join(env.WorkDir, "home")
			env.Setenv("PATH", filepath.Dir(program)+string(filepath.ListSeparator)+env.Getenv("PATH"))
			env.Setenv("KV_HOME", home)
			env.Setenv("HISTORIES", histories)
			env.Setenv("PROGRAM", program) // a file that is not text
			env.Setenv("NO_COLOR", "1")
			env.Defer(func() { stopClusters(t, home) })
			return nil
		},
		Condition: func(name string) (bool, error) {
			return map[string]bool{"race": slices.Contains(buildFlags(), "-race=true"), "mutants": mutant.Enabled, "long": linktest.IsLong()}[name], nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"exits": exits, "addresses": addresses, "closed": closedAddress, "damage": damage},
	})
}

// addresses sets each variable to a free local address.
func addresses(ts *testscript.TestScript, neg bool, names []string) {
	if neg {
		ts.Fatalf("usage: addresses NAME…")
	}
	for _, name := range names {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		ts.Check(err)
		defer l.Close() // not before all are taken, so that they differ
		ts.Setenv(name, l.Addr().String())
	}
}

// closedAddress sets a variable to a local address that refuses connections until the end of the script.
func closedAddress(ts *testscript.TestScript, neg bool, names []string) {
	if neg || len(names) != 1 {
		ts.Fatalf("usage: closed NAME")
	}
	addr, release, err := linktest.Reserve()
	ts.Check(err)
	ts.Defer(release)
	ts.Setenv(names[0], addr)
}

// damage changes a letter of a value in the data directory of a stopped node.
func damage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: damage DIR KEY VALUE")
	}
	e, err := engine.Open(engine.Config{Dir: args[0]})
	ts.Check(err)
	defer func() { ts.Check(e.Close()) }()
	for id := range uint64(100) {
		s := e.Space(store.GroupID{Keyspace: id}, 'a')
		row, found, err := s.Get([]byte("k" + args[1]))
		ts.Check(err)
		at := strings.Index(string(row), args[2])
		if !found || at < 0 {
			continue
		}
		row[at] ^= 1
		b := s.Batch()
		b.Set([]byte("k"+args[1]), row)
		ts.Check(b.Commit(true))
		return
	}
	ts.Fatalf("no keyspace has %s=%s", args[1], args[2])
}

// exits runs a program and checks that its exit status is one of those given, "4" or "4|6". Every
// error must end with a hint.
func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits STATUS PROGRAM ARGUMENT…")
	}
	err := ts.Exec(args[1], args[2:]...)
	status := 0
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		status = exit.ExitCode()
	} else if err != nil {
		ts.Fatalf("%v", err)
	}
	if !strings.Contains("|"+args[0]+"|", "|"+strconv.Itoa(status)+"|") {
		ts.Fatalf("exit status %d, want %s", status, args[0])
	}
	stdout, stderr := ts.ReadFile("stdout"), ts.ReadFile("stderr")
	lastLine := stderr[strings.LastIndex(strings.TrimSpace(stderr), "\n")+1:]
	advised := strings.Contains(lastLine, "try: ") || strings.Contains(stdout, `"try":"`)
	answered := status == 0 || status == 7 || strings.Contains(stdout, `"outcome":"ok"`)
	if !answered && !advised {
		ts.Fatalf("exit status %d without a try line:\n%s%s", status, stdout, stderr)
	}
}
