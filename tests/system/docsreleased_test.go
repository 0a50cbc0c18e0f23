package system

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// The tests in this file check that programs which follow the manual of the last release keep working.
// tools/compat/README.md has the rules.

// compat runs a command of tools/compat, and returns its output.
func compat(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"run", "./compat"}, args...)...)
	cmd.Dir, cmd.Stderr = filepath.Join(root, "tools"), t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return strings.TrimSpace(string(out))
}

// namedChanges returns the code spans under "Needs action" in the unreleased part of the changelog.
func namedChanges(t *testing.T) []string { return strings.Split(compat(t, "named"), "\n") }

// It must not run in parallel with TestDocsRun, because some pages use fixed ports.
func TestLastManualConsoleBlocks(t *testing.T) {
	linktest.Long(t)
	for _, program := range []string{"curl", "redis-cli"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Fatalf("the manual needs a program: %v", err)
		}
	}
	runManual(t, compat(t, "source"), asPromised(namedChanges(t)))
}

var (
	errorWording = regexp.MustCompile(`(?m)^(error: \w+:) .*$`)
	hintWording  = regexp.MustCompile(`(?ms)^ *try: .*`)
)

// asPromised reduces an example to what a later release must keep. An error keeps its code and has a hint, but both
// may be reworded. A command that is in named may differ in any way.
func asPromised(named []string) func(example) example {
	return func(e example) example {
		e.shown = errorWording.ReplaceAllString(e.shown, "$1 "+ellipsis)
		e.shown = hintWording.ReplaceAllString(e.shown, "try: "+ellipsis+"\n"+ellipsis)
		e.unchecked = slices.Contains(named, e.command)
		return e
	}
}

func TestOnlyWordingOfErrorsMayDiffer(t *testing.T) {
	shown := outputLines(asPromised(nil)(example{shown: "error: Conflict: the key exists.\ntry: kvctl get\n  or wait\n"}).shown)
	for printed, want := range map[string]bool{
		"error: Conflict: other words\ntry: something else":   true,
		"error: Unavailable: the key exists.\ntry: kvctl get": false,
		"error: Conflict: the key exists.":                    false,
	} {
		if got := outputMatches(shown, nil, outputLines(printed)); got != want {
			t.Errorf("%q matches %q: got %v", printed, shown, got)
		}
	}
}

func TestChangedCommandPassesOnlyIfItIsNamed(t *testing.T) {
	for _, block := range []string{"$ kvctl explain strong\nother output\n", "$ kvctl explain strong --removed\n"} {
		command, _, _ := strings.Cut(strings.TrimPrefix(block, "$ "), "\n")
		for name, wantFailure := range map[string]bool{command: false, "kvctl explain": true} {
			if run := runBlock(t, block, asPromised([]string{name})); run.failed != wantFailure {
				t.Errorf("with %q in the changelog, %q failed: %v\n%s", name, block, run.failed, run.log)
			}
		}
	}
}

// pageTests lists the test files of the last release from which its pages take their Go blocks. They use the helpers
// in the checkout's other test files.
var pageTests = []struct {
	page, dir string
	files     []string
}{
	{"docs/go-client.md", "client/clienttest", []string{"first_test.go", "guide_test.go", "appbugs_test.go", "tutorial_test.go"}},
	{"docs/testing.md", "jepsen-lite/check", []string{"tutorial_test.go"}},
}

func TestLastManualGoExamples(t *testing.T) {
	linktest.Long(t)
	source, named := compat(t, "source"), namedChanges(t)
	overlay := releasedExamples(t, source)
	goCommand := func(verb, dir string, flags ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "go", slices.Concat([]string{verb, "-overlay", overlay}, flags, []string{"./" + dir})...)
		cmd.Dir = root
		return cmd
	}
	runTests := func(dir string, files ...string) error {
		pattern := testPattern(t, filepath.Join(source, dir), files)
		out, err := goCommand("test", dir, "-v", "-vet=off", "-count=1", "-run", pattern).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "--- PASS") {
			return errors.Join(fmt.Errorf("the tests in %s have not passed:\n%s", dir, out), err)
		}
		return nil
	}
	check := func(name string, run func() error) {
		t.Run(name, func(t *testing.T) {
			if err := run(); err != nil && !slices.Contains(named, name) {
				t.Errorf("%v\nUndo the change, or give its upgrade step and `%s` under \"Needs action\" in CHANGELOG.md.", err, name)
			}
		})
	}
	for _, p := range pageTests {
		check(p.page, func() error { return runTests(p.dir, p.files...) })
	}
	check("examples/shop", func() error { return runTests("examples/shop", "shop_test.go") })
	for _, dir := range []string{"examples/levels", "examples/election", "examples/config"} {
		check(dir, func() error {
			return compareWithPage(filepath.Join(source, "examples", "README.md"), "go run ./"+dir, goCommand("run", dir))
		})
	}
}

var testFunction = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// testPattern returns a value of -run that selects the tests in some files of a folder.
func testPattern(t *testing.T, dir string, files []string) string {
	var names []string
	for _, file := range files {
		code, err := os.ReadFile(filepath.Join(dir, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range testFunction.FindAllStringSubmatch(string(code), -1) {
			names = append(names, m[1])
		}
	}
	return "^(" + strings.Join(names, "|") + ")$"
}

// releasedExamples writes a file for the go command's flag -overlay, and returns its path. It replaces the folder
// examples, and the files of pageTests, by those in source. Unlike a module that requires the checkout,
// an overlay shares the compiled packages with other tests.
func releasedExamples(t *testing.T, source string) string {
	replace := map[string]string{} // paths are relative to root, and "" hides a file
	for _, file := range exampleFiles(t, root) {
		replace[file] = ""
	}
	for _, file := range exampleFiles(t, source) {
		replace[file] = filepath.Join(source, file)
	}
	for _, p := range pageTests {
		for _, file := range p.files {
			replace[p.dir+"/"+file] = filepath.Join(source, p.dir, file)
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// exampleFiles returns the Go files below the folder examples, with paths from the module's directory.
func exampleFiles(t *testing.T, module string) (files []string) {
	err := fs.WalkDir(os.DirFS(module), "examples", func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(path, ".go") {
			files = append(files, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
