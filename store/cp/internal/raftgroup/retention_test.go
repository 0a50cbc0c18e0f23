package raftgroup

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// kilobyte is the data of an entry.
var kilobyte = make([]byte, 1<<10)

// propose waits for the election and proposes n entries of a kilobyte.
func propose(t *testing.T, g *Group, n int) {
	t.Helper()
	_, err := g.ReadIndex(t.Context(), true)
	for ; n > 0 && err == nil; n-- {
		_, err = g.Result(g.Propose(kilobyte, nil))
	}
	if err != nil {
		t.Fatal(err)
	}
}

// wantEntries checks that the log soon has n entries, or up to half as many more.
func wantEntries(t *testing.T, g *Group, n uint64) {
	t.Helper()
	<-time.After(2 * reviewEvery)
	if first, last, err := g.log.bounds(); err != nil || last-first+1 < n || last-first+1 > n+n/2 {
		t.Errorf("the log has the entries %d to %d, want about %d: %v", first, last, n, err)
	}
}

func TestLogFollowsTheSizeOfItsGroup(t *testing.T) {
	for name, open := range map[string]raftlog.Factory{"engine": raftlog.OpenEngine, "boltdb": raftlog.OpenBolt} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			linktest.Bubble(t, func(t *testing.T) {
				e, err := engine.Open(engine.Config{Dir: dir, MemTable: 256 << 10})
				if err != nil {
					t.Fatal(err)
				}
				l := newLone(t, e, open)
				l.cfg.Compaction.Bytes = 8 << 10
				g, err := l.open()
				if err != nil {
					t.Fatal(err)
				}
				var size atomic.Uint64
				size.Store(retainedShare * 32 << 10)
				g.log.retention.groupSize = size.Load
				propose(t, l.runOpened(g), 70)
				wantEntries(t, g, 32)
				size.Store(0)
				wantEntries(t, g, 8)
				if copies, err := g.log.snaps.Copies(); err != nil || len(copies) > 0 {
					t.Errorf("%d copies, %v", len(copies), err)
				}
			})
		})
	}
}

func TestLongLogIsCutAfterAStartWithoutWrites(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		l := newLone(t, memory(t, vfs.NewMem()), raftlog.OpenEngine)
		l.cfg.Compaction.Bytes = 8 << 10
		before := l.filled(0)
		for i := range uint64(50) {
			if err := before.log.StoreLog(&raft.Log{Index: i + 2, Term: 3, Data: kilobyte}); err != nil {
				t.Fatal(err)
			}
		}
		if err := before.Close(); err != nil {
			t.Fatal(err)
		}
		wantEntries(t, l.run(), 8)
	})
}

func TestSizesFollowTheLog(t *testing.T) {
	var l logSizes
	add := func(from, to uint64) {
		for i := from; i <= to; i++ {
			l.stored([]*raft.Log{{Index: i, Data: kilobyte}})
		}
	}
	want := func(entries, cutToKeepTwo uint64) {
		t.Helper()
		if total, cut := l.total(), l.cutToKeep(2<<10); total != entries<<10 || cut != cutToKeepTwo {
			t.Errorf("%d bytes and a cut at %d, want %d entries and %d", total, cut, entries, cutToKeepTwo)
		}
	}
	want(0, 0)
	add(1, 10)
	want(10, 8)
	l.removed(1, 3)
	want(7, 8)
	l.removed(1, 2) // Raft's cut may come after another one
	want(7, 8)
	l.removed(9, 10)
	want(5, 6)
	if got := l.between(2, 5); got != 2<<10 {
		t.Errorf("the entries up to 5 have %d bytes", got)
	}
	l.removed(4, 8)
	add(21, 21) // after a snapshot of the leader
	want(1, 20)
}
