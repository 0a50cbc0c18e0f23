package engine

import (
	"bytes"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// logCounter counts how logs are begun.
type logCounter struct {
	vfs.FS
	created, reused atomic.Int64
}

func (d *logCounter) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if isLog(name) {
		d.created.Add(1)
	}
	return d.FS.Create(name, category)
}

func (d *logCounter) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	d.reused.Add(1)
	return d.FS.ReuseForWrite(from, to, category)
}

// logSpace returns the space that the logs of an engine take.
func logSpace(e *Engine) (bytes uint64) {
	names, err := e.cfg.FS.List(e.DatabasePath())
	must(err)
	for _, name := range names {
		if info, err := e.cfg.FS.Stat(e.Path(database, name)); err == nil && isLog(name) {
			bytes += uint64(sizeOnDisk(info))
		}
	}
	return bytes
}

const loadRows, loadRowSize = 16, 32 << 10

// overwrite replaces a few rows again and again, at the given bytes a second.
func overwrite(e *Engine, total, rate int) {
	s := e.Space(store.GroupID{Keyspace: 7}, 1)
	for i := range total / loadRowSize {
		b := s.Batch()
		b.Set(rowKey(i%loadRows), bytes.Repeat([]byte{byte(i)}, loadRowSize))
		must(b.Commit(false))
		<-time.After(time.Second * loadRowSize / time.Duration(rate))
	}
}

func TestLogsFollowTheWriteRate(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const mib = 1 << 20
		disk := &logCounter{FS: vfs.NewMem()}
		e, err := Open(Config{Dir: "data", FS: disk, MemTable: 32 * mib})
		must(err)
		defer closed(t, e)

		overwrite(e, 80*mib, 10*mib)
		created, reused := disk.created.Load(), disk.reused.Load()
		overwrite(e, 130*mib, 10*mib)
		created, reused = disk.created.Load()-created, disk.reused.Load()-reused
		if created != 0 || reused != 4 {
			t.Errorf("a heavy load of four memtables created %d logs and reused %d", created, reused)
		}

		overwrite(e, 60*mib, mib/8)
		created = disk.created.Load()
		for range 6 {
			overwrite(e, 5*mib, mib/8)
			if got := logSpace(e); got > 3*minEarlyFlush {
				t.Errorf("under a light load the logs take %d bytes", got)
			}
		}
		created = disk.created.Load() - created
		if created != 0 {
			t.Errorf("a steady light load created %d logs instead of reusing them", created)
		}
	})
}

func TestLogsArePreallocatedAsTheyGrow(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("Pebble preallocates files only on Linux")
	}
	e, err := Open(Config{Dir: t.TempDir(), MemTable: 64 << 20})
	must(err)
	defer closed(t, e)
	const written = 4 << 20
	overwrite(e, written, 1<<30)
	must(e.Sync())
	if got := logSpace(e); got < written || got > 3*written {
		t.Errorf("the logs take %d bytes for %d", got, written)
	}
}

func TestLargeDatabaseIsNotFlushedEarly(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		e, err := Open(Config{Dir: "data", FS: vfs.NewMem(), MemTable: 64 << 20})
		must(err)
		defer closed(t, e)
		s := e.Space(store.GroupID{Keyspace: 8}, 1)
		for i := range 2 * earlyFlushShare * minEarlyFlush / loadRowSize {
			b := s.Batch()
			b.Set(rowKey(i), noise(i, loadRowSize))
			must(b.Commit(false))
		}
		must(e.flush(t.Context()))
		before := e.reclaim.flushes.Load()
		overwrite(e, 7*minEarlyFlush/4, 128<<10)
		if flushes := e.reclaim.flushes.Load() - before; flushes != 0 {
			t.Errorf("%d flushes", flushes)
		}
	})
}
