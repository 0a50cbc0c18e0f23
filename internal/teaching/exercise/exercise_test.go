package exercise

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

const root = "../../.."

func TestWriteFindsTheCloneAboveTheSource(t *testing.T) {
	clone, dir := filepath.Join(t.TempDir(), "a $1 clone"), t.TempDir()
	must(t, os.MkdirAll(filepath.Join(clone, "bench"), 0o700))
	for name, text := range map[string]string{
		"go.mod": "module " + modulePath + "\r\n\r\ngo 1.27.0\r\n", "go.sum": "",
		"bench/go.mod": "module " + modulePath + "/bench\n",
	} {
		must(t, os.WriteFile(filepath.Join(clone, name), []byte(text), 0o600))
	}
	must(t, All()[0].Write(dir, filepath.Join(clone, "bench")))
	mod := read(t, filepath.Join(dir, "go.mod"))
	if !strings.Contains(mod, `=> "`+filepath.ToSlash(clone)+`"`) || !strings.HasPrefix(mod, "module seats\n") {
		t.Errorf("go.mod is\n%s", mod)
	}
}

func TestWriteRefusesBadFolders(t *testing.T) {
	used := t.TempDir()
	work, fresh := filepath.Join(used, "seats.go"), filepath.Join(used, "new")
	must(t, os.WriteFile(work, []byte("my work"), 0o600))
	for _, c := range []struct {
		dir, source string
		want        store.Code
	}{
		{used, root, store.AlreadyExists},
		{work, root, store.Invalid},
		{fresh, used, store.Invalid},
		{fresh, "absent", store.Invalid},
	} {
		if err := All()[0].Write(c.dir, c.source); !errors.Is(err, c.want) {
			t.Errorf("Write(%q, %q) = %v, want %v", c.dir, c.source, err, c.want)
		}
	}
	if entries, _ := os.ReadDir(used); len(entries) != 1 || read(t, work) != "my work" {
		t.Errorf("the folder has changed: %v", entries)
	}
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
