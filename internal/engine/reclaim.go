package engine

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
)

const (
	// reclaimEvery is the time from a deletion to the decision whether to compact.
	reclaimEvery = 5 * time.Second
	// A space is compacted when at least one in reclaimShare of its bytes belongs to rows that were deleted
	// one by one. This limits how much is written for each deleted byte.
	reclaimShare = 8
	// maxRanges is the number of deleted ranges above which they are compacted, however small they are.
	maxRanges = 256
	// viewPatience limits the wait for views that still show the deleted rows.
	viewPatience = 2 * PinIdle
)

// reclaimer gives the space of deleted rows back. Pebble does that only when further writes make it
// flush and compact.
type reclaimer struct {
	e       *Engine
	noted   chan struct{} // has room for one; filled when something was deleted
	views   atomic.Pointer[viewEpoch]
	flushes atomic.Uint64
	running sync.WaitGroup

	mu     sync.Mutex
	ranges map[string]*garbage // by their first key
	spaces map[string]*garbage // with rows that were deleted one by one, by their prefix
}

// garbage is a range of the engine's keys that has deleted rows.
type garbage struct {
	lo, hi []byte
	bytes  uint64 // of the deleted rows; 0 if the whole range was deleted
	fresh  bool   // rows were deleted since the last decision
}

// viewEpoch counts the open views among those that were made between two compactions of the reclaimer.
type viewEpoch struct {
	open  atomic.Int64
	stale chan struct{} // closed when the epoch ends
}

func newReclaimer(e *Engine) *reclaimer {
	r := &reclaimer{e: e, noted: make(chan struct{}, 1), ranges: make(map[string]*garbage), spaces: make(map[string]*garbage)}
	r.views.Store(&viewEpoch{stale: make(chan struct{})})
	return r
}

// note records the deletions of a committed batch.
func (r *reclaimer) note(deleted []garbage) {
	if len(deleted) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range deleted {
		all := r.spaces
		if d.bytes == 0 {
			all = r.ranges
		}
		if before := all[string(d.lo)]; before != nil {
			if d.bytes += before.bytes; bytes.Compare(before.hi, d.hi) > 0 {
				d.hi = before.hi
			}
		}
		d.fresh = true
		all[string(d.lo)] = &d
	}
	wake.Notify(r.noted)
}

// run returns when ctx ends or a compaction fails.
func (r *reclaimer) run(ctx context.Context) error {
	for {
		select {
		case <-r.noted:
		case <-ctx.Done():
			return ctx.Err()
		}
		flushes := r.flushes.Load()
		if err := sleep.For(ctx, reclaimEvery); err != nil {
			return err
		}
		due, err := r.due(r.flushes.Load() > flushes)
		if err == nil && len(due) > 0 {
			err = r.awaitViews(ctx)
		}
		for i := 0; i < len(due) && err == nil; i++ {
			err = r.compact(ctx, due[i])
		}
		if err != nil {
			return err
		}
	}
}

// due removes and returns the garbage that is worth a compaction. If the engine is busy, garbage that
// still grows is left to Pebble's own compactions for now, because each of ours would force a flush.
func (r *reclaimer) due(busy bool) (due []*garbage, err error) {
	least := r.e.cfg.MemTable / 4
	var deleted uint64
	ranges := r.settled(r.ranges, busy)
	for _, g := range ranges {
		size, err := r.e.db.EstimateDiskUsage(g.lo, g.hi)
		if err != nil {
			return nil, err
		}
		deleted += size
	}
	if deleted >= least || len(ranges) > maxRanges {
		due = ranges
	}
	for _, g := range r.settled(r.spaces, busy) {
		size, err := r.e.db.EstimateDiskUsage(g.lo, g.hi)
		if err != nil {
			return nil, err
		}
		if g.bytes >= max(least, size/reclaimShare) {
			due = append(due, g)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	isDue := func(_ string, g *garbage) bool { return slices.Contains(due, g) } // note replaces garbage that grows
	maps.DeleteFunc(r.ranges, isDue)
	maps.DeleteFunc(r.spaces, isDue)
	return due, nil
}

// settled returns the garbage that need not wait for the next decision.
func (r *reclaimer) settled(all map[string]*garbage, busy bool) (settled []*garbage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range all {
		if busy && g.fresh {
			wake.Notify(r.noted)
		} else {
			settled = append(settled, g)
		}
		g.fresh = false
	}
	return settled
}

// awaitViews asks the holders of all open views to replace them, and waits until they have. A compaction
// keeps the rows that a view shows.
func (r *reclaimer) awaitViews(ctx context.Context) error {
	old := r.views.Swap(&viewEpoch{stale: make(chan struct{})})
	close(old.stale)
	for began := time.Now(); old.open.Load() > 0 && time.Since(began) < viewPatience; {
		if err := sleep.For(ctx, again); err != nil {
			return err
		}
	}
	return nil
}

// compact compacts a range through all levels. Pebble may first begin a new memtable and log, which
// must happen behind the gate, like a write. After that it only waits, so the gate is opened when Pebble
// first asks for the context's channel.
func (r *reclaimer) compact(ctx context.Context, g *garbage) error {
	e := r.e
	select {
	case e.gate <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	open := sync.OnceFunc(func() {
		e.stopWithoutRoom()
		<-e.gate
	})
	defer open()
	if err := e.waitForRoom(ctx.Done()); err != nil || ctx.Err() != nil {
		return err
	}
	if err := e.Err(); err != nil {
		return err
	}
	return e.db.Compact(onWait{ctx, open}, g.lo, g.hi, true)
}

// onWait is a context that calls a function when its user begins to wait.
type onWait struct {
	context.Context
	call func()
}

func (c onWait) Done() <-chan struct{} {
	c.call()
	return c.Context.Done()
}
