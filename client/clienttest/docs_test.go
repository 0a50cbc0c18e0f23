package clienttest_test

import (
	"os"
	"strings"
	"testing"
)

// The pages show code that is here, and runs.
func TestTutorialsShowTestedCode(t *testing.T) {
	for name, files := range map[string][]string{"go-client.md": {"first_test.go", "guide_test.go", "appbugs_test.go", "tutorial_test.go"}, "testing.md": {"../../jepsen-lite/check/tutorial_test.go"}} {
		page, err := os.ReadFile("../../docs/" + name)
		if err != nil {
			t.Fatal(err)
		}
		var code []byte
		for _, file := range files {
			text, err := os.ReadFile(file)
			must(t, err)
			code = append(code, text...)
		}
		blocks := strings.Split(string(page), "```go\n")[1:]
		if len(blocks) < 5 {
			t.Fatalf("%s has %d blocks of Go", name, len(blocks))
		}
		for _, block := range blocks {
			block, _, _ = strings.Cut(block, "```")
			block = strings.TrimPrefix(block, "package shop\n") // the reader's package has another name
			if !strings.Contains(string(code), block) {
				t.Errorf("this is in %s, and not in the code:\n%s", name, block)
			}
		}
	}
}
