package sessions

import (
	"context"
	"sync"

	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

var errStopping = &store.Error{Code: store.Unavailable, Msg: "this node is stopping"}

// jobs runs goroutines that may outlive the request that starts them, but not the node. They act for the
// node, and not for a user.
type jobs struct {
	mu      sync.Mutex
	ctx     context.Context // nil unless run is running
	running sync.WaitGroup
}

// run accepts jobs until ctx ends, and then waits for them.
func (j *jobs) run(ctx context.Context) error {
	j.mu.Lock()
	j.ctx = ctx
	j.mu.Unlock()
	<-ctx.Done()
	j.mu.Lock()
	j.ctx = nil
	j.mu.Unlock()
	j.running.Wait()
	return nil
}

// start starts a job. It returns false if the node is not running.
func (j *jobs) start(job func(context.Context)) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	ctx := j.ctx
	if ctx != nil {
		j.running.Go(func() { job(ctx) })
	}
	return ctx != nil
}

// batcher serves concurrent requests with one call of do at a time, for the join of their dependencies.
type batcher struct {
	jobs *jobs
	do   func(context.Context, token.Deps) (token.Deps, error)

	mu      sync.Mutex
	busy    bool
	wanted  []token.Deps
	waiters []func(token.Deps, error)
}

// add adds d to the next call, and passes its result to done, which must not block.
func (b *batcher) add(d token.Deps, done func(token.Deps, error)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.busy = b.busy || b.jobs.start(b.serve); !b.busy {
		done(token.Deps{}, errStopping)
		return
	}
	b.wanted, b.waiters = append(b.wanted, d), append(b.waiters, done)
}

// serve makes calls until nobody waits.
func (b *batcher) serve(ctx context.Context) {
	for {
		b.mu.Lock()
		wanted, waiters := b.wanted, b.waiters
		b.wanted, b.waiters, b.busy = nil, nil, len(waiters) > 0
		b.mu.Unlock()
		if len(waiters) == 0 {
			return
		}
		result, err := b.do(ctx, token.JoinAll(wanted))
		for _, done := range waiters {
			done(result, err)
		}
	}
}
