package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// faulty is a disk on which one change fails, or all from that one on until it is well.
type faulty struct {
	vfs.FS
	at    atomic.Int64 // counted from 1
	lasts bool
	seen  atomic.Int64
	first atomic.Pointer[errorfs.Op] // that failed
	well  atomic.Bool
}

func newFaulty(disk vfs.FS, at int64, lasts bool) *faulty {
	f := &faulty{lasts: lasts}
	f.at.Store(at)
	f.FS = errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsRead || f.well.Load() {
			return nil
		}
		if n, at := f.seen.Add(1), f.at.Load(); n != at && (n < at || !f.lasts) {
			return nil
		}
		f.first.CompareAndSwap(nil, &op)
		return syscall.EIO
	}))
	return f
}

func (f *faulty) String() string {
	if op := f.first.Load(); op != nil {
		return fmt.Sprintf("change %d, of kind %d to %s, failed, and all behind it: %t", f.at.Load(), op.Kind, op.Path, f.lasts)
	}
	return "nothing failed"
}

// Whatever change to the disk fails while a node starts, for the first time or after a crash, the
// start ends with that, but for what is only to be removed. The next start has everything, and
// the bubble ends only if nothing of the engine is left behind.
func TestAnyFaultOfAStart(t *testing.T) {
	linktest.Large(t)
	for _, rows := range []int{0, 300} {
		before := vfs.NewCrashableMem()
		if rows > 0 {
			s := inMemory(t, before).Space(store.GroupID{Keyspace: 7}, 1)
			for i := range rows {
				set(t, s, fmt.Sprint(i), string(rowOf(i)))
			}
			before = before.CrashClone(vfs.CrashCloneCfg{})
		}
		for _, lasts := range []bool{false, true} {
			for at, met := int64(1), true; met; at++ {
				met = startMeets(t, before.CrashClone(vfs.CrashCloneCfg{}), rows, at, lasts)
			}
		}
	}
}

// startMeets says whether there are so many changes that one fails.
func startMeets(t *testing.T, under *vfs.MemFS, rows int, at int64, lasts bool) (met bool) {
	linktest.Bubble(t, func(t *testing.T) {
		disk := newFaulty(under, at, lasts)
		e, err := Open(Config{Dir: "data", MemTable: 64 << 10, FS: disk})
		synctest.Wait()
		op := disk.first.Load()
		met = op != nil
		if err == nil {
			disk.well.Store(true)
			closed(t, e)
		}
		if !errors.Is(err, syscall.EIO) && (err != nil || met && op.Kind != errorfs.OpRemove) {
			t.Errorf("%v: the start ends with %v", disk, err)
		}
		time.Sleep(time.Minute)
		killed := under.CrashClone(vfs.CrashCloneCfg{})
		disk.well.Store(true)
		time.Sleep(time.Minute)
		for _, after := range []vfs.FS{killed, under} {
			if got := content(t, inMemory(t, after).Space(store.GroupID{Keyspace: 7}, 1)); len(got) != rows {
				t.Errorf("%v: the next start has %d rows of %d", disk, len(got), rows)
			}
		}
	})
	return met
}

// Each seed is one history of commits, of which one meets a disk that fails, at any change to it.
// Whether the process is killed then or ends in an orderly way, a suffix is gone at most, and
// nothing that was synced.
func TestAnyFaultLosesNothingSynced(t *testing.T) {
	linktest.Large(t)
	for seed := range seeds() {
		linktest.Bubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			mem := vfs.NewCrashableMem()
			disk := newFaulty(mem, 1<<60, seed%3 == 0)
			e, err := Open(Config{Dir: "data", MemTable: 64 << 10, FS: disk})
			if err != nil {
				t.Fatal(err)
			}
			disk.at.Store(disk.seen.Load() + 1 + random.Int64N(600))
			s := e.Space(store.GroupID{Keyspace: 7}, 1)
			synced, commits := -1, 0
			for ; err == nil && commits < 1000; commits++ {
				b := s.Batch()
				b.Set(fmt.Appendf(nil, "%06d", commits), make([]byte, random.IntN(2<<10)))
				b.Set([]byte("last"), fmt.Append(nil, commits))
				sync := random.IntN(8) == 0
				if err = b.Commit(sync); err == nil && sync {
					synced = commits
				}
			}
			time.Sleep(time.Duration(random.IntN(300)) * time.Millisecond)
			killed := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: int(seed%4) * 33, RNG: random})
			_ = e.Close() // it may have failed
			for _, after := range []vfs.FS{killed, mem} {
				survived(t, seed, inMemory(t, after).Space(store.GroupID{Keyspace: 7}, 1), synced, commits)
			}
			if t.Failed() {
				t.Log(disk)
			}
		})
	}
}
