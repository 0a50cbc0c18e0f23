package site

import (
	"bytes"
	"fmt"
	"html/template"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/text"
)

// manualPage is a page of the manual in the list of the first page.
type manualPage struct{ Title, Href string }

// manual writes a page for each Markdown file of docs, and copies the files that these show or link.
// It returns the pages.
func (b *builder) manual(all []Lesson) ([]manualPage, error) {
	docs, err := fs.Sub(b.repo, "docs")
	if err != nil {
		return nil, fmt.Errorf("site: %w", err)
	}
	names, err := fs.Glob(docs, "*.md")
	if err != nil {
		return nil, fmt.Errorf("site: %w", err)
	}
	var pages []manualPage
	for _, name := range names {
		if name == "README.md" {
			continue // a list of the others, which the first page has
		}
		p, err := b.manualPage(docs, name, all)
		if err != nil {
			return nil, err
		}
		pages = append(pages, p)
	}
	return pages, nil
}

func (b *builder) manualPage(docs fs.FS, name string, all []Lesson) (manualPage, error) {
	source, err := fs.ReadFile(docs, name)
	if err != nil {
		return manualPage{}, fmt.Errorf("site: %w", err)
	}
	md := goldmark.New(goldmark.WithExtensions(extension.GFM), goldmark.WithParserOptions(parser.WithAutoHeadingID()))
	root := md.Parser().Parse(text.NewReader(source))
	files := relink(root, docs, all)
	for _, file := range files {
		if err := b.linkedFile(file); err != nil {
			return manualPage{}, err
		}
	}
	var out bytes.Buffer
	if err := md.Renderer().Render(&out, source, root); err != nil {
		return manualPage{}, fmt.Errorf("site: %s: %w", name, err)
	}
	title := titleOf(source)
	href := "manual/" + strings.TrimSuffix(name, ".md") + ".html"
	body := template.HTML(wide.Replace(out.String()))
	return manualPage{title, href}, b.page(href, page{Title: title, Home: "../index.html", Body: body})
}

// linkedFile adds a file that the manual shows or links. Its name is relative to docs. Go source gets a page.
func (b *builder) linkedFile(name string) error {
	data, err := fs.ReadFile(b.repo, path.Join("docs", name))
	if err != nil {
		return fmt.Errorf("site: %w", err)
	}
	href, isSource := sourcePage(name)
	if !isSource {
		return b.write("manual/"+name, data)
	}
	title := path.Join("docs", name)
	body := "<h1>" + template.HTMLEscapeString(title) + "</h1>\n<pre><code>" + template.HTMLEscapeString(string(data)) + "</code></pre>\n"
	at := path.Join("manual", href)
	home := strings.Repeat("../", strings.Count(at, "/")) + "index.html"
	return b.page(at, page{Title: title, Home: home, Body: template.HTML(body)})
}

// sourcePage returns the link from the manual to the page of a Go file. ok is false for other files.
func sourcePage(name string) (href string, ok bool) {
	file, outside := strings.CutPrefix(name, "../")
	return "../source/" + file + ".html", outside && path.Ext(file) == ".go"
}

// wide lets tables that are wider than the window scroll, also with the keyboard.
var wide = strings.NewReplacer("<table>", `<div class="scroll" tabindex="0" role="group" aria-label="Table"><table>`, "</table>", "</table></div>")

// titleOf returns the text of the first heading.
func titleOf(source []byte) string {
	line, _, _ := strings.Cut(string(source), "\n")
	return strings.TrimPrefix(line, "# ")
}

// relink makes the links of a document lead to the pages of the site, and returns the other files
// that it needs. A link to a file that the site does not have becomes plain text.
func relink(root ast.Node, docs fs.FS, all []Lesson) (files []string) {
	var dead []*ast.Link
	_ = ast.Walk(root, func(n ast.Node, entering bool) (ast.WalkStatus, error) { // the function returns no error
		if !entering {
			return ast.WalkContinue, nil
		}
		switch n := n.(type) {
		case *ast.Image:
			files = append(files, string(n.Destination))
		case *ast.Link:
			to, file, ok := target(string(n.Destination), docs, all)
			if n.Destination = []byte(to); !ok {
				dead = append(dead, n)
			}
			if file != "" {
				files = append(files, file)
			}
		}
		return ast.WalkContinue, nil
	})
	for _, link := range dead {
		for child := link.FirstChild(); child != nil; child = link.FirstChild() {
			link.Parent().InsertBefore(link.Parent(), link, child)
		}
		link.Parent().RemoveChild(link.Parent(), link)
	}
	return files
}

// target returns where a link of the manual leads on the site, and the file that has to be added for it, or "".
// ok is false if the site has no such page.
func target(link string, docs fs.FS, all []Lesson) (to, file string, ok bool) {
	if strings.Contains(link, "://") || strings.HasPrefix(link, "#") {
		return link, "", true
	}
	name, anchor, anchored := strings.Cut(link, "#")
	if anchored {
		anchor = "#" + anchor
	}
	if lesson, ok := strings.CutPrefix(name, "lessons/"); ok {
		lesson = strings.TrimSuffix(lesson, ".md")
		recorded := slices.ContainsFunc(all, func(l Lesson) bool { return l.Name == lesson })
		return "../lessons/" + lesson + ".html", "", recorded
	}
	if href, ok := sourcePage(name); ok {
		return href, name, true
	}
	if path.Dir(name) != "." || name == "README.md" {
		return "", "", false
	}
	if _, err := fs.Stat(docs, name); err != nil {
		return "", "", false
	}
	if page, ok := strings.CutSuffix(name, ".md"); ok {
		return page + ".html" + anchor, "", true
	}
	return name, name, true
}
