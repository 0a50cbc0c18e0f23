package tidy

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	links    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	headings = regexp.MustCompile(`(?m)^#+ (.+)$`)
	fences   = regexp.MustCompile("(?s)```.*?```")
	noAnchor = regexp.MustCompile(`[^\p{L}\p{N} _-]`)
)

// TestDocsLinksResolve checks every relative link between pages, with its anchor, and that every
// page of docs is linked from another page.
func TestDocsLinksResolve(t *testing.T) {
	docs := filepath.Join(root, "docs")
	linked := map[string]bool{filepath.Join(docs, "README.md"): true}
	pages := markdownFiles(t)
	for _, page := range pages {
		for _, m := range links.FindAllStringSubmatch(fences.ReplaceAllString(read(t, page), ""), -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			if strings.Contains(m[1], "://") || strings.HasPrefix(m[1], "mailto:") {
				continue
			}
			to := filepath.Join(filepath.Dir(page), file)
			if file == "" {
				to = page
			}
			if _, err := os.Stat(to); err != nil {
				t.Errorf("%s: %s does not exist", page, m[1])
			} else if anchor != "" && !strings.Contains(anchorsOf(read(t, to)), "#"+anchor+"\n") {
				t.Errorf("%s: %s has no heading for #%s", page, to, anchor)
			}
			linked[to] = linked[to] || to != page
		}
	}
	for _, page := range pages {
		if strings.HasPrefix(page, docs) && !linked[page] {
			t.Errorf("no page links to %s", page)
		}
	}
}

func TestDocsOfAReleaseLinkOnlyToShippedFiles(t *testing.T) {
	_, texts, _ := strings.Cut(read(t, filepath.Join(root, "tools", "dist", "release.go")), "var texts = ")
	texts, _, _ = strings.Cut(texts, "}")
	shipped := func(file string) bool {
		name, _ := filepath.Rel(root, file)
		for name != "." && !strings.Contains(texts, `"`+filepath.ToSlash(name)+`"`) {
			name = filepath.Dir(name)
		}
		return name != "."
	}
	if !shipped(filepath.Join(root, "docs")) {
		t.Fatalf("a release has only %s", texts)
	}
	for _, page := range markdownFiles(t) {
		for _, m := range links.FindAllStringSubmatch(fences.ReplaceAllString(read(t, page), ""), -1) {
			file, _, _ := strings.Cut(m[1], "#")
			if shipped(page) && file != "" && !strings.Contains(file, ":") && !shipped(filepath.Join(filepath.Dir(page), file)) {
				t.Errorf("%s links to %s, which tools/dist does not ship", page, file)
			}
		}
	}
}

// sourcePath matches a file or folder of the repository in a code span.
var sourcePath = regexp.MustCompile("`((?:client|cmd|internal|jepsen-lite|proto|store|tests|web)/[a-z0-9_/.-]+)`")

// TestDocsNameFilesThatExist accepts paths from the root, and from the folder of the page.
func TestDocsNameFilesThatExist(t *testing.T) {
	for _, page := range markdownFiles(t) {
		if filepath.Base(page) == "CHANGELOG.md" { // it must name removed packages
			continue
		}
		for _, m := range sourcePath.FindAllStringSubmatch(read(t, page), -1) {
			_, fromRoot := os.Stat(filepath.Join(root, m[1]))
			_, fromPage := os.Stat(filepath.Join(filepath.Dir(page), m[1]))
			if fromRoot != nil && fromPage != nil && m[1] != "store/latest" { // Jepsen's folder of results
				t.Errorf("%s: %s does not exist", page, m[1])
			}
		}
	}
}

func markdownFiles(t *testing.T) (pages []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (d.Name() == "node_modules" || len(d.Name()) > 2 && d.Name()[0] == '.') {
			return filepath.SkipDir
		}
		if strings.HasSuffix(path, ".md") {
			pages = append(pages, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// anchorsOf returns the anchors that GitHub makes of the headings of a page, one a line.
func anchorsOf(text string) (all string) {
	for _, m := range headings.FindAllStringSubmatch(fences.ReplaceAllString(text, ""), -1) {
		all += "#" + strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") + "\n"
	}
	return all
}

func read(t *testing.T, page string) string {
	t.Helper()
	b, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
