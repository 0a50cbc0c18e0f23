package cp_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// snapshotFiles returns how many markers and how many other files a member has among its snapshots,
// once it has had time to replace copies. The state must be larger than a kilobyte.
func (m *member) snapshotFiles(t *testing.T) (markers, copies int) {
	t.Helper()
	<-time.After(time.Second)
	const dir = "/data/snapshots/7-0/"
	names, err := m.fs.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	for _, name := range names {
		if info, err := m.fs.Stat(dir + name); err != nil {
			t.Fatal(err)
		} else if strings.HasSuffix(name, ".snap") && info.Size() < 1<<10 {
			markers++
		} else {
			copies++
		}
	}
	return markers, copies
}

func (m *member) wantOnlyMarkers(t *testing.T) {
	t.Helper()
	if markers, copies := m.snapshotFiles(t); markers == 0 || copies > 0 {
		t.Errorf("%s has %d markers and %d other files", m.name, markers, copies)
	}
}

// advance writes n keys of a size, and lets each running member take a snapshot.
func (c *cluster) advance(n, size int) {
	c.t.Helper()
	for i := range n {
		c.put(fmt.Sprint("k", i), strings.Repeat("v", size))
	}
	<-time.After(time.Second)
	for _, m := range c.nodes {
		if err := m.replica.Snapshot(within(c.t, 5*time.Second)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// wantInstalled checks that a member has the leader's keys, and has installed a number of snapshots.
func (c *cluster) wantInstalled(m *member, snapshots uint64) {
	c.t.Helper()
	if c.contents(m) != c.contents(c.leader()) {
		c.t.Errorf("%s has other keys than the leader", m.name)
	}
	if got := m.replica.Generation(); got != snapshots {
		c.t.Errorf("%s has installed %d snapshots, want %d", m.name, got, snapshots)
	}
}

func TestNoMemberKeepsACopyOfItsState(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, frequent)
		away := c.follower()
		disk := c.crash(away)
		c.advance(60, 100)
		c.put("k0", "after the marker")
		c.wantInstalled(c.start(away.name, disk, c.names), 1)
		for _, m := range c.nodes {
			m.wantOnlyMarkers(t)
		}
	})
}

// writeCopy stores a snapshot of the kind that data directories of cluster version 1 have.
func (m *member) writeCopy(t *testing.T) {
	t.Helper()
	if err := m.replica.WriteCopy(); err != nil {
		t.Fatal(err)
	}
}

func TestStoredCopiesAreReplacedWithoutWrites(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		m := c.leader()
		for _, key := range []string{"a", "b"} {
			c.put(key, strings.Repeat("v", 2<<10))
			m.writeCopy(t)
		}
		c.put("c", "after the copies")
		want, disk := c.contents(m), c.crash(m)
		if markers, copies := m.snapshotFiles(t); markers > 0 || copies != 2 {
			t.Fatalf("the disk has %d markers and %d copies", markers, copies)
		}

		m = c.start(m.name, disk, c.names)

		m.wantOnlyMarkers(t)
		if c.contents(m) != want {
			t.Error("the keys have changed")
		}
	})
}

// The member replaces a copy, takes a marker, installs a snapshot and replaces that. Before each operation on
// its snapshots the power fails, or only its process ends.
func TestMemberRecoversFromACrashAtEveryStepOfItsSnapshots(t *testing.T) {
	linktest.Large(t)
	type crash struct {
		step string
		disk *vfs.MemFS
	}
	var mu sync.Mutex
	var crashes []crash
	var want string
	var other *vfs.MemFS // of n1, at the end
	record := func(name string, disk vfs.FS) vfs.FS {
		return errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			changes := op.Kind.ReadOrWrite() == errorfs.OpIsWrite && op.Kind != errorfs.OpMkdirAll
			if name == "n3" && strings.Contains(op.Path, "/snapshots/") && (changes || op.Kind == errorfs.OpList) {
				mu.Lock()
				defer mu.Unlock()
				for _, kept := range []int{0, 100} {
					cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: kept, RNG: rand.New(rand.NewPCG(1, 1))}
					crashes = append(crashes, crash{fmt.Sprintf("%v with %d%% of unsynced data", op, kept), disk.(*vfs.MemFS).CrashClone(cfg)})
				}
			}
			return nil
		}))
	}
	linktest.Bubble(t, func(t *testing.T) {
		c := newClusterOn(t, 3, frequent, record)
		c.advance(10, 100)
		c.nodes["n3"].writeCopy(t)
		mu.Lock()
		crashes = nil
		mu.Unlock()
		c.start("n3", c.crash(c.nodes["n3"]), c.names).wantOnlyMarkers(t)
		c.advance(11, 100)
		disk := c.crash(c.nodes["n3"])
		c.advance(60, 100)
		c.wantInstalled(c.start("n3", disk, c.names), 1)
		c.nodes["n3"].wantOnlyMarkers(t)
		want = c.contents(c.leader())
		other = c.crash(c.nodes["n1"])
	})
	if len(crashes) < 40 {
		t.Fatalf("only %d crashes", len(crashes))
	}
	for _, at := range crashes {
		linktest.Bubble(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Log("the crash was before", at.step)
				}
			}()
			disks := map[string]*vfs.MemFS{"n1": other.CrashClone(vfs.CrashCloneCfg{}), "n3": at.disk}
			c := newClusterFrom(t, disks, frequent, plainDisk)
			if c.leader(); c.contents(c.nodes["n3"]) != want {
				t.Error("keys are missing")
			}
			c.nodes["n3"].wantOnlyMarkers(t)
		})
	}
}

// keepWriting writes through a leader until the returned function is called, which returns the number of
// writes.
func keepWriting(t *testing.T, leader *member, every time.Duration) (stop func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	count := make(chan int)
	go func() {
		n := 0
		for ; ctx.Err() == nil; n++ {
			if _, err := leader.replica.Write(t.Context(), store.Command{Op: store.Put, Key: "busy", Value: fmt.Append(nil, n)}); err != nil {
				t.Errorf("a write beside the transfer: %v", err)
			}
			<-time.After(every)
		}
		count <- n
	}()
	return func() int { cancel(); return <-count }
}

// The leader takes many markers during the transfer, and would cut the entries that follow the snapshot.
func TestOneSnapshotIsEnoughWhileWritesGoOn(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) {
			cfg.Compaction = cp.Compaction{Threshold: 20, Trailing: 40, Interval: 100 * time.Millisecond}
		})
		away := c.follower()
		disk := c.crash(away)
		c.advance(60, 8<<10)
		leader := c.leader()
		c.setRules(link.Rule{From: leader.name, To: away.name, Kind: link.Raft, Bandwidth: 256 << 10})
		stop := keepWriting(t, leader, 20*time.Millisecond)
		back := c.start(away.name, disk, c.names)
		<-time.After(12 * time.Second)
		if n := stop(); n < 400 {
			t.Errorf("only %d writes", n)
		}
		c.wantInstalled(back, 1)
		if n := leader.replica.LastLog() - leader.replica.FirstLog(); n > 80 {
			t.Errorf("the leader still keeps %d entries", n)
		}
	})
}

func TestLogIsCutDuringATransferThatTakesTooLong(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Compaction = cp.Compaction{Bytes: 256 << 10, History: 16 << 10} })
		away := c.follower()
		disk := c.crash(away)
		c.advance(60, 8<<10)
		leader := c.leader()
		c.setRules(link.Rule{From: leader.name, To: away.name, Kind: link.Raft, Bandwidth: 64 << 10})
		back := c.start(away.name, disk, c.names)
		<-time.After(2 * time.Second)
		sent := leader.replica.LastLog()
		write := func(n int) {
			for range n {
				c.put("k0", strings.Repeat("x", 8<<10))
			}
			<-time.After(100 * time.Millisecond)
		}
		if write(80); leader.replica.FirstLog() > sent {
			t.Errorf("within its bound the log begins at %d, after the snapshot at %d", leader.replica.FirstLog(), sent)
		}
		if write(200); leader.replica.FirstLog() <= sent || back.replica.Generation() > 0 {
			t.Errorf("beyond its bound the log begins at %d, and the snapshot is at %d", leader.replica.FirstLog(), sent)
		}
		c.heal()
	})
}

// The member needs longer to install a small snapshot than a request may be silent. It is sent only once.
func TestMemberWithASlowDiskCatchesUpWhileWritesGoOn(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var slow atomic.Bool
		c := newClusterOn(t, 3, frequent, func(_ string, disk vfs.FS) vfs.FS {
			return errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if slow.Load() && op.Kind == errorfs.OpRename && strings.Contains(op.Path, "/snapshots/") {
					<-time.After(3 * time.Second)
				}
				return nil
			}))
		})
		away := c.follower()
		disk := c.crash(away)
		c.advance(60, 100)
		slow.Store(true)
		stop := keepWriting(t, c.leader(), 200*time.Millisecond)
		back := c.start(away.name, disk, c.names)
		<-time.After(30 * time.Second)
		stop()
		c.wantInstalled(back, 1)
	})
}

func TestUnreachableMemberKeepsNoViewOpen(t *testing.T) {
	linktest.Large(t)
	for name, sending := range map[string]time.Duration{"before the transfer": 0, "during the transfer": time.Second} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c, leader, behind, _ := needsSnapshot(t, 16<<10)
				held := leader.replica.WatchView()
				c.setRules(link.Rule{From: leader.name, To: behind.name, Kind: link.Raft, Bandwidth: 256 << 10})
				<-time.After(sending)
				c.setRules(link.Rule{From: link.Any, To: behind.name, Action: link.Hole}, link.Rule{From: behind.name, To: link.Any, Action: link.Hole})
				if c.put("k", "v"); !held() {
					t.Fatal("the snapshot does not hold the view")
				}
				<-time.After(time.Minute)
				for range 5 {
					if held() {
						t.Fatal("a view is held for a member that does not answer")
					}
					held = leader.replica.WatchView()
					<-time.After(11 * time.Second) // longer than Raft pauses between two attempts
					c.put("k", "v")
				}
				c.heal()
				c.wantInstalled(behind, 1)
			})
		})
	}
}

// The rest of the restore is committed only by the leader and the member that got the snapshot.
func TestSnapshotCarriesARestoreInProgress(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, frequent)
		c.advance(5, 300<<10)
		saved, want := c.save(), c.contents(c.leader())
		away := c.follower()
		disk := c.crash(away)
		goOn, ended := c.halfway(saved)
		c.advance(60, 1)
		other := c.follower()
		back := c.start(away.name, disk, c.names)
		c.wantInstalled(back, 1)
		back = c.start(back.name, c.crash(back), c.names)
		c.wantInstalled(back, 1)
		c.crash(other)
		goOn()
		if err := <-ended; err != nil {
			t.Fatal(err)
		}
		if c.contents(back) != want {
			t.Error("the member lacks rows that were staged before its snapshot")
		}
	})
}
