package tidy

import (
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// findAll returns what a pattern captures in a file of the repository.
func findAll(t *testing.T, file, pattern string) (captured []string) {
	t.Helper()
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(read(t, filepath.Join(root, file)), -1) {
		captured = append(captured, m[1])
	}
	if len(captured) == 0 {
		t.Fatalf("%s has no match of %s", file, pattern)
	}
	return captured
}

func TestChecksCompareWithTheLastRelease(t *testing.T) {
	released := findAll(t, "CHANGELOG.md", `(?m)^## (\S+) - `)
	for file, pattern := range map[string]string{
		"tools/compat/released.go": `\{"([\d.]+)", "[0-9a-f]{40}"\},\n\}`,
		"bench/programs.go":        `const release = "(.+)"`,
	} {
		if last := findAll(t, file, pattern)[0]; last != released[0] {
			t.Errorf("the last release is %s in %s, and %s in the changelog", last, file, released[0])
		}
	}
	if next := findAll(t, "internal/server/node/VERSION", `^v(\S+)-dev\n$`)[0]; slices.Contains(released, next) {
		t.Errorf("%s is released, so internal/server/node/VERSION needs the next number", next)
	}
}
