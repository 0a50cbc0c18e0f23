package browser

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/web"
)

// What browsers get is what src says: esbuild makes the same of it wherever it runs.
func TestDistIsWhatTheSourcesGive(t *testing.T) {
	source, err := os.ReadFile(filepath.Join(root, "web", "web.go"))
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^//go:generate go (.*)$`).FindSubmatch(source)
	if line == nil {
		t.Fatal("web.go does not say how dist is made")
	}
	fresh := t.TempDir()
	args := strings.Fields(strings.Replace(string(line[1]), "--outdir=dist", "--outdir="+fresh, 1))
	if out, err := goInWeb("tool", "-modfile=../tools/go.mod", "esbuild", "--version"); err != nil {
		t.Skipf("esbuild cannot be had here, so dist is not compared: %s", out)
	}
	if out, err := goInWeb(args...); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	made := map[string]bool{}
	for _, name := range names(t, os.DirFS(fresh)) {
		made[name] = true
		want, err := os.ReadFile(filepath.Join(fresh, name))
		if err != nil {
			t.Fatal(err)
		}
		got, err := fs.ReadFile(web.Files(), name)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("dist/%s is not what src gives: go generate ./web", name)
		}
	}
	for _, name := range names(t, web.Files()) {
		if !made[name] {
			t.Errorf("dist/%s comes from no source", name)
		}
	}
}

func names(t *testing.T, files fs.FS) (all []string) {
	t.Helper()
	err := fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			all = append(all, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// goInWeb runs the Go tool in the folder web, as go generate does, and returns its output.
func goInWeb(args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = filepath.Join(root, "web")
	return cmd.CombinedOutput()
}
