// Package background runs the goroutines of a client that no caller waits for, so that closing the
// client can.
package background

import (
	"context"
	"sync"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// maxCleanups is the number of clean-ups in progress in one group at which AwaitCleanups waits.
const maxCleanups = 1024

// Group runs short tasks, which may still use the connections after Close, and loops, which end with
// Context. It starts nothing after Close, and everything before, so each caller must bound the number
// of its own tasks. It is safe for concurrent use.
type Group struct {
	ctx    context.Context
	cancel context.CancelFunc

	mu       sync.Mutex // orders each start and Close
	tasks    sync.WaitGroup
	loops    sync.WaitGroup
	cleanups map[store.GroupID]int // in progress
	drained  wake.Broadcast        // when one of these numbers has fallen below maxCleanups
}

// New returns a group whose Context is derived from ctx.
func New(ctx context.Context) *Group {
	g := &Group{cleanups: make(map[store.GroupID]int)}
	g.ctx, g.cancel = context.WithCancel(ctx)
	return g
}

// Context returns a context that ends with Close.
func (g *Group) Context() context.Context { return g.ctx }

// Closed reports whether Close was called.
func (g *Group) Closed() bool { return g.ctx.Err() != nil }

// TryGo starts a task. It returns false if the group is closed.
func (g *Group) TryGo(task func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.Closed() {
		return false
	}
	g.tasks.Go(task)
	return true
}

// GoCleanup starts a task that removes something from a group of the cluster. It returns a channel that is closed
// when the task has ended, or immediately after Close.
func (g *Group) GoCleanup(in store.GroupID, task func()) <-chan struct{} {
	done := make(chan struct{})
	g.countCleanups(in, 1)
	end := func() {
		g.countCleanups(in, -1)
		close(done)
	}
	started := g.TryGo(func() {
		defer end()
		task()
	})
	if !started {
		end()
	}
	return done
}

func (g *Group) countCleanups(in store.GroupID, delta int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cleanups[in] += delta
	switch g.cleanups[in] {
	case 0:
		delete(g.cleanups, in)
	case maxCleanups - 1:
		g.drained.All()
	}
}

// AwaitCleanups waits while a group of the cluster has too many clean-ups in progress. Call it before creating
// something that may need one: that bounds their number during an outage, and drops none. It returns an error
// if ctx ends or Close is called first.
func (g *Group) AwaitCleanups(ctx context.Context, in store.GroupID) error {
	for {
		g.mu.Lock()
		if g.cleanups[in] < maxCleanups {
			g.mu.Unlock()
			return nil
		}
		drained := g.drained.Next()
		g.mu.Unlock()
		select {
		case <-drained:
		case <-ctx.Done():
			return ctx.Err()
		case <-g.ctx.Done():
			return g.ctx.Err()
		}
	}
}

// GoLoop runs loop in a goroutine that both owner and WaitAll wait for, unless the group is closed.
// loop must return soon after Context has ended.
func (g *Group) GoLoop(owner *sync.WaitGroup, loop func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.Closed() {
		owner.Add(1)
		g.loops.Go(func() { defer owner.Done(); loop() })
	}
}

// Close ends Context. It does not wait.
func (g *Group) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
}

// WaitTasks waits for the tasks of a closed group.
func (g *Group) WaitTasks() { g.tasks.Wait() }

// WaitAll waits for the tasks and the loops of a closed group.
func (g *Group) WaitAll() { g.WaitTasks(); g.loops.Wait() }
