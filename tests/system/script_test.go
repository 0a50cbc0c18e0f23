package system

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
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
		Cmds: scriptCommands,
	})
}

// scriptCommands are available to scripts in addition to the commands of testscript.
var scriptCommands = map[string]func(*testscript.TestScript, bool, []string){
	"exits": exits, "printed": printed, "unchecked": unchecked, "addresses": addresses, "closed": closedAddress, "damage": damage,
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
