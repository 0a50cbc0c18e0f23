package tidy

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// findAll returns the matches of a pattern in a file of the repository.
func findAll(t *testing.T, file, pattern string) [][]string {
	t.Helper()
	matches := regexp.MustCompile(pattern).FindAllStringSubmatch(read(t, filepath.Join(root, file)), -1)
	if len(matches) == 0 {
		t.Fatalf("%s has no match of %s", file, pattern)
	}
	return matches
}

// releaseRows returns the rows of the manual's table, newest first. Each has the number at index 1 and the commit at 2.
func releaseRows(t *testing.T) [][]string {
	t.Helper()
	return findAll(t, "docs/compatibility.md", `(?m)^\| (\d+\.\d+\.\d+) \| ([0-9a-f]{7,}) \|`)
}

func TestListsOfReleasesAgree(t *testing.T) {
	rows := releaseRows(t)
	headings := findAll(t, "CHANGELOG.md", `(?m)^## (\S+) - `)
	checked := findAll(t, "tools/compat/released.go", `\{"([\d.]+)", "([0-9a-f]{40})"\}`)
	slices.Reverse(checked)
	if !slices.EqualFunc(rows, headings, func(row, heading []string) bool { return row[1] == heading[1] }) {
		t.Errorf("the manual has the releases %q, and the changelog %q", rows, headings)
	}
	if !slices.EqualFunc(rows, checked, func(row, r []string) bool { return row[1] == r[1] && strings.HasPrefix(r[2], row[2]) }) {
		t.Errorf("the manual has the releases %q, and tools/compat %q", rows, checked)
	}

	next := findAll(t, "internal/server/node/VERSION", `^v(\S+)-dev\n$`)[0][1]
	findAll(t, "docs/compatibility.md", `(?m)^\| `+regexp.QuoteMeta(next)+`-dev \| not released \|`)
	if slices.ContainsFunc(rows, func(row []string) bool { return row[1] == next }) {
		t.Errorf("%s is released, so internal/server/node/VERSION needs the next number", next)
	}
}

func TestManualNamesReleasesByNumber(t *testing.T) {
	rows := releaseRows(t)
	for _, page := range markdownFiles(t) {
		text := read(t, page)
		for _, row := range rows {
			if strings.Contains(strings.Replace(text, row[0], "", 1), row[2][:7]) {
				t.Errorf("%s names the commit %s; write %s", page, row[2], row[1])
			}
		}
	}
}
