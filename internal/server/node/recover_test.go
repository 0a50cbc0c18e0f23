package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/store"
)

func TestRecoverRefusesWhatIsNoNodesDirectoryAndMakesNone(t *testing.T) {
	fs := vfs.NewMem()
	recoverNow := func(dir string, fsys vfs.FS) (node.Stock, error) { return node.Recover(dir, fsys, time.Now) }
	for name, do := range map[string]func(string, vfs.FS) (node.Stock, error){"inspect": node.Inspect, "recover": recoverNow} {
		if _, err := do("/nowhere", fs); !errors.Is(err, store.Invalid) {
			t.Errorf("%s: %v", name, err)
		}
		if names, err := fs.List("/"); err != nil || len(names) != 0 {
			t.Errorf("%s left %v, %v", name, names, err)
		}
	}
}
