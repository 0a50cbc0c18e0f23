package admission

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// use makes a call that takes so long, and reports its progress meanwhile.
func use(ctx context.Context, g *Gate, took time.Duration) error {
	ticket, err := g.Enter(ctx, large)
	if err != nil {
		return err
	}
	defer ticket.Served(large)
	ctx, free := ticket.Watch(ctx)
	defer free()
	defer deadline.ExtendWhile(ctx, func(time.Time) bool { return true })()
	time.Sleep(took)
	return ctx.Err()
}

func TestSoftDeadlinesExtendWhileTheGateAdvances(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g := NewGate(Limits{Calls: 1})
		var calls sync.WaitGroup
		for range 10 {
			calls.Go(func() {
				ctx := deadline.Soft(t.Context(), 2*time.Second)
				defer ctx.Free()
				if err := use(ctx, g, 5*time.Second); err != nil {
					t.Error(err)
				}
			})
		}
		calls.Wait()
		if g.queue.calls != 0 || g.queue.window.bytes != 0 || g.all.Load() != 0 {
			t.Errorf("%d calls, %d bytes and %d calls of the owner are left", g.queue.calls, g.queue.window.bytes, g.all.Load())
		}
	})
}

func TestWaysInWhichAWaitEnds(t *testing.T) {
	canceled := func(ctx context.Context) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancel(ctx)
		time.AfterFunc(time.Second, cancel)
		return ctx, cancel
	}
	fixed := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return context.WithTimeout(ctx, 2*time.Second)
	}
	soft := func(ctx context.Context) (context.Context, context.CancelFunc) {
		return deadline.WithSoft(ctx, 2*time.Second)
	}
	for name, c := range map[string]struct {
		limit    func(context.Context) (context.Context, context.CancelFunc)
		patience func(time.Duration) time.Duration
		stalled  bool
		want     error
		says     string
	}{
		"canceled":    {limit: canceled, want: context.Canceled},
		"out of time": {limit: fixed, want: store.Overloaded, says: "the node rejected"},
		"stalled":     {limit: soft, stalled: true, want: store.Unavailable, says: "no progress"},
		"given up":    {limit: fixed, patience: func(waited time.Duration) time.Duration { return time.Second - waited }, want: ErrGaveUp},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			g := NewGate(Limits{Owner: Node, Calls: 1})
			first := g.Resume(t.Context(), large)
			working, free := first.Watch(t.Context())
			defer free()
			defer deadline.ExtendWhile(working, func(time.Time) bool { return !c.stalled })()
			ctx, cancel := c.limit(t.Context())
			defer cancel()

			_, err := g.EnterWhile(ctx, large, c.patience)
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.says) {
				t.Fatalf("%s: %v", name, err)
			}
			first.Leave()
			if len(g.queue.waiting) != 0 || g.all.Load() != 0 {
				t.Errorf("%s: the call is still counted", name)
			}
		})
	}
}

func TestOnlyIdleGatesAreDropped(t *testing.T) {
	var gates Gates[int]
	busy := gates.Of(0, Limits{})
	busy.Resume(t.Context(), 1)
	for i := range 5 * leastGates {
		gates.Of(i, Limits{})
	}
	if len(gates.all) > leastGates || gates.Of(0, Limits{}) != busy {
		t.Errorf("%d gates are kept, or the busy one is not", len(gates.all))
	}
}
