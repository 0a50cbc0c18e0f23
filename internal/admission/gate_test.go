package admission

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// pipe is a gate before a link, whose calls take turns in sending a part of their bytes.
type pipe struct {
	Gate
	rate    int
	latency time.Duration
	turn    chan struct{}

	running              sync.WaitGroup
	ok, rejected, failed atomic.Int64
}

func newPipe(rate int, latency time.Duration) *pipe {
	return &pipe{rate: rate, latency: latency, turn: make(chan struct{}, 1)}
}

func (p *pipe) send(ctx context.Context, size int) (err error) {
	t, err := p.Enter(ctx, size)
	if err != nil {
		return err
	}
	defer func() { t.Done(size, err) }()
	ctx, free := t.Watch(ctx)
	defer free()
	stop := deadline.ExtendWhile(ctx, func(time.Time) bool { return true })
	for left, part := size, p.rate/100; left > 0 && ctx.Err() == nil; left -= part {
		p.turn <- struct{}{}
		time.Sleep(time.Duration(min(left, part)) * time.Second / time.Duration(p.rate))
		<-p.turn
	}
	stop()
	time.Sleep(p.latency)
	return ctx.Err()
}

// start makes a call in the background. A timeout of 0 is a soft one of 2 s.
func (p *pipe) start(size int, timeout time.Duration) {
	p.running.Go(func() {
		ctx := deadline.Soft(context.Background(), 2*time.Second)
		if timeout > 0 {
			ctx = deadline.With(context.Background(), time.Now().Add(timeout))
		}
		defer ctx.Free()
		switch err := p.send(ctx, size); {
		case err == nil:
			p.ok.Add(1)
		case errors.Is(err, store.Overloaded):
			p.rejected.Add(1)
		default:
			p.failed.Add(1)
		}
	})
}

func (p *pipe) String() string {
	return fmt.Sprintf("%d succeeded, %d were rejected, %d failed", p.ok.Load(), p.rejected.Load(), p.failed.Load())
}

func TestLinkStaysFullAtAnyLoad(t *testing.T) {
	const seconds = 40
	for _, c := range []struct {
		rate, size       int
		latency, timeout time.Duration
	}{
		{32_000, 1000, 0, 0}, {32_000, 1000, 0, 2 * time.Second}, {32_000, 100_000, 0, 0},
		{1e6, 20_000, 0, 200 * time.Millisecond}, {1e6, 20_000, 300 * time.Millisecond, 2 * time.Second},
		{1e6, 500_000, 0, 2 * time.Second}, {1e6, 1 << 20, 0, 2 * time.Second}, {1e6, 1 << 20, 0, 0},
		{50e6, 1 << 20, 80 * time.Millisecond, time.Second}, {1e6, 100_000, 0, 10 * time.Second},
	} {
		for _, load := range []float64{0.9, 2, 10} {
			linktest.Bubble(t, func(t *testing.T) {
				p, capacity := newPipe(c.rate, c.latency), float64(c.rate)/float64(c.size)
				for range int(seconds * capacity * load) {
					p.start(c.size, c.timeout)
					time.Sleep(time.Duration(float64(time.Second) / capacity / load))
				}
				p.running.Wait()
				ok, rejected, failed := p.ok.Load(), p.rejected.Load(), p.failed.Load()
				if float64(ok) < 0.8*seconds*capacity || failed*19 > rejected || load < 1 && rejected*99 > ok {
					t.Errorf("%+v at %v times %.0f calls: %v", c, load, seconds*capacity, p)
				}
				if p.calls != 0 || p.bytes != 0 || p.waitingBytes != 0 {
					t.Errorf("%+v: %d calls, %d bytes and %d waiting bytes are left", c, p.calls, p.bytes, p.waitingBytes)
				}
			})
		}
	}
}

func TestBatchSucceedsIfItsTimeoutIsLongOrSoft(t *testing.T) {
	for _, timeout := range []time.Duration{0, 5 * time.Minute} {
		linktest.Bubble(t, func(t *testing.T) {
			p := newPipe(100_000, 0)
			for range 20 {
				p.start(1<<20, timeout)
			}
			if p.running.Wait(); p.ok.Load() != 20 {
				t.Errorf("timeout %v: %v", timeout, p)
			}
		})
	}
}

func TestWorkersSucceedWithSoftTimeouts(t *testing.T) {
	for _, c := range []struct{ workers, size int }{{3, 1 << 20}, {16, 100_000}, {500, 3000}} {
		linktest.Bubble(t, func(t *testing.T) {
			p := newPipe(100_000, 0)
			for range c.workers {
				p.running.Go(func() {
					for range 4 {
						ctx := deadline.Soft(t.Context(), 2*time.Second)
						if err := p.send(ctx, c.size); err != nil {
							p.failed.Add(1)
						}
						ctx.Free()
					}
				})
				time.Sleep(time.Second / 2 / time.Duration(c.workers))
			}
			if p.running.Wait(); p.failed.Load() > 0 {
				t.Errorf("%+v: %d calls failed", c, p.failed.Load())
			}
		})
	}
}

func TestStalledCallsAreNoOverload(t *testing.T) {
	for maxCalls, want := range []error{nil, store.Unavailable} {
		linktest.Bubble(t, func(t *testing.T) {
			g := new(Gates[int]).Of(0, maxCalls)
			stalled := g.Resume(3 << 20)
			defer stalled.Leave()
			ctx, cancel := deadline.WithSoft(t.Context(), 2*time.Second)
			defer cancel()
			began := time.Now()
			if _, err := g.Enter(ctx, 1<<20); !errors.Is(err, want) || time.Since(began) > 2*time.Second {
				t.Errorf("with a limit of %d calls: %v after %v, want %v", maxCalls, err, time.Since(began), want)
			}
		})
	}
}

func TestOnlyIdleGatesAreDropped(t *testing.T) {
	var gates Gates[int]
	busy := gates.Of(0, 0)
	busy.Resume(1)
	for i := range 5 * leastGates {
		gates.Of(i, 0)
	}
	if len(gates.all) > leastGates || gates.Of(0, 0) != busy {
		t.Errorf("%d gates are kept, or the busy one is not", len(gates.all))
	}
}
