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
	ticket, err := g.Enter(ctx, large, new(deadline.Read(ctx)))
	if err != nil {
		return err
	}
	defer func() { ticket.Done(large, nil, time.Now()) }()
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
			first := g.Resume(large, new(deadline.Read(t.Context())))
			working, free := first.Watch(t.Context())
			defer free()
			defer deadline.ExtendWhile(working, func(time.Time) bool { return !c.stalled })()
			ctx, cancel := c.limit(t.Context())
			defer cancel()

			_, err := g.EnterWhile(ctx, large, new(deadline.Read(ctx)), c.patience)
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
	busy.Resume(1, new(deadline.Read(t.Context())))
	for i := range 5 * leastGates {
		gates.Of(i, Limits{})
	}
	if len(gates.all) > leastGates || gates.Of(0, Limits{}) != busy {
		t.Errorf("%d gates are kept, or the busy one is not", len(gates.all))
	}
}

func TestNoMinimumMakesACallLateSooner(t *testing.T) {
	for timeout := time.Microsecond; timeout < time.Hour; timeout = timeout * 5 / 4 {
		for least := time.Duration(0); least < time.Hour; least = least*5/4 + time.Microsecond {
			for _, cost := range []int{callBytes, large} {
				c := call{timeout: timeout, cost: cost}
				if c.lateAfter(least) < c.neverLateWithin() {
					t.Fatalf("%+v is late after %v if the minimum is %v", c, c.lateAfter(least), least)
				}
			}
		}
	}
}

func TestAnOldReadingDoesNotTurnTheGateBack(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		g, old := NewGate(Limits{}), deadline.Read(t.Context())
		first, second := g.Resume(1, &old), g.Resume(1, &old)
		time.Sleep(time.Second)
		first.Done(1, nil, time.Now())
		second.Done(1, nil, old.Now)
		if g.queue.stalled(g.now()) {
			t.Error("the gate has just advanced, and counts as stalled")
		}
	})
}
