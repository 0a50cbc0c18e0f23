package nemesis

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/bbolt"

	"github.com/dialkv/dialkv/internal/engine"
)

func TestCatalogLogIsFoundUnderAnyName(t *testing.T) {
	dir := t.TempDir()
	db, err := bbolt.Open(filepath.Join(dir, "renamed"), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "000001.log"), make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	named := func(name string) engine.Damage {
		return func(vfs.FS, string) (string, error) { return name, nil }
	}
	d, hit := dice{rand.New(rand.NewPCG(1, 1))}, map[string]int{}
	for range 30 {
		where, err := d.orCatalogLog(named("engine"), named)(vfs.Default, dir)
		if err != nil {
			t.Fatal(err)
		}
		hit[where]++
	}
	if len(hit) != 2 || hit["renamed"] == 0 || hit["engine"] == 0 {
		t.Errorf("the damage hit %v", hit)
	}
}
