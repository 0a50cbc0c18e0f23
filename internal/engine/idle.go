package engine

import (
	"context"
	"sync/atomic"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// Under load the engine trades space for speed. It keeps write-ahead logs for reuse, and compacts level 0 late.
// Only further writes would free that space, which can be far more than the data of a small node.
// So the engine shrinks once when it becomes idle after a load.

const (
	// The engine is idle after idleRounds rounds of the reclaimer, each with at most idleBytes of changes.
	idleRounds = 6
	idleBytes  = 32 << 10
	// maxIdleCompaction limits the tables that are compacted together, because the load may return meanwhile.
	maxIdleCompaction = maxCompaction / 2
)

// activity tracks the changes of an engine. Only changed may be used outside the reclaimer's goroutine.
type activity struct {
	changed atomic.Uint64 // bytes of all commits, and of the rows that they have deleted one by one
	seen    uint64        // changed at the last round
	shrunk  uint64        // changed when the engine last shrank
	loaded  bool          // there was a load since then
	quiet   int           // consecutive rounds with few changes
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
	if e.shortOfSpace() {
		return nil // both steps take space before they free any
	}
	if err := r.views.renew(ctx); err != nil {
		return err
	}
	_ = e.removeFiles(e.logs.drain()) // the next start removes a log that stays
	if err := e.flush(ctx); err != nil {
		return err
	}
	size, err := e.db.EstimateDiskUsage(allKeys.lo, allKeys.hi)
	if err != nil || size > min(2*changed, maxIdleCompaction) {
		return err
	}
	return r.compact(ctx, &garbage{lo: allKeys.lo, hi: allKeys.hi})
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
