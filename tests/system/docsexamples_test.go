package system

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The examples in this file need input files or a clone, so TestDocsRun cannot run them.

// expectShownOutput runs cmd, and compares its output with the lines after "$ command" on a page of the manual.
func expectShownOutput(t *testing.T, page, command string, cmd *exec.Cmd) {
	t.Helper()
	if err := compareWithPage(filepath.Join(root, "docs", page), command, cmd); err != nil {
		t.Error(err)
	}
}

// compareWithPage is expectShownOutput for a page at any path. It returns the difference.
func compareWithPage(page, command string, cmd *exec.Cmd) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	_, shown, found := strings.Cut(string(text), "\n$ "+command+"\n")
	if !found {
		return fmt.Errorf("%s lacks the command %q", page, command)
	}
	shown, _, _ = strings.Cut(shown, "```")
	shown, _, _ = strings.Cut(shown, "\n$ ")
	out, err := cmd.CombinedOutput()
	if err != nil || !outputMatches(outputLines(shown), outputLines(string(out)), nil) {
		return errors.Join(fmt.Errorf("%s shows:\n%s\n%s printed:\n%s", page, shown, command, out), err)
	}
	return nil
}

func TestGradingExample(t *testing.T) {
	cmd := commandAt(t, t.TempDir(), kvctl(t), "lab", "grade", "handed-in")
	cmd.Dir = t.TempDir()
	if err := os.CopyFS(filepath.Join(cmd.Dir, "handed-in"), os.DirFS("testdata/handed-in")); err != nil {
		t.Fatal(err)
	}
	expectShownOutput(t, "challenges.md", "kvctl lab grade handed-in", cmd)
}

func TestExerciseExample(t *testing.T) {
	clone, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	cmd := commandAt(t, t.TempDir(), kvctl(t), "lab", "exercise", "seats", "../seats", "--source", clone)
	cmd.Dir = t.TempDir() // its parent also belongs to this test
	expectShownOutput(t, "exercises.md", "go run ./cmd/kvctl lab exercise seats ../seats", cmd)
}

func TestDeterministicSimulationExample(t *testing.T) {
	linktest.Long(t)
	if _, err := exec.LookPath("node"); err != nil {
		t.Skip("it needs Node.js")
	}
	const args = "run ./jepsen-lite/dst -w bank --nemesis partition,kill --rate 50 --seed 7"
	cmd := exec.CommandContext(t.Context(), "go", append(strings.Fields(args), "--report", t.TempDir())...)
	cmd.Dir = root
	expectShownOutput(t, "testing.md", "go "+args, cmd)
}

func TestExamplePrograms(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"levels", "election", "config"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "go", "run", "./examples/"+name)
			cmd.Dir = root
			expectShownOutput(t, "../examples/README.md", "go run ./examples/"+name, cmd)
		})
	}
}
