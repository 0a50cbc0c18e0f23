package background

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func TestCloseEndsLoopsAndLetsTasksFinish(t *testing.T) {
	g := New(t.Context())
	var owner sync.WaitGroup
	looped, finished := false, false
	g.GoLoop(&owner, func() { <-g.Context().Done(); looped = true })
	g.TryGo(func() { <-g.Context().Done(); finished = true })
	g.Close()
	if g.WaitTasks(); !finished {
		t.Error("WaitTasks returned before the task")
	}
	if g.WaitAll(); !looped {
		t.Error("WaitAll returned before the loop")
	}
	owner.Wait()
}

func TestClosedGroupStartsNothing(t *testing.T) {
	g := New(t.Context())
	g.Close()
	g.GoLoop(new(sync.WaitGroup), func() { t.Error("a loop runs") })
	if g.TryGo(func() {}) || !g.Closed() {
		t.Error("a task runs")
	}
	g.WaitAll()
}

func TestCleanupsAreNeverRefusedAndDelayOnlyTheirGroup(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g, down, up := New(t.Context()), store.GroupID{Keyspace: 1}, store.GroupID{Keyspace: 2}
		await := func(in store.GroupID) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return g.AwaitCleanups(ctx, in)
		}
		finish := make(chan struct{})
		start := func(n int) {
			for range n {
				g.GoCleanup(down, func() { <-finish })
			}
		}
		start(maxCleanups - 1)
		if err := await(down); err != nil {
			t.Errorf("below the limit: %v", err)
		}
		start(1)
		if await(down) == nil {
			t.Error("nothing waits at the limit")
		}
		start(maxCleanups)
		if await(up) != nil || !g.TryGo(func() {}) {
			t.Error("the clean-ups of one group hold up other work")
		}
		go func() {
			for range 2 * maxCleanups {
				finish <- struct{}{}
			}
		}()
		if err := await(down); err != nil {
			t.Errorf("after the clean-ups: %v", err)
		}
		g.Close()
		<-g.GoCleanup(down, func() { t.Error("a clean-up runs after Close") })
		g.WaitAll()
		if len(g.cleanups) > 0 {
			t.Errorf("clean-ups are still counted: %v", g.cleanups)
		}
	})
}
