package client

import (
	"context"
	"sync/atomic"

	"github.com/failsafe-go/failsafe-go"
	"github.com/failsafe-go/failsafe-go/hedgepolicy"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// Hedge sends a read of one key again, to another replica, when it takes longer than most such
// reads, and uses the first answer (Dean and Barroso, "The Tail at Scale", CACM 2013). The second
// read has the same level, bound and session as the first. Writes are never hedged.
//
// Hedges use at most half of the retry budget: without a hedge a read is slow, without a retry it
// fails.
type Hedge struct {
	On       bool
	Quantile float64 // of the durations of recent reads at the level, after which a hedge is sent; 0.95 if zero
}

const (
	hedgeAge  = 200 // about how many recent reads count for the quantile
	hedgeFrom = 20  // reads at a level before its first hedge
)

// raced is the result of one of two reads.
type raced struct {
	page   store.Page
	err    error
	second bool
}

// newHedges returns an executor for each level, which measures how long its reads take. When the
// first read ends, even with an error, the second is cancelled, because the first has made all
// attempts that are allowed.
func newHedges(h Hedge) map[store.Level]failsafe.Executor[raced] {
	if !h.On {
		return nil
	}
	out := make(map[store.Level]failsafe.Executor[raced])
	for level := store.LevelDefault; level <= store.Strong; level++ {
		out[level] = failsafe.With[raced](hedgepolicy.NewBuilderWithDelayQuantile[raced](h.Quantile, hedgeAge, hedgeFrom).
			CancelIf(func(r raced, _ error) bool { return !r.second || r.err == nil }).
			Build())
	}
	return out
}

// runHedged runs the read, and a second time at another node if the first answer is late.
func (r *groupRead) runHedged(ctx context.Context) error {
	c, unhedged := r.direct.c, *r
	unhedged.mayHedge = false
	var sent atomic.Bool
	first, err := r.direct.hedges[r.query.Level.Or(r.keyspace.Mode)].WithContext(ctx).GetWithExecution(func(e failsafe.Execution[raced]) (raced, error) {
		own := unhedged // the slower read outlives this function
		if own.hedge = e.IsHedge(); !own.hedge {
			err := own.run(e.Context())
			return raced{page: own.page, err: err}, nil
		}
		if !c.budget.TakeRetry(true) {
			return raced{err: store.Overloaded, second: true}, nil
		}
		sent.Store(true)
		c.note(ctx, "hedge", tracing.Kind.String("a second read"))
		err := own.run(e.Context())
		return raced{own.page, err, true}, nil
	})
	if sent.Load() {
		notify(c.cfg.Observe.Hedge, HedgeEvent{Keyspace: r.keyspace.Name, Won: err == nil && first.second && first.err == nil})
	}
	if err != nil { // ctx has ended before either read
		return store.Expired(ctx, "an answer").WithCall("get", r.keyspace.Name, r.group, "")
	}
	r.page = first.page
	return first.err
}
