package ap

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap/internal/causal"
)

// The pause between two attempts to compact counters doubles from the first of these to the second.
const minCompactPause, compactPeriod = 20 * time.Millisecond, 10 * time.Second

// stableWait limits one attempt, because a crash may lose the writes that it waits for.
const stableWait = 30 * time.Second

// compactCounters tells the applier which writes are stable, until ctx ends. It does so soon after a start or a
// closure, and periodically while counters keep remains of deletes.
func (r *Replica) compactCounters(ctx context.Context) {
	if r.cfg.Policy != store.Counter {
		return
	}
	for pause := minCompactPause; ; {
		select {
		case <-time.After(pause):
			if pause = min(2*pause, compactPeriod); r.stabilize(ctx) {
				pause = compactPeriod
			}
		case <-r.learned:
			pause = minCompactPause
		case <-ctx.Done():
			return
		}
	}
}

// stabilize makes one attempt, and reports whether the next one can wait for a whole period.
func (r *Replica) stabilize(ctx context.Context) bool {
	p := r.tracker.Current()
	if r.cfg.Durability == store.Memory && !p.Serves() || len(r.reachable(p.Members)) < len(p.Members) {
		return false
	}
	if needs, _ := r.applier.NeedsStable(); !needs { // also if the replica has stopped
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, stableWait)
	defer cancel()
	reports, err := r.reports(ctx, p.Members)
	if err != nil || !causal.Complete(p.Members, p.Epoch, reports) {
		return false
	}
	stable := causal.StableOf(reports)
	err = r.awaitUnder(ctx, p, "the writes of all members", func() (bool, <-chan struct{}) {
		have, changed, _ := r.views.Peek() // empty if the replica has stopped
		return have.Covers(stable.Any), changed
	})
	if err != nil {
		return false
	}
	current, _ := r.applier.Stabilize(stable) // Run returns the error
	return current
}
