package engine

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

// A node may be killed, or lose its power, at any point while the manifest's checksum is
// written. Where no release has kept one before, its file is made then.
func TestCrashAroundTheChecksumIsNoDamage(t *testing.T) {
	linktest.Bulk(t)
	all := vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}
	for _, upgrade := range []bool{false, true} {
		disk, crashes := crashed(t), []*vfs.MemFS(nil)
		if upgrade {
			if err := disk.Remove("data/" + sumFile); err != nil {
				t.Fatal(err)
			}
		}
		watched := errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if strings.HasSuffix(op.Path, sumFile) {
				crashes = append(crashes, disk.CrashClone(all), disk.CrashClone(vfs.CrashCloneCfg{}))
			}
			return nil
		}))
		if err := readAll(t, watched); err != nil {
			t.Fatal(err)
		}
		for i, after := range crashes {
			if err := readAll(t, after); err != nil {
				t.Errorf("upgrade %t, crash %d of %d: %v", upgrade, i, len(crashes), err)
			}
		}
	}
}

// The disk fails once while the manifest is written, and Pebble tries again: whether the process
// is killed then or ends in an orderly way, the next one has all that was acknowledged. Nor does
// it go on with the same tables for ever.
func TestNothingIsAddedToAManifestThatFailed(t *testing.T) {
	for _, at := range []struct {
		name string
		op   errorfs.OpKind
	}{{"MANIFEST-", errorfs.OpFileWrite}, {"MANIFEST-", errorfs.OpFileSync}, {sumFile, errorfs.OpFileSync}} {
		linktest.Bubble(t, func(t *testing.T) {
			var fails atomic.Bool
			var tables atomic.Int64
			disk := vfs.NewCrashableMem()
			e, err := Open(Config{Dir: "data", MemTable: 64 << 10, FS: errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") {
					tables.Add(1)
				}
				if op.Kind == at.op && strings.Contains(op.Path, at.name) && fails.CompareAndSwap(true, false) {
					return syscall.EIO
				}
				return nil
			}))})
			if err != nil {
				t.Fatal(err)
			}
			fails.Store(true)
			s, acknowledged := e.Space(store.GroupID{Keyspace: 7}, 1), 0
			for ; e.Err() == nil; acknowledged++ {
				b := s.Batch()
				b.Set(fmt.Appendf(nil, "%05d", acknowledged), rowOf(acknowledged))
				if b.Commit(true) != nil {
					break
				}
			}
			time.Sleep(time.Minute)
			if n := tables.Load(); n > 10 {
				t.Errorf("%v of %s failed: %d tables were written", at.op, at.name, n)
			}
			killed := disk.CrashClone(vfs.CrashCloneCfg{})
			_ = e.Close() // it has failed
			for _, after := range []vfs.FS{killed, disk} {
				if got := content(t, inMemory(t, after).Space(store.GroupID{Keyspace: 7}, 1)); len(got) < acknowledged {
					t.Errorf("%v of %s failed: %d rows of %d are left", at.op, at.name, len(got), acknowledged)
				}
			}
		})
	}
}

// A bubble ends only if nothing of the engines goes on, whichever look at the disk failed.
func TestFailedOpenLeavesNothingRunning(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		for failing := int32(0); ; failing++ {
			e, err := Open(Config{Dir: "data", FS: errorfs.Wrap(vfs.NewMem(), looks{errorfs.OnIndex(failing)})})
			if err == nil {
				if err := e.Close(); err != nil || failing == 0 {
					t.Errorf("%v after %d failures", err, failing)
				}
				return
			}
		}
	})
}

// looks fails some of the times that a folder is opened.
type looks struct{ *errorfs.InjectIndex }

func (l looks) MaybeError(op errorfs.Op) error {
	if op.Kind != errorfs.OpOpenDir {
		return nil
	}
	return l.InjectIndex.MaybeError(op)
}
