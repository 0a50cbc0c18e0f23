package system

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Each example of the page has a file, which the text before it names, and the output of commands.
func TestHistoriesPageRuns(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs", "histories.md"))
	if err != nil {
		t.Fatal(err)
	}
	dir, commands := t.TempDir(), 0
	for _, example := range regexp.MustCompile("(?s)\n`([a-z]+[.][a-z]+)` (?:has|is).*?```(?:edn|log|json)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		if err := os.WriteFile(filepath.Join(dir, example[1]), []byte(example[2]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, block := range regexp.MustCompile("(?s)```text\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		for _, run := range strings.Split(block[1], "$ kvctl ")[1:] {
			args, want, _ := strings.Cut(run, "\n")
			cmd := exec.CommandContext(t.Context(), kvctl(t), strings.Fields(args)...)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "NO_COLOR=1")
			out, err := cmd.Output()
			if failed := (*exec.ExitError)(nil); errors.As(err, &failed) && failed.ExitCode() != 7 || string(out) != want {
				t.Errorf("kvctl %s: %v\n%s\nwant\n%s", args, err, out, want)
			}
			commands++
		}
	}
	if commands < 5 {
		t.Errorf("only %d commands were found", commands)
	}
}
