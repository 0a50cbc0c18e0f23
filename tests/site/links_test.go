package site

import (
	"html"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var links = regexp.MustCompile(`(?:href|src)="([^"]*)"`)

// Every link within the site leads to a file, and to an element of it if it has an anchor.
func TestLinksOfTheSiteLeadSomewhere(t *testing.T) {
	dir := t.TempDir()
	build(t, dir, []string{"causality"}, Program{})
	site, checked := os.DirFS(dir), 0
	err := fs.WalkDir(site, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".html") {
			return err
		}
		text, _, _ := strings.Cut(read(t, site, name), `<main id="main" hidden>`) // the program answers the links in there
		for _, m := range links.FindAllStringSubmatch(text, -1) {
			link := html.UnescapeString(m[1])
			if strings.Contains(link, "://") || strings.HasPrefix(link, "data:") {
				continue
			}
			checked++
			file, anchor, _ := strings.Cut(link, "#")
			to := name
			if file != "" {
				to = path.Join(path.Dir(name), file)
			}
			if to == "try.html" { // its fragments name views, which its script creates
				anchor = ""
			}
			if text := read(t, site, to); anchor != "" && !strings.Contains(text, `id="`+anchor+`"`) {
				t.Errorf("%s: nothing has the anchor of %s", name, link)
			}
		}
		return nil
	})
	if err != nil || checked < 50 {
		t.Errorf("%d links were checked, %v", checked, err)
	}
	const source = "source/store/cp/read.go.html"
	if !strings.Contains(read(t, site, "manual/code-tour-1-cp.html"), `href="../`+source+`"`) || !strings.Contains(read(t, site, source), "package cp") {
		t.Error("the code tour does not lead to its source")
	}
}

func read(t *testing.T, site fs.FS, name string) string {
	t.Helper()
	data, err := fs.ReadFile(site, name)
	if err != nil {
		t.Error(err)
	}
	return string(data)
}
