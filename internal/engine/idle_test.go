package engine

import (
	"bytes"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

const untilShrunk = (idleRounds + 3) * reclaimEvery

func TestIdleEngineShrinksToItsRows(t *testing.T) {
	const rows, size, versions = 100, 500, 40
	for name, cfg := range map[string]Config{"disk": {Dir: t.TempDir()}, "memory": {Memory: true}} {
		linktest.Bubble(t, func(t *testing.T) {
			cfg.MemTable = 512 << 10
			e, err := Open(cfg)
			must(err)
			defer closed(t, e)
			s := e.Space(store.GroupID{Keyspace: 7}, 1)
			for load := range 2 { // the second one finds the spare logs removed
				for i := range rows * versions {
					b := s.Batch()
					b.Set(rowKey(i%rows), noise(i, size))
					must(b.Commit(false))
				}
				<-time.After(untilShrunk)
				must(e.Sync()) // preallocates the new log
				if got := e.Figures().Bytes; got > 2*rows*size {
					t.Errorf("%s, load %d: %d bytes are kept for %d", name, load, got, rows*size)
				}
			}
		})
	}
}

func TestPowerCutAfterShrinkingLosesNothing(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const rows, size = 300, 500
		disk, group := vfs.NewCrashableMem(), store.GroupID{Keyspace: 7}
		e := inMemory(t, disk)
		for written := 1; written <= 2*rows; written++ {
			b := e.Space(group, 1).Batch()
			b.Set(rowKey(written), noise(written, size))
			must(b.Commit(true))
			if written%rows > 1 {
				continue
			}
			<-time.After(untilShrunk)
			s := inMemory(t, disk.CrashClone(vfs.CrashCloneCfg{})).Space(group, 1)
			for i := 1; i <= written; i++ {
				if row, _, err := s.Get(rowKey(i)); !bytes.Equal(row, noise(i, size)) {
					t.Fatalf("row %d of %d is lost: %v", i, written, err)
				}
			}
		}
		if lost := e.files.lost(); len(lost) > 0 {
			t.Errorf("the engine misses %v", lost)
		}
	})
}
