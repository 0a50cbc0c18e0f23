package engine

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// Under load the engine trades space for speed. It keeps several write-ahead logs of a memtable's size for reuse,
// and compacts level 0 late. Only further writes would free that space, which can be far more than the data of a
// small node. So the engine shrinks once when it becomes idle after a load.

const (
	// The engine is idle after idleRounds rounds of the reclaimer, each with at most idleBytes of changes.
	idleRounds = 6
	idleBytes  = 32 << 10
	// maxIdleCompaction limits the tables that are compacted together, because the load may return meanwhile.
	maxIdleCompaction = maxCompaction / 2
	// smallLogBytes is the length from which the log of an idle engine is preallocated like others.
	smallLogBytes = 1 << 20
)

// activity tracks the changes of an engine. Only changed may be used outside the reclaimer's goroutine.
type activity struct {
	changed atomic.Uint64 // bytes of all commits, and of the rows that they have deleted one by one
	seen    uint64        // changed at the last round
	shrunk  uint64        // changed when the engine last shrank
	loaded  bool          // there was a load since then
	quiet   int           // consecutive rounds with few changes
}

// spareLogs is the state of the logs that Pebble keeps for reuse.
type spareLogs struct {
	shrinking atomic.Bool     // new logs must be small
	removed   map[string]bool // paths that Pebble may still try to reuse; guarded by the gate
}

// noteChange counts changed bytes, and starts a round whenever enough have accumulated.
func (r *reclaimer) noteChange(bytes uint64) {
	if r.activity.changed.Add(bytes)%r.least() < bytes {
		wake.Notify(r.noted)
	}
}

// shrinkIfIdle is called once in each round. A light load does not count on a disk, because a reused log is synced
// faster than a new one.
func (r *reclaimer) shrinkIfIdle(ctx context.Context) error {
	a := &r.activity
	now := a.changed.Load()
	recent, total := now-a.seen, now-a.shrunk
	a.seen = now
	a.loaded = a.loaded || recent >= 2*r.least() || r.e.cfg.Memory && total >= r.least()
	if a.quiet++; recent > idleBytes {
		a.quiet = 0
	}
	if !a.loaded {
		return nil
	}
	if a.quiet < idleRounds {
		wake.Notify(r.noted)
		return nil
	}
	a.loaded, a.shrunk = false, now
	return r.shrink(ctx, total)
}

// shrink removes the logs. It also compacts all tables, unless that would write far more than the changed bytes.
func (r *reclaimer) shrink(ctx context.Context, changed uint64) error {
	e := r.e
	if disk := e.DiskSpace(); disk.Total > 0 && disk.Free < e.Reserve() {
		return nil // both steps take space before they free any
	}
	if err := r.awaitViews(ctx); err != nil {
		return err
	}
	e.spare.shrinking.Store(true)
	defer e.spare.shrinking.Store(false)
	if err := e.removeLogs(ctx); err != nil {
		return err
	}
	size, err := e.db.EstimateDiskUsage(allKeys.lo, allKeys.hi)
	if err != nil || size > min(2*changed, maxIdleCompaction) {
		return err
	}
	return r.compact(ctx, &garbage{lo: allKeys.lo, hi: allKeys.hi})
}

// removeLogs begins a new log, writes the memtables to tables, and removes all earlier logs.
func (e *Engine) removeLogs(ctx context.Context) error {
	names, err := e.cfg.FS.List(e.Path(database))
	if err != nil {
		return nil // for example for lack of file descriptors, which must not fail the engine
	}
	if err := e.flush(ctx); err != nil {
		return err
	}
	leave, err := e.enterGate(ctx)
	if err != nil {
		return err
	}
	defer leave()
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !isLog(name) || !databaseFile.MatchString(name) }) {
		path := e.Path(database, name)
		switch err := (guarded{e.cfg.FS, e}).Remove(path); {
		case err == nil:
			e.spare.removed[path] = true
		case !errors.Is(err, fs.ErrNotExist): // Pebble may have reused or removed it
			return err
		}
	}
	return nil
}

// flush returns when all earlier commits are in tables.
func (e *Engine) flush(ctx context.Context) error {
	leave, err := e.enterGate(ctx)
	if err != nil {
		return err
	}
	flushed, err := e.db.AsyncFlush()
	leave()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
	case <-e.down:
	case <-ctx.Done():
		return ctx.Err()
	}
	return e.Err()
}
