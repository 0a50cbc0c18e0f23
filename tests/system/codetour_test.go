package system

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// experiment matches a block of the code tour that turns on a planted bug: the bug, and the arguments with their output.
var experiment = regexp.MustCompile("(?s)```text\n\\$ KV_MUTANT=(\\w+) \\./kvctl-mutants (.*?)```")

// TestMutantsOfTheCodeTourAreCaught runs the experiments of each chapter, and compares their output as TestDocsRun does.
func TestMutantsOfTheCodeTourAreCaught(t *testing.T) {
	if !mutant.Enabled {
		t.Skip("no bugs are planted in this build: go test -tags mutants")
	}
	chapters, err := filepath.Glob(filepath.Join(root, "docs", "code-tour-*.md"))
	if err != nil || len(chapters) == 0 {
		t.Fatalf("found %d chapters: %v", len(chapters), err)
	}
	dir := t.TempDir()
	for _, chapter := range chapters {
		text, err := os.ReadFile(chapter)
		if err != nil {
			t.Fatal(err)
		}
		blocks := experiment.FindAllStringSubmatch(string(text), -1)
		if len(blocks) == 0 || len(blocks) != strings.Count(string(text), "KV_MUTANT=") {
			t.Fatalf("%s lacks an experiment, or has one that cannot be run", chapter)
		}
		var script []string
		for _, m := range blocks {
			script = append(script, "env "+mutant.Switch(m[1]))
			script = append(script, consoleScript(t, chapter, "```console\n$ kvctl "+m[2]+"```", asShown)...)
		}
		name := strings.TrimSuffix(filepath.Base(chapter), ".md") + ".txt"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(strings.Join(script, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	runScripts(t, dir)
}
