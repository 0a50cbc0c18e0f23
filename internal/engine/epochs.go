package engine

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// renewalWait is how long a compaction waits for views to be replaced. Replicas do that at once. A scan does not,
// and the rows that it keeps are compacted again later: see tableGarbage.
const renewalWait = reclaimEvery

// viewEpochs counts the open views by the time at which they were made. Only enter may be used outside the
// reclaimer's goroutine.
type viewEpochs struct {
	current atomic.Pointer[viewEpoch]
	ended   []*viewEpoch // that may have open views, the oldest first
}

// viewEpoch counts the open views among those that were made between two calls of end.
type viewEpoch struct {
	number uint64
	open   atomic.Int64
	stale  chan struct{} // closed when the epoch ends
}

// enter counts a view that the caller is about to make.
func (es *viewEpochs) enter() *viewEpoch {
	for {
		epoch := es.current.Load()
		epoch.open.Add(1)
		if es.current.Load() == epoch { // otherwise it may have been forgotten as empty
			return epoch
		}
		epoch.open.Add(-1)
	}
}

// end asks the holders of all open views to replace them, and returns the epoch that has ended.
func (es *viewEpochs) end() *viewEpoch {
	old := es.current.Load()
	es.current.Store(&viewEpoch{number: old.number + 1, stale: make(chan struct{})})
	close(old.stale)
	es.ended = slices.DeleteFunc(append(es.ended, old), func(e *viewEpoch) bool { return e.open.Load() == 0 })
	return old
}

// closedThrough reports whether all views of an ended epoch, and of those before it, are closed.
func (es *viewEpochs) closedThrough(number uint64) bool {
	return !slices.ContainsFunc(es.ended, func(e *viewEpoch) bool { return e.number <= number && e.open.Load() > 0 })
}

// renew ends the epoch, and waits up to renewalWait for its views to be closed.
func (es *viewEpochs) renew(ctx context.Context) error {
	old := es.end()
	for began := time.Now(); old.open.Load() > 0 && time.Since(began) < renewalWait; {
		if err := sleep.For(ctx, again); err != nil {
			return err
		}
	}
	return nil
}
