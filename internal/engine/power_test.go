package engine

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store"
)

// withoutLock hides the lock file of an engine, which Windows lets no other process read.
type withoutLock struct{ fs.FS }

func (w withoutLock) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := fs.ReadDir(w.FS, name)
	return slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return e.Name() == "LOCK" }), err
}

// What a power cut leaves of an engine is what it would find after one: all up to the last
// sync, and nothing of what came behind.
func TestPowerCutTakesWhatWasNotSynced(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	e, err := Open(Config{Dir: dir, FS: Volatile(dir)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	const synced, rows = 100, 500 // of one log: it is synced before the next
	for i := range rows {
		b := e.Space(store.GroupID{Keyspace: 7}, 1).Batch()
		b.Set(fmt.Appendf(nil, "%05d", i), rowOf(i))
		if err := b.Commit(i < synced); err != nil {
			t.Fatal(err)
		}
	}
	var after string
	for lost := int64(0); lost == 0; { // until the log's writer has come that far
		after = t.TempDir()
		if err := os.CopyFS(after, withoutLock{os.DirFS(dir)}); err != nil {
			t.Fatal(err)
		}
		if lost, err = CutPower(after); err != nil {
			t.Fatal(err)
		}
	}
	if again, err := CutPower(after); again != 0 || err != nil {
		t.Errorf("a second cut took %d bytes: %v", again, err)
	}
	left, err := Open(Config{Dir: after})
	if err != nil {
		t.Fatal(err)
	}
	defer left.Close()
	for i := range rows {
		_, found, err := left.Space(store.GroupID{Keyspace: 7}, 1).Get(fmt.Appendf(nil, "%05d", i))
		if found != (i < synced) || err != nil {
			t.Fatalf("row %d is there: %v, %v", i, found, err)
		}
	}
}

func TestPowerCutKnowsFilesByTheirLastName(t *testing.T) {
	const removesOpenFiles = runtime.GOOS != "windows"
	dir := t.TempDir()
	disk := Volatile(dir)
	begin := func(name string, open func(string) (vfs.File, error)) vfs.File {
		t.Helper()
		f, err := open(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	create := func(name string) (vfs.File, error) { return disk.Create(name, vfs.WriteCategoryUnspecified) }
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	write := func(f io.Writer, text string) { t.Helper(); _, err := f.Write([]byte(text)); must(err) }

	old := begin("old", create)
	write(old, "an old log")
	must(old.Sync())
	must(old.Close())
	log := begin("log", func(to string) (vfs.File, error) {
		return disk.ReuseForWrite(filepath.Join(dir, "old"), to, vfs.WriteCategoryUnspecified)
	})
	write(log, "new")
	must(log.SyncData())
	write(log, "er")
	defer log.Close()

	part := begin("part", create)
	write(part, "never synced")
	must(part.Close())
	must(disk.Rename(filepath.Join(dir, "part"), filepath.Join(dir, "whole")))

	first := begin("twice", create)
	write(first, "1")
	if !removesOpenFiles {
		must(first.Close())
	}
	second := begin("twice", create)
	defer second.Close()
	write(second, "22")
	must(second.Sync())
	if removesOpenFiles {
		write(first, "1") // to a file that has no name any more
	}

	gone := begin("gone", create)
	write(gone, "3")
	if !removesOpenFiles {
		must(gone.Close())
	}
	must(disk.Remove(filepath.Join(dir, "gone")))

	if lost, err := CutPower(dir); lost != int64(len("er"+"never synced")) || err != nil {
		t.Errorf("%d bytes are lost: %v", lost, err)
	}
	for name, want := range map[string]string{"log": "new", "whole": "", "twice": "22"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want || err != nil {
			t.Errorf("%s has %q, %v, want %q", name, got, err, want)
		}
	}
}
