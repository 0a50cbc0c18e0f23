package system

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/tests/internal/pastetest"
)

// TestDocsRun runs the console blocks of the README and of docs, page by page. Each command must be fit for
// pasting. The lines after it, if there are any, must match its output (see outputMatches), and they determine its
// exit status (see shownStatus). Besides kvctl, a block may run cmp, curl and redis-cli. It may also start kvctl bench
// with "&", and then "wait" requires that no request of that load has failed.
func TestDocsRun(t *testing.T) {
	linktest.Long(t)
	runManual(t, root, asShown)
}

// example is a command of a console block.
type example struct {
	command, shown string
	// unchecked means that the command runs, but may have any exit status and output.
	unchecked bool
}

func asShown(e example) example { return e }

// runManual runs the console blocks of the manual in source. It passes each example through adapt.
func runManual(t *testing.T, source string, adapt func(example) example) {
	dir := t.TempDir()
	pages := []string{filepath.Join(source, "README.md")}
	err := filepath.WalkDir(filepath.Join(source, "docs"), func(path string, _ fs.DirEntry, err error) error {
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
		lines := consoleScript(t, page, string(text), adapt)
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
	consoleBlock  = regexp.MustCompile("(?s)```console\n(.*?)```")
	execCondition = regexp.MustCompile(`^\[exec:\S+\] `)
	// siblings matches the note below concurrent values, which are printed in any order.
	siblings = regexp.MustCompile(`(?m)^\(\d+ concurrent values`)
)

// failures lists the lines of output that stand for an exit status other than 0.
var failures = []struct {
	line   *regexp.Regexp
	status int
}{
	{regexp.MustCompile(`(?m)^\S+ is absent$`), 3},
	{regexp.MustCompile(`(?m)^error: Unavailable:`), 4},
	{regexp.MustCompile(`(?m)^error: Conflict:`), 5},
	{regexp.MustCompile(`(?m)^(✗|not checked:) `), 7},
}

// shownStatus returns the exit status that a reader expects from the output that a page shows.
func shownStatus(shown string) int {
	for _, f := range failures {
		if f.line.MatchString(shown) {
			return f.status
		}
	}
	return 0
}

// consoleScript returns the commands of a page as lines of a test script.
func consoleScript(t *testing.T, page, text string, adapt func(example) example) (script []string) {
	for _, block := range consoleBlock.FindAllStringSubmatch(text, -1) {
		for part := range strings.SplitSeq(strings.TrimPrefix(block[1], "$ "), "\n$ ") {
			command, shown, _ := strings.Cut(part, "\n")
			if err := pastetest.Check(command); err != nil {
				t.Fatalf("%s: %v", page, err)
			}
			e := adapt(example{command: strings.TrimSpace(command), shown: shown})
			if e.unchecked {
				script = append(script, "unchecked "+strings.ReplaceAll(e.command, `"`, "'"))
				continue
			}
			steps := scriptLines("$ "+e.command, shownStatus(e.shown))
			if steps == nil {
				t.Fatalf("%s: a console block has %q, which is not a kvctl command", page, command)
			}
			script = append(script, steps...)
			compare := "printed ordered"
			if siblings.MatchString(e.shown) {
				compare = "printed sorted"
			}
			if lines := outputLines(e.shown); len(lines) > 0 {
				script = append(script, execCondition.FindString(steps[0])+compare+scriptArguments(lines))
			}
		}
	}
	return script
}

// scriptArguments quotes each text as an argument of a script command, with a space before it.
func scriptArguments(texts []string) (args string) {
	for _, text := range texts {
		args += " '" + strings.ReplaceAll(text, "'", "''") + "'"
	}
	return args
}

// scriptLines translates a line of a console block. It returns nil if it cannot.
func scriptLines(line string, status int) []string {
	command := strings.ReplaceAll(strings.TrimPrefix(line, "$ "), `"`, "'")
	switch {
	case line == "$ wait":
		return []string{"wait", "stdout .", "! stdout errors_by_code"}
	case strings.HasPrefix(line, "$ cmp "):
		return []string{command}
	case strings.HasPrefix(line, "$ curl "):
		return []string{"[exec:curl] exec curl --fail --no-progress-meter" + strings.TrimPrefix(command, "curl")}
	case strings.HasPrefix(line, "$ redis-cli "):
		return []string{"[exec:redis-cli] exec redis-cli -e" + strings.TrimPrefix(command, "redis-cli")}
	case !strings.HasPrefix(line, "$ kvctl "):
		return nil
	case strings.HasSuffix(line, " &"):
		return []string{"exec " + command}
	}
	return []string{fmt.Sprintf("exits %d %s", status, command)}
}
