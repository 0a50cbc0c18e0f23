package localcluster

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/text/textfile/textfiletest"
	"github.com/dialkv/dialkv/store"
)

// register records a cluster without nodes.
func register(t *testing.T, r *Registry, name string) {
	t.Helper()
	if err := writeEntry(r.file(name), Entry{Name: name, Dir: r.DataDir(name)}); err != nil {
		t.Fatal(err)
	}
}

// ignoreCase makes a file reachable by another spelling, unless the file system does that itself.
func ignoreCase(t *testing.T, path, spelling string) {
	t.Helper()
	other := filepath.Join(filepath.Dir(path), spelling)
	if _, err := os.Stat(other); err == nil {
		return
	}
	if err := os.Symlink(path, other); err != nil {
		t.Fatal(err)
	}
}

func TestNameInAnotherCaseDoesNotReachACluster(t *testing.T) {
	r := testRegistry(t)
	register(t, r, "tour")
	ignoreCase(t, r.file("tour"), "TOUR.json")
	if _, err := r.Open("TOUR", nil); !errors.Is(err, store.NotFound) {
		t.Errorf("Open: %v", err)
	}
	if err := r.Use("TOUR"); !errors.Is(err, store.NotFound) {
		t.Errorf("Use: %v", err)
	}
	if _, err := r.Start(t.Context(), StartConfig{Name: "TOUR"}); !errors.Is(err, store.AlreadyExists) {
		t.Errorf("Start: %v", err)
	}
	if e, err := r.Entry("tour"); err != nil || e.Name != "tour" {
		t.Errorf("the cluster is %+v: %v", e, err)
	}
}

func TestNamesMayDifferInCaseWhereFileNamesDo(t *testing.T) {
	r := testRegistry(t)
	register(t, r, "tour")
	if _, err := os.Stat(r.file("TOUR")); !errors.Is(err, fs.ErrNotExist) {
		t.Skip("the file system ignores case")
	}
	register(t, r, "TOUR")
	for _, name := range []string{"tour", "TOUR"} {
		if e, err := r.Entry(name); err != nil || e.Dir != r.DataDir(name) {
			t.Errorf("%s is %+v: %v", name, e, err)
		}
	}
}

func TestNodeInAnotherCaseDoesNotShareADirectory(t *testing.T) {
	e := Entry{Dir: t.TempDir(), Nodes: []Process{{ID: "n1"}}}
	if err := os.Mkdir(filepath.Join(e.Dir, "n1"), 0o700); err != nil {
		t.Fatal(err)
	}
	ignoreCase(t, filepath.Join(e.Dir, "n1"), "N1")
	if err := e.checkNodeDirectory("N1"); !errors.Is(err, store.AlreadyExists) {
		t.Errorf("N1: %v", err)
	}
	if err := e.checkNodeDirectory("N2"); err != nil {
		t.Errorf("N2: %v", err)
	}
}

func TestHomeMayHaveAnyName(t *testing.T) {
	for _, name := range []string{"Zoë [2] (old)", "a[b", `a\b`} {
		home := filepath.Join(t.TempDir(), name)
		r, err := OpenRegistry(func(string) string { return home })
		if err != nil {
			t.Fatal(err)
		}
		register(t, r, "tour")
		if names, err := r.Names(); err != nil || !slices.Equal(names, []string{"tour"}) {
			t.Errorf("%s has the clusters %q: %v", name, names, err)
		}
	}
}

func TestRegistryMayBeSavedByAnEditor(t *testing.T) {
	r := testRegistry(t)
	current := textfiletest.Variants("tour\n")
	for variant, entry := range textfiletest.Variants("{\n\"name\": \"tour\", \"dir\": \"zoë\"\n}\n") {
		err := errors.Join(replaceFile(r.file("tour"), []byte(entry)), replaceFile(filepath.Join(r.dir, "current"), []byte(current[variant])))
		if err != nil {
			t.Fatal(err)
		}
		if e, err := r.Entry(r.Current()); err != nil || e.Dir != "zoë" {
			t.Errorf("%s: %+v, %v", variant, e, err)
		}
	}
}
