package site

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/teaching/challenge"
	"github.com/dialkv/dialkv/internal/teaching/lessons"
	"github.com/dialkv/dialkv/jepsen-lite/lab"
)

// root is the directory of the repository.
const root = "../.."

var (
	out          = flag.String("out", "", "build the site in this directory")
	homeworkFile = flag.String("homework", "", "file of the site's homework, relative to the root of the repository")
	lessonFiles  = flag.String("lessons", "", "files or patterns of further lessons, separated by spaces and relative to the root of the repository")
)

// TestSite builds the site, if -out is set. Its lessons run here because only tests have virtual
// time: it needs no waiting, and no other program slows a lesson down.
func TestSite(t *testing.T) {
	if *out == "" {
		t.Skip("make site sets -out")
	}
	homework := loadHomework(t, *homeworkFile)
	own := recordOwn(t, *lessonFiles)                     // first, so that a mistake leaves the old site intact
	for _, name := range []string{"lessons", "program"} { // may have files that the new site does not
		if err := os.RemoveAll(filepath.Join(*out, name)); err != nil {
			t.Fatal(err)
		}
	}
	program := compile(t)
	program.Homework = homework
	build(t, *out, lab.Lessons(), program, own...)
}

// loadHomework returns the homework in a file, or the zero value if file is empty.
func loadHomework(t *testing.T, file string) challenge.Homework {
	t.Helper()
	if file == "" {
		return challenge.Homework{}
	}
	h, err := challenge.LoadHomework(fromRoot(file))
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func fromRoot(file string) string {
	if filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(root, file)
}

// recordOwn records the lessons of the flag -lessons.
func recordOwn(t *testing.T, patterns string) []Lesson {
	t.Helper()
	var files []string
	for pattern := range strings.FieldsSeq(patterns) {
		found, err := filepath.Glob(fromRoot(pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("no file matches %s", pattern)
		}
		files = append(files, found...)
	}
	own, err := ReadLessons(files)
	if err != nil {
		t.Fatal(err)
	}
	for i, l := range own {
		for _, warning := range l.Experiment.Warnings {
			t.Log("warning:", warning)
		}
		own[i] = record(t, l.Name, l.Experiment)
	}
	if t.Failed() {
		t.FailNow()
	}
	return own
}

func TestSiteHasTheTeachersLessons(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"Week #1.yaml", "Week #2.yaml", "cap.yaml"} {
		const text = "{title: t, description: d, cluster: {nodes: 1}, method: [say: s]}"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	build(t, dir, nil, Program{}, recordOwn(t, filepath.Join(dir, "Week*"))...)
	for page, link := range map[string]string{"index.html": "lessons/week-1.html", "lessons/week-1.html": "week-2.html"} {
		if text, err := os.ReadFile(filepath.Join(dir, page)); err != nil || !strings.Contains(string(text), link) {
			t.Errorf("%s has no link to %s: %v", page, link, err)
		}
	}
	if _, err := ReadLessons([]string{filepath.Join(dir, "cap.yaml")}); err == nil {
		t.Error("a file replaces a built-in lesson")
	}
}

var compiled = sync.OnceValues(func() (Program, error) { return Compile(context.Background(), root) })

// compile returns the program for the browser, which it compiles once for all tests.
func compile(t *testing.T) Program {
	t.Helper()
	p, err := compiled()
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// build records lessons, writes the site into dir, and returns the lessons.
func build(t *testing.T, dir string, names []string, program Program, own ...Lesson) []Lesson {
	t.Helper()
	all := own
	for _, name := range names {
		file, data, err := lab.Lesson(name)
		if err != nil {
			t.Fatal(err)
		}
		e, err := lab.Parse(file, data)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, record(t, name, e))
	}
	if err := Build(dir, all, os.DirFS(root), program); err != nil {
		t.Fatal(err)
	}
	return all
}

// record runs a lesson, whose assertions must all hold.
func record(t *testing.T, name string, e *lab.Experiment) Lesson {
	t.Helper()
	l := Lesson{Name: name, Experiment: e}
	linktest.Bubble(t, func(t *testing.T) {
		c, err := localcluster.NewMemory(t.Context(), e.Needs.Memory())
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}()
		var j *lab.Journal
		if l.Recording, j, err = lessons.Record(t.Context(), name, c, e, lab.Options{LookupEnv: os.LookupEnv}); err != nil {
			t.Fatal(err)
		}
		if !j.Held() {
			t.Errorf("%s did not hold", e.Name)
		}
		for _, r := range j.Unmet() {
			t.Logf("%s: %s", r.Name, r.Describe())
		}
	})
	return l
}
