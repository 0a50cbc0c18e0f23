package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// ErrStuck ends a replica whose disk does not answer, or whose Raft accepts no more proposals. A
// call that hangs cannot be canceled, so Run returns although some goroutines that it started still
// run. The engine may not close, so the process should exit.
var ErrStuck = errors.New("cp: stuck")

const (
	// diskLimit is how long a write may wait while the disk completes nothing. Only time during
	// which the process runs counts. A leader sends heartbeats even if its disk does not answer, so
	// without a limit it would remain leader and commit nothing (hashicorp/raft#503). A slow disk
	// that still completes writes may take as long as it needs.
	diskLimit = 10 * time.Second
	// tick is the time between two beats of the watchdog's clock.
	tick = 300 * time.Millisecond
)

// watchdog ends the replica if its disk no longer answers. storage and fsm have it watch each
// of their calls to the disk. If one waits while the disk completes nothing for diskLimit, the replica fails
// with ErrStuck, and Run returns this error: see endOrAbandon.
//
// Time is counted in beats, during which the process runs. If the process was stopped or the
// machine suspended, the missed beats count as one at most. So a leader that was paused is not
// mistaken for one whose disk does not answer.
type watchdog struct {
	fail     func(error)
	progress func() uint64 // changes whenever the disk has completed something
	now      atomic.Int64  // number of beats

	mu    sync.Mutex
	busy  map[*task]struct{}
	seen  uint64 // progress at the last beat, which comes once each tick
	moved int64  // the beat at which it last changed
}

// task is a call that is watched.
type task struct {
	what  string
	since int64
	// caller is set if the task also computes. Then only the time within one of its calls counts.
	caller diskCaller
	call   uint64 // of caller, at the last beat
}

// diskCaller is the part of StateMachine that a watchdog needs.
type diskCaller interface{ DiskCall() uint64 }

func (w *watchdog) beat() {
	now := w.now.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if p := w.progress(); p != w.seen {
		w.seen, w.moved = p, now
	}
	for t := range w.busy {
		if t.caller != nil {
			call := t.caller.DiskCall()
			if call == 0 || call != t.call {
				t.since, t.call = now, call
			}
		}
		if idle := time.Duration(now-max(t.since, w.moved)) * tick; idle > diskLimit {
			delete(w.busy, t)
			w.fail(fmt.Errorf("%w: %s waits, and the disk has finished nothing for %v", ErrStuck, t.what, diskLimit))
		}
	}
}

// idle returns how long a write has waited while the disk has completed nothing.
func (w *watchdog) idle() (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for t := range w.busy {
		longest = max(longest, time.Duration(w.now.Load()-max(t.since, w.moved))*tick)
	}
	return longest
}

// ran returns how long the process has run since the watchdog began.
func (w *watchdog) ran() time.Duration { return time.Duration(w.now.Load()) * tick }

// watch begins to watch a call, and returns a function that ends this.
func (w *watchdog) watch(what string) func() { return w.watchCalls(what, nil) }

// watchCalls is watch for a task that may compute for any time between its calls to the disk.
func (w *watchdog) watchCalls(what string, caller diskCaller) func() {
	t := &task{what: what, since: w.now.Load(), caller: caller}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.busy == nil {
		w.busy = make(map[*task]struct{})
	}
	w.busy[t] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.busy, t)
	}
}

// watchdogs drives the clocks of all watchdogs of a node together, as long as there are any.
type watchdogs struct {
	mu   sync.Mutex
	dogs map[*watchdog]struct{}
}

// keep drives a watchdog's clock until the returned function is called.
func (k *watchdogs) keep(dog *watchdog) (end func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.dogs) == 0 {
		k.dogs = make(map[*watchdog]struct{})
		go k.run(k.dogs)
	}
	k.dogs[dog] = struct{}{}
	return func() {
		k.mu.Lock()
		defer k.mu.Unlock()
		delete(k.dogs, dog)
	}
}

// run drives the clocks of dogs, and returns when none is left. The next call of keep then starts
// it again.
func (k *watchdogs) run(dogs map[*watchdog]struct{}) {
	for {
		<-time.After(raftnet.UntilNext(tick))
		k.mu.Lock()
		now := slices.Collect(maps.Keys(dogs))
		k.mu.Unlock()
		if len(now) == 0 {
			return
		}
		for _, dog := range now {
			dog.beat()
		}
	}
}

const (
	latencyWrites = 20
	latencyBudget = 300 * time.Millisecond
	latencyBytes  = 512
	// latencyFactor is how many times longer than a synced write the heartbeat time-out must be. A
	// follower answers a heartbeat after the writes that precede it, and several slow ones may
	// follow each other.
	latencyFactor = 10
)

// checkDisk compares the disk with the heartbeat time-out, and calls Events.SlowDisk if the disk is
// too slow. It does not stop the replica: a machine that is busy when the node starts must still
// start, and a slow disk causes elections, not wrong answers.
func (g *Group) checkDisk(ctx context.Context) {
	measure := g.cfg.DiskLatency
	if measure == nil {
		if vfs.Root(g.cfg.Engine.FS()) != vfs.Default {
			return // there is no disk to measure, and tests count the writes
		}
		measure = func() time.Duration { return g.measureDisk(ctx) }
	}
	slowest := measure()
	if slowest*latencyFactor >= g.cfg.Timing.Heartbeat && slowest > 0 && g.cfg.Events.SlowDisk != nil {
		g.cfg.Events.SlowDisk(g.cfg.Group, slowest, g.cfg.Timing.Heartbeat)
	}
}

// measureDisk returns the longest of a few small synced writes beside the group's snapshots. Twenty
// samples are too few to estimate the 99.9th percentile, but a disk with one slow sample is slow.
func (g *Group) measureDisk(ctx context.Context) time.Duration {
	slowest, err := syncLatency(ctx, g.cfg.Engine.FS(), g.log.snaps.Path("latency.part"))
	if err != nil {
		g.cfg.Events.Logger.Warn("the disk could not be measured", "group", g.cfg.Group.String(), "error", err)
	}
	return slowest
}

// syncLatency writes to a small file and syncs it, latencyWrites times or until latencyBudget has
// passed. It returns the longest time that one write took, and removes the file.
func syncLatency(ctx context.Context, fs vfs.FS, path string) (slowest time.Duration, err error) {
	file, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return 0, fmt.Errorf("cp: disk latency: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close(), fs.Remove(path)) }()
	began := time.Now()
	for range latencyWrites {
		if ctx.Err() != nil || time.Since(began) > latencyBudget {
			break
		}
		at := time.Now()
		if _, err := file.Write(make([]byte, latencyBytes)); err != nil {
			return slowest, fmt.Errorf("cp: disk latency: %w", err)
		}
		if err := file.Sync(); err != nil {
			return slowest, fmt.Errorf("cp: disk latency: %w", err)
		}
		slowest = max(slowest, time.Since(at))
	}
	return slowest, nil
}
