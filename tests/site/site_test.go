package site

import (
	"context"
	"flag"
	"os"
	"path/filepath"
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
)

// TestSite builds the site, if -out is set. Its lessons run here because only tests have virtual
// time: it needs no waiting, and no other program slows a lesson down.
func TestSite(t *testing.T) {
	if *out == "" {
		t.Skip("make site sets -out")
	}
	homework := loadHomework(t, *homeworkFile)
	for _, name := range []string{"lessons", "program"} { // may have files that the new site does not
		if err := os.RemoveAll(filepath.Join(*out, name)); err != nil {
			t.Fatal(err)
		}
	}
	program := compile(t)
	program.Homework = homework
	build(t, *out, lab.Lessons(), program)
}

// loadHomework returns the homework in a file, or the zero value if file is empty.
func loadHomework(t *testing.T, file string) challenge.Homework {
	t.Helper()
	if file == "" {
		return challenge.Homework{}
	}
	if !filepath.IsAbs(file) {
		file = filepath.Join(root, file)
	}
	h, err := challenge.LoadHomework(file)
	if err != nil {
		t.Fatal(err)
	}
	return h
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
func build(t *testing.T, dir string, names []string, program Program) (all []Lesson) {
	t.Helper()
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
	if err := Build(dir, all, os.DirFS(filepath.Join(root, "docs")), program); err != nil {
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
		if l.Recording, j, err = lessons.Record(t.Context(), name, c, e, lab.Options{}); err != nil {
			t.Fatal(err)
		}
		if !j.Held() {
			t.Errorf("%s did not hold: %+v", name, j.Unmet())
		}
	})
	return l
}
