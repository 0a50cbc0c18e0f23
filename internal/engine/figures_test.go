package engine

import (
	"maps"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestFiguresCountSyncs(t *testing.T) {
	e, err := Open(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	before := e.Figures()
	if before.Bytes == 0 || before.Disk.Total == 0 || before.Disk.Free > before.Disk.Total {
		t.Errorf("of a new engine: %+v", before)
	}
	const commits = 20
	s := e.Space(store.GroupID{Keyspace: 7}, 'a')
	for range commits {
		b := s.Batch()
		b.Set([]byte("k"), make([]byte, 1000))
		if err := b.Commit(true); err != nil {
			t.Fatal(err)
		}
	}
	after := e.Figures()
	if n := after.Syncs.Count - before.Syncs.Count; n < 1 || n > commits || after.Syncs.Took <= before.Syncs.Took {
		t.Errorf("%d syncs after %d commits, in %v", n, commits, after.Syncs.Took)
	}
	if n := after.Written - before.Written; n < commits*1000 {
		t.Errorf("%d bytes were written to the log", n)
	}
	bounds := slices.Sorted(maps.Keys(after.Syncs.Within))
	if len(bounds) < 10 || bounds[len(bounds)-1] < 9 || after.Syncs.Within[bounds[len(bounds)-1]] != after.Syncs.Count {
		t.Errorf("the buckets are %v", after.Syncs.Within)
	}
	for i := 1; i < len(bounds); i++ {
		if after.Syncs.Within[bounds[i]] < after.Syncs.Within[bounds[i-1]] {
			t.Errorf("the buckets do not add up: %v", after.Syncs.Within)
		}
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
	if f := e.Figures(); f.Bytes != 0 || f.Syncs.Count != 0 {
		t.Errorf("of a closed engine: %+v", f)
	}
}

func TestSizesAreTrueAfterARestartAndADeletion(t *testing.T) {
	for _, rowSize := range []int{LargeValue / 2, 4 * LargeValue} {
		linktest.Bubble(t, func(t *testing.T) {
			disk := vfs.NewCrashableMem()
			s := loaded(t, disk, rowSize)
			check := func(when string, e *Engine, want uint64) {
				t.Helper()
				const slack = loadedBytes / 2 // for the logs
				for name, got := range map[string]uint64{"Bytes": e.Figures().Bytes, "GroupSize": e.GroupSize(s.group)} {
					if got < want || got > want+slack {
						t.Errorf("%s, with rows of %d bytes: %s is %d, want about %d", when, rowSize, name, got, want)
					}
				}
			}
			check("loaded", s.e, loadedBytes)

			restarted := inMemory(t, disk.CrashClone(vfs.CrashCloneCfg{}))
			check("restarted", restarted, loadedBytes)

			if err := restarted.Drop(s.group); err != nil {
				t.Fatal(err)
			}
			<-time.After(3 * reclaimEvery)
			check("deleted", restarted, 0)
		})
	}
}

func TestFiguresCountFilesBesideTheDatabase(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		e := inMemory(t, vfs.NewMem())
		synctest.Wait() // Pebble deletes obsolete files in the background after it has opened
		before := e.Figures().Bytes
		if _, err := e.Folder("snapshots", "group"); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"raft.db", "snapshots/group/1.part"} {
			if err := e.overwrite(name, make([]byte, 1000)); err != nil {
				t.Fatal(err)
			}
		}
		if grown := e.Figures().Bytes - before; grown != 2000 {
			t.Errorf("two files of 1000 bytes count as %d", grown)
		}
	})
}

func TestFiguresCountPreallocatedSpace(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("Pebble preallocates files only on Linux")
	}
	e, err := Open(Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer closed(t, e)
	if err := e.KeepBallast(); err != nil {
		t.Fatal(err)
	}
	if got := e.Figures().Bytes; got < e.BallastSize() {
		t.Errorf("the files take %d bytes, and the ballast alone has %d", got, e.BallastSize())
	}
}

func TestFiguresOfMemoryNameNoDisk(t *testing.T) {
	for name, cfg := range map[string]Config{"memory": {Memory: true}, "a disk in memory": {Dir: "/d", FS: vfs.NewMem()}} {
		e, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if f := e.Figures(); f.Disk != (Disk{}) {
			t.Errorf("%s: %+v", name, f)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}
}

// reservedFS is on a disk of which a part is reserved for root.
type reservedFS struct{ vfs.FS }

func (reservedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 100, UsedBytes: 30, AvailBytes: 10}, nil
}

func TestFiguresOfADiskLeaveOutWhatIsReserved(t *testing.T) {
	e, err := Open(Config{Dir: "/d", FS: reservedFS{vfs.NewMem()}})
	if err != nil {
		t.Fatal(err)
	}
	if got := e.Figures().Disk; got != (Disk{Total: 40, Free: 10}) {
		t.Errorf("a quarter is free, the figures are %+v", got)
	}
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}
