package engine

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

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
	// bytesPerSearch is about how many bytes can be compacted in the time of one search in one sublevel.
	bytesPerSearch = 1 << 10
)

// reclaimer gives the space of deleted rows back, and empties level 0 of spaces that are read much and written
// little. Pebble does both only when further writes make it flush and compact.
type reclaimer struct {
	e       *Engine
	noted   chan struct{} // has room for one; filled when something was deleted or searched, much was written, or tables have changed
	views   viewEpochs
	flushes atomic.Uint64
	written atomic.Uint64 // bytes of all commits
	running sync.WaitGroup

	activity activity
	tables   map[pebble.TableNum]*tableGarbage // of all tables; nil for a table with little garbage

	mu     sync.Mutex
	ranges map[string]*garbage // by their first key
	spaces map[string]*garbage // with rows that were deleted one by one, by their prefix

	searches map[string]uint64 // by the prefix of the space
}

// garbage is a range of the engine's keys that has deleted rows.
type garbage struct {
	lo, hi []byte
	bytes  uint64 // of the deleted rows; 0 if the whole range was deleted
	fresh  bool   // rows were deleted since the last decision
}

func newReclaimer(e *Engine) *reclaimer {
	r := &reclaimer{e: e, noted: make(chan struct{}, 1), ranges: make(map[string]*garbage), spaces: make(map[string]*garbage)}
	r.searches = make(map[string]uint64)
	r.views.current.Store(&viewEpoch{stale: make(chan struct{})})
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
		r.noteChange(d.bytes)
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

// noteSearches records searches in the tables of a space.
func (r *reclaimer) noteSearches(prefix []byte, n uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.searches[string(prefix)] += n
	wake.Notify(r.noted)
}

// run returns when ctx ends or a compaction fails.
func (r *reclaimer) run(ctx context.Context) error {
	if err := r.readTables(ctx, true); err != nil {
		return err
	}
	for {
		select {
		case <-r.noted:
		case <-ctx.Done():
			return ctx.Err()
		}
		flushes, written := r.flushes.Load(), r.written.Load()
		if err := sleep.For(ctx, reclaimEvery); err != nil {
			return err
		}
		recent := r.written.Load() - written
		busy := r.flushes.Load() > flushes || recent >= 2*r.least()
		due, err := r.due(busy)
		if err == nil {
			due, err = r.appendSearched(due, busy)
		}
		if err == nil {
			err = r.readTables(ctx, false)
		}
		if err == nil {
			due, err = r.appendTables(ctx, due, busy)
		}
		if err == nil && len(due) > 0 {
			err = r.views.renew(ctx)
		}
		for i := 0; i < len(due) && err == nil; i++ {
			err = r.compact(ctx, due[i])
		}
		if err == nil {
			err = r.e.flushIfSlow(ctx, recent)
		}
		if err == nil {
			err = r.shrinkIfIdle(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// least returns the number of deleted bytes from which a compaction is worthwhile.
func (r *reclaimer) least() uint64 { return min(r.e.cfg.MemTable, defaultMemTable) / 4 }

// appendSearched appends the spaces whose searches in level 0 have taken as long as a compaction would. Under many
// writes the gain would not last, so the count begins again.
func (r *reclaimer) appendSearched(due []*garbage, busy bool) ([]*garbage, error) {
	r.mu.Lock()
	searched := r.searches
	r.searches = make(map[string]uint64)
	r.mu.Unlock()
	if busy || len(searched) == 0 {
		return due, nil
	}
	sublevels := int(r.e.db.Metrics().Levels[0].Sublevels)
	for _, prefix := range slices.Sorted(maps.Keys(searched)) {
		g := &garbage{lo: []byte(prefix), hi: prefixEnd([]byte(prefix))}
		tables, errTables := r.e.db.SSTables(pebble.WithKeyRangeFilter(g.lo, g.hi))
		size, errSize := r.e.db.EstimateDiskUsage(g.lo, g.hi)
		if err := cmp.Or(errTables, errSize); err != nil {
			return nil, err
		}
		switch depth := uint64(min(sublevels, len(tables[0]))); {
		case depth == 0 || size < r.least():
		case searched[prefix]*depth*bytesPerSearch >= size:
			due = append(due, g)
		default:
			r.mu.Lock()
			r.searches[prefix] += searched[prefix]
			r.mu.Unlock()
		}
	}
	return due, nil
}

// due removes and returns the garbage that is worth a compaction. If the engine is busy, garbage that
// still grows is left to Pebble's own compactions for now, because each of ours would force a flush.
func (r *reclaimer) due(busy bool) (due []*garbage, err error) {
	least := r.least()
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

// compact compacts a range through all levels. Pebble may first begin a new memtable and log, which
// must happen behind the gate, like a write. After that it only waits, so the gate is opened when Pebble
// first asks for the context's channel.
func (r *reclaimer) compact(ctx context.Context, g *garbage) error {
	leave, err := r.e.enterGate(ctx)
	if err != nil {
		return err
	}
	defer leave()
	return r.e.db.Compact(onWait{ctx, leave}, g.lo, g.hi, true)
}

// enterGate takes the gate and waits until there is room for a new memtable. It returns an error if ctx ends or the
// engine has failed. Otherwise the caller must call leave at least once.
func (e *Engine) enterGate(ctx context.Context) (leave func(), err error) {
	select {
	case e.gate <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	leave = sync.OnceFunc(func() {
		e.stopWithoutRoom()
		<-e.gate
	})
	if err := cmp.Or(e.waitForRoom(ctx.Done()), ctx.Err(), e.Err()); err != nil {
		leave()
		return nil, err
	}
	return leave, nil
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
