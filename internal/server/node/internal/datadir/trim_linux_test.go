// Not on Windows: logs are not preallocated there.

package datadir

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// allocated returns the bytes that the logs in a directory take on disk.
func allocated(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	logs, err := filepath.Glob(filepath.Join(dir, "pebble", "*.log"))
	for _, log := range logs {
		var info syscall.Stat_t
		err = errors.Join(err, syscall.Stat(log, &info))
		bytes += 512 * info.Blocks
	}
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

func TestTrimLogsFreesSpaceAndKeepsRows(t *testing.T) {
	cfg := engine.Config{Dir: t.TempDir()}
	e, err := engine.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	group := store.GroupID{Keyspace: 7}
	// Pebble preallocates a log at the second write to it.
	if err := errors.Join(e.Sync(), OpenGroups(e).Add(group, 0), e.Sync(), e.Close()); err != nil {
		t.Fatal(err)
	}
	before := allocated(t, cfg.Dir)
	if before < 16<<10 {
		t.Skip("this file system does not preallocate")
	}

	if err := TrimLogs(cfg.Dir); err != nil {
		t.Fatal(err)
	}
	if left := allocated(t, cfg.Dir); left > before/2 {
		t.Errorf("the logs still take %d bytes", left)
	}
	if e, err = engine.Open(cfg); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if ids, err := OpenGroups(e).List(); err != nil || len(ids) != 1 || ids[0] != group {
		t.Errorf("the directory lists %v: %v", ids, err)
	}
}
