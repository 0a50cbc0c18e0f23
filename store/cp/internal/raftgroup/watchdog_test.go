package raftgroup

import (
	"errors"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// idle is the progress of a disk that finishes nothing.
func idle() uint64 { return 0 }

func TestWatchdogWaitsForADiskThatGoesOn(t *testing.T) {
	var failed error
	var finished uint64
	w := &watchdog{fail: func(err error) { failed = err }, progress: func() uint64 { return finished }}
	defer w.watch("a long write")()
	for range 10 {
		finished++
		for range diskLimit / tick {
			w.beat()
		}
	}
	if failed != nil {
		t.Errorf("while the disk finished something every %v: %v", diskLimit, failed)
	}
	w.beat()
	w.beat()
	if !errors.Is(failed, ErrStuck) {
		t.Errorf("after more than %v without: %v", diskLimit, failed)
	}
}

// callerFunc is a diskCaller.
type callerFunc func() uint64

func (f callerFunc) DiskCall() uint64 { return f() }

func TestWatchdogCountsOnlyTheTimeWithinOneDiskCall(t *testing.T) {
	calls := uint64(0)
	for name, c := range map[string]struct {
		caller callerFunc
		stuck  bool
	}{
		"computes":         {func() uint64 { return 0 }, false},
		"makes many calls": {func() uint64 { calls++; return calls }, false},
		"hangs in a call":  {func() uint64 { return 7 }, true},
	} {
		var failed error
		w := &watchdog{fail: func(err error) { failed = err }, progress: idle}
		w.watchCalls("an entry", c.caller)
		for range 2 * diskLimit / tick {
			w.beat()
		}
		if errors.Is(failed, ErrStuck) != c.stuck {
			t.Errorf("a task that %s: %v", name, failed)
		}
	}
}

func TestWatchdogCountsOnlyTheTimeTheProcessRan(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var failed error
		w := &watchdog{fail: func(err error) { failed = errors.Join(failed, err) }, progress: idle}
		w.watch("a short write")()
		end := w.watch("a long write")
		for range diskLimit / tick {
			w.beat()
		}
		time.Sleep(time.Hour) // stopped: nothing beats
		if failed != nil {
			t.Errorf("after %v that the process ran: %v", w.ran(), failed)
		}
		w.beat()
		if !errors.Is(failed, ErrStuck) {
			t.Errorf("after %v: %v", w.ran(), failed)
		}
		failed = nil
		end()
		for range 2 * diskLimit / tick {
			w.beat()
		}
		if failed != nil {
			t.Errorf("nothing is watched: %v", failed)
		}
	})
}

func TestRefusalsForATransferAreCountedFromTheFirstInARow(t *testing.T) {
	r := &Group{inst: newInstance(store.GroupID{}, "n1"), dog: &watchdog{progress: idle}, timers: &timers{timing: Timing{Election: time.Second, Fixed: true}}}
	r.timers.inst = r.inst
	limit := int((2*time.Second + maxExtension + 4*raftnet.RequestTimeout) / tick)
	step := func(err error, beats int) bool {
		for range beats {
			r.dog.beat()
		}
		r.noteProposal(err)
		return len(r.inst.broken) > 0
	}
	if step(raft.ErrLeadershipTransferInProgress, 0) || step(raft.ErrLeadershipTransferInProgress, limit) {
		t.Error("ended within the time of a transfer")
	}
	if step(nil, 1) || step(raft.ErrLeadershipTransferInProgress, 2*limit) {
		t.Error("a command that was taken did not end the count")
	}
	if !step(raft.ErrLeadershipTransferInProgress, limit+1) {
		t.Error("not ended past it")
	}
}

// slowFS is a file system whose syncs take time.
type slowFS struct {
	vfs.FS
	takes time.Duration
}

type slowFile struct {
	vfs.File
	takes time.Duration
}

func (s slowFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := s.FS.Create(name, c)
	return slowFile{f, s.takes}, err
}

func (f slowFile) Sync() error {
	<-time.After(f.takes)
	return f.File.Sync()
}

func TestDiskIsMeasuredWithinABound(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		for _, takes := range []time.Duration{0, time.Millisecond, 40 * time.Millisecond, time.Second} {
			fs := slowFS{vfs.NewMem(), takes}
			began := time.Now()
			got, err := syncLatency(t.Context(), fs, "probe")
			if err != nil || got != takes {
				t.Errorf("a sync of %v measured as %v, %v", takes, got, err)
			}
			if took := time.Since(began); took > latencyBudget+takes {
				t.Errorf("a sync of %v: measured for %v", takes, took)
			}
			if left, _ := fs.List(""); len(left) != 0 {
				t.Errorf("left behind: %v", left)
			}
		}
	})
}

// fullLog takes nothing.
type fullLog struct{ raftlog.Log }

func (fullLog) SetUint64([]byte, uint64) error { return engine.ErrFailed }

// Raft panics when it is told that a new term was not written.
func TestTermThatCannotBeWrittenEndsTheReplicaAndNotTheProcess(t *testing.T) {
	for _, c := range []struct {
		key     []byte
		up      bool
		returns bool
	}{{raftlog.TermKey, true, false}, {raftlog.TermKey, false, true}, {keyVoteTerm, true, true}} {
		r := &storage{Log: fullLog{}, inst: newInstance(store.GroupID{}, "n1"), dog: &watchdog{progress: idle}}
		if c.up {
			r.inst.starting.Store(true)
		}
		returned := make(chan bool, 1)
		go func() {
			back := false
			defer func() { returned <- back }()
			_ = r.SetUint64(c.key, 2)
			back = true
		}()
		back, failed := <-returned, <-r.inst.broken
		if back != c.returns || !errors.Is(failed, engine.ErrFailed) {
			t.Errorf("%s, Raft up %v: returned %v, the replica failed with %v", c.key, c.up, back, failed)
		}
	}
}

func TestWatchdogsCountOnlyWhileTheyAreKept(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		one, two := &watchdog{progress: idle}, &watchdog{progress: idle}
		var all watchdogs
		for range 2 { // the second time they begin anew
			endOne, endTwo := all.keep(one), all.keep(two)
			<-time.After(10 * time.Second)
			endOne()
			endTwo()
			<-time.After(time.Second)
		}
		if one.ran() != two.ran() || (one.ran()-20*time.Second).Abs() > 2*tick {
			t.Errorf("in 20 s they count %v and %v", one.ran(), two.ran())
		}
	})
}
