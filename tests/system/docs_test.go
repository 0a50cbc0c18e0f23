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
)

// TestDocsRun runs the console blocks of the README and of docs, page by page. Each line "$ kvctl
// …" must end with status 0, or with the status in its comment ("# exit 4"). A block may also compare
// files with cmp, call curl and redis-cli, and wait for a command that ends with "&" ("$ wait  # prints no WORD").
// The lines after a command, if there are any, must match its output: see outputMatches. After the comment
// "# in any order", both are sorted first.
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
	execCondition  = regexp.MustCompile(`^\[exec:\S+\] `)
	waitLine       = regexp.MustCompile(`^\$ wait\s+# prints no (\w+)$`)
)

// consoleScript returns the commands of a page as lines of a test script.
func consoleScript(t *testing.T, page, text string) (script []string) {
	for _, block := range consoleBlock.FindAllStringSubmatch(text, -1) {
		for _, example := range strings.Split(strings.TrimPrefix(block[1], "$ "), "\n$ ") {
			command, shown, _ := strings.Cut(example, "\n")
			steps := scriptLines("$ " + strings.TrimSpace(command))
			if steps == nil {
				t.Fatalf("%s: a console block has %q, which is not a kvctl command", page, command)
			}
			script = append(script, steps...)
			compare := "printed ordered"
			if strings.HasSuffix(command, "# in any order") {
				compare = "printed sorted"
			}
			if lines := outputLines(shown); len(lines) > 0 {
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
func scriptLines(line string) []string {
	if m := waitLine.FindStringSubmatch(line); m != nil {
		return []string{"wait", "stdout .", "! stdout " + m[1]}
	}
	command := strings.ReplaceAll(strings.TrimPrefix(line, "$ "), `"`, "'")
	switch {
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
	status := "0"
	if m := expectedStatus.FindStringSubmatch(command); m != nil {
		status, command = m[1], strings.TrimSuffix(command, m[0])
	}
	return []string{fmt.Sprintf("exits %s %s", status, command)}
}
