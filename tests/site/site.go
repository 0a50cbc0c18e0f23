// Package site builds a static site with the recorded lessons and the manual. It needs no server:
// all pages can be opened as files.
package site

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
	"github.com/dialkv/dialkv/web"
)

// Lesson is a lesson with its recorded run.
type Lesson struct {
	Name       string
	Experiment *lab.Experiment
	Recording  *lessons.Recording
}

// page is the data of the template.
type page struct {
	Title  string
	Style  template.CSS
	Home   string        // link to the first page; empty on that page itself
	Body   template.HTML // of a page of the manual
	Groups []group       // on the first page
	Manual []manualPage  // on the first page
}

// group is a group of lessons.
type group struct {
	Name    string
	Lessons []Lesson
}

// groupsOf returns the groups that have lessons, with a teacher's own lessons first.
func groupsOf(all []Lesson) (groups []group) {
	for _, name := range []string{"", lab.MainPath, lab.More, lab.Operations} {
		lessons := slices.DeleteFunc(slices.Clone(all), func(l Lesson) bool { return lab.Group(l.Name) != name })
		if len(lessons) > 0 {
			groups = append(groups, group{cmp.Or(name, "Lessons of this course"), lessons})
		}
	}
	return groups
}

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Parse(pageText))

// rootRule matches the rule of a style sheet that defines the colours.
var rootRule = regexp.MustCompile(`:root\{[^}]*\}`)

//go:embed site.css
var siteStyle string

// builder writes the files of a site.
type builder struct {
	dir   string
	repo  fs.FS
	style template.CSS
}

// Build writes the site into dir: index.html, the lessons, the manual, whose Markdown files are in docs of repo,
// and the page that runs the program. It replaces files that exist.
func Build(dir string, all []Lesson, repo fs.FS, program Program) error {
	style, err := fs.ReadFile(web.Files(), "page.css")
	if err != nil {
		return fmt.Errorf("site: %w", err)
	}
	colours := rootRule.Find(style) // the other rules are for elements with IDs, which headings may have, too
	b := builder{dir: dir, repo: repo, style: template.CSS(string(colours) + siteStyle)}
	for i, l := range all {
		if err := b.lesson(l, all[i+1:]); err != nil {
			return err
		}
	}
	manual, err := b.manual(all)
	if err != nil {
		return err
	}
	if err := b.try(program); err != nil {
		return err
	}
	return b.page("index.html", page{Title: "CAP and PACELC: lessons with real nodes", Groups: groupsOf(all), Manual: manual})
}

// lesson writes the page of a lesson, with a link to the first of those that follow.
func (b *builder) lesson(l Lesson, following []Lesson) error {
	r := *l.Recording
	r.Links = []lessons.Link{
		{Text: "All lessons", Href: "../index.html"},
		{Text: "Try it yourself", Href: "../try.html"},
		{Text: "Tour of the code", Href: "../manual/code-tour.html"},
	}
	if len(following) > 0 {
		r.Next = &lessons.Link{Text: following[0].Experiment.Title, Href: following[0].Name + ".html"}
	}
	text, err := r.Page()
	if err != nil {
		return fmt.Errorf("site: %s: %w", l.Name, err)
	}
	return b.write("lessons/"+l.Name+".html", text)
}

func (b *builder) page(name string, p page) error {
	p.Style = b.style
	var out bytes.Buffer
	if err := pageTemplate.Execute(&out, p); err != nil {
		return fmt.Errorf("site: %s: %w", name, err)
	}
	return b.write(name, out.Bytes())
}

func (b *builder) write(name string, data []byte) error {
	path := filepath.Join(b.dir, filepath.FromSlash(name))
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, data, 0o644)
	}
	if err != nil {
		return fmt.Errorf("site: %w", err)
	}
	return nil
}
