package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// difference is an incompatible change since the last release.
type difference struct {
	message string
	// names identify the change. One list item of the changelog must have all of them.
	names []string
}

// actions holds the code spans of each list item under "Needs action" in the unreleased part of the changelog.
type actions [][]string

var (
	listItem = regexp.MustCompile(`(?m)^ *- `)
	codeSpan = regexp.MustCompile("`([^`]+)`")
)

func readActions() (actions, error) {
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	return parseActions(string(changelog)), err
}

func parseActions(changelog string) (all actions) {
	_, text, _ := strings.Cut(changelog, "\n## Unreleased\n")
	text, _, _ = strings.Cut(text, "\n## ")
	_, text, _ = strings.Cut(text, "\n### Needs action\n")
	text, _, _ = strings.Cut(text, "\n### ")
	for _, item := range listItem.Split(text, -1) {
		var spans []string
		for _, m := range codeSpan.FindAllStringSubmatch(item, -1) {
			spans = append(spans, strings.Join(strings.Fields(m[1]), " ")) // a span may continue on the next line
		}
		all = append(all, spans)
	}
	return all
}

// unnamed returns a line for each difference that no item names, sorted.
func (a actions) unnamed(differences []difference) (lines []string) {
	for _, d := range differences {
		if !slices.ContainsFunc(a, d.isNamedBy) {
			lines = append(lines, fmt.Sprintf("%s (write `%s` in one list item)", d.message, strings.Join(d.names, "` and `")))
		}
	}
	slices.Sort(lines)
	return lines
}

// isNamedBy reports whether spans has all names of the difference, either apart or joined by dots.
func (d difference) isNamedBy(spans []string) bool {
	if len(d.names) == 0 {
		return false
	}
	isMissing := func(name string) bool { return !slices.Contains(spans, name) }
	return !slices.ContainsFunc(d.names, isMissing) || slices.Contains(spans, strings.Join(d.names, "."))
}
