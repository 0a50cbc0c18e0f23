package redistest

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// DocumentedCommands returns the commands that docs/redis.md lists. path is that of the page.
func DocumentedCommands(t *testing.T, path string) (names []string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Commands\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, found := range regexp.MustCompile("`([A-Z]+)[A-Z ]*`").FindAllStringSubmatch(section, -1) {
		names = append(names, found[1])
	}
	slices.Sort(names)
	return slices.Compact(names)
}
