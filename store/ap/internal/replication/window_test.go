package replication

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

const mib = 1 << 20

// flow is a source and a puller on a link whose buffers are far larger than a window.
type flow struct {
	ctx       context.Context
	roundTrip time.Duration
	rate      int // of the link, in bytes per second
	source    *limitedStream
	puller    *window

	frames chan flowFrame
	free   time.Time // when the link has carried all frames so far
	// probe is when the probe was sent that the source answers next.
	probe          atomic.Pointer[time.Time]
	sent, received atomic.Int64
	// idle makes the source send only answers. pause is how long the puller takes for a frame.
	idle  atomic.Bool
	pause atomic.Int64
}

type flowFrame struct {
	data  []byte
	due   time.Time
	asked *time.Time // nil unless the frame answers a probe
}

func (f *flow) Send(frame []byte) error {
	f.sent.Add(int64(len(frame)))
	f.free = time.Now().Add(max(time.Until(f.free), 0) + time.Duration(len(frame))*time.Second/time.Duration(f.rate))
	select {
	case f.frames <- flowFrame{frame, f.free.Add(f.roundTrip / 2), f.probe.Swap(nil)}:
		return nil
	case <-f.ctx.Done():
		return f.ctx.Err()
	}
}

func (f *flow) Recv() ([]byte, error) {
	select {
	case frame := <-f.frames:
		err := sleep.For(f.ctx, max(time.Until(frame.due), time.Duration(f.pause.Load())))
		f.received.Add(int64(len(frame.data)))
		if frame.asked != nil {
			f.puller.answered(*frame.asked, time.Now())
		}
		return frame.data, err
	case <-f.ctx.Done():
		return nil, f.ctx.Err()
	}
}

func (f *flow) send(frame []byte) {
	for err := error(nil); err == nil; {
		switch {
		case !f.idle.Load():
			err = f.source.Send(frame)
		case f.probe.Load() != nil:
			err = f.source.Send(frame[:1])
		default:
			err = sleep.For(f.ctx, 5*time.Millisecond)
		}
	}
}

func (f *flow) receive() {
	defer f.puller.release()
	for f.ctx.Err() == nil {
		_, _ = f.puller.Recv() // fails only after ctx has ended
	}
}

func (f *flow) acknowledge() {
	for beat := time.Tick(heartbeat); f.ctx.Err() == nil; {
		var asked *time.Time
		select {
		case now := <-beat:
			asked = &now
		case <-f.puller.opened:
		}
		limit := f.puller.announce()
		time.AfterFunc(f.roundTrip/2, func() {
			f.source.setLimit(limit)
			if asked != nil {
				f.probe.Store(asked)
			}
		})
	}
}

// startFlow starts a flow of frames of one size. It runs until the test ends, or until stop is called.
func startFlow(t *testing.T, budget *WindowBudget, roundTrip time.Duration, rate, frameSize int) (f *flow, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	f = &flow{ctx: ctx, roundTrip: roundTrip, rate: rate, frames: make(chan flowFrame, 1024)}
	f.source, f.puller = newLimitedStream(ctx, f), newWindow(f, budget)
	f.puller.answered(time.Now().Add(-roundTrip), time.Now()) // the hello
	var running sync.WaitGroup
	running.Go(func() { f.send(make([]byte, frameSize)) })
	running.Go(f.receive)
	running.Go(f.acknowledge)
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)
	return f, stop
}

// ahead returns the bytes that the source has sent, and the puller has not received.
func (f *flow) ahead() int { return int(f.sent.Load() - f.received.Load()) }

// measure returns the bytes per second that arrive during the next ten seconds.
func (f *flow) measure() int {
	before := f.received.Load()
	time.Sleep(10 * time.Second)
	return int(f.received.Load()-before) / 10
}

func TestWindowFollowsTheLink(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		roundTrip       time.Duration
		rate, frameSize int
		// The flow reaches 95 % of wantRate, and is at most wantAhead bytes and a frame ahead.
		wantRate, wantAhead int
	}{
		"near":                 {ms, 20 * mib, smallFrame, 20 * mib, 1_100_000},
		"long":                 {100 * ms, 30 * mib, smallFrame, 30 * mib, 7.5 * mib},
		"long, large frames":   {100 * ms, 30 * mib, mib + 100, 30 * mib, 8 * mib},
		"beyond the limit":     {200 * ms, 1000 * mib, smallFrame, 39 * mib, 8 * mib},
		"satellite":            {700 * ms, 8 * mib, smallFrame, 8 * mib, 8 * mib},
		"narrow":               {80 * ms, 32_000, smallFrame, 30_000, 1_100_000},
		"long, not very wide":  {100 * ms, 2 * mib, smallFrame, 2 * mib, 1.5 * mib},
		"narrow, large frames": {100 * ms, 2 * mib, mib + 100, 2 * mib, 1.5 * mib},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				f, _ := startFlow(t, &WindowBudget{Bytes: 64 * mib}, c.roundTrip, c.rate, c.frameSize)
				time.Sleep(10 * time.Second)
				if rate := f.measure(); rate < c.wantRate/100*95 || f.ahead() > c.wantAhead+c.frameSize {
					t.Errorf("%d bytes a second with %d ahead, want %d with at most %d", rate, f.ahead(), c.wantRate, c.wantAhead)
				}
			})
		})
	}
}

func TestWindowsOfManyStreamsShareTheBudget(t *testing.T) {
	for name, pause := range map[string]time.Duration{"slow pullers": 100 * time.Millisecond, "stuck pullers": time.Hour} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				budget := &WindowBudget{Bytes: 10 * mib}
				var flows []*flow
				// Each stream grows as far as it can before its puller slows down.
				for range 16 {
					f, _ := startFlow(t, budget, 200*time.Millisecond, 1000*mib, smallFrame)
					time.Sleep(3 * time.Second)
					f.pause.Store(int64(pause))
					time.Sleep(400 * time.Millisecond)
					flows = append(flows, f)
					extra := 0
					for _, f := range flows {
						extra += max(f.ahead()-baseWindow-smallFrame, 0)
					}
					if extra > int(budget.Bytes) || (len(flows) == 1 && extra < 6*mib) {
						t.Fatalf("%d streams are %d bytes beyond their base windows", len(flows), extra)
					}
				}
			})
		})
	}
}

func TestStreamReturnsItsPartOfTheBudget(t *testing.T) {
	for name, change := range map[string]func(f *flow, stop func()){
		"ended": func(_ *flow, stop func()) { stop() },
		"idle":  func(f *flow, _ func()) { f.idle.Store(true) },
		"slow":  func(f *flow, _ func()) { f.pause.Store(int64(10 * time.Millisecond)) },
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				budget := &WindowBudget{Bytes: maxExtra}
				first, stop := startFlow(t, budget, 200*time.Millisecond, 1000*mib, smallFrame)
				time.Sleep(3 * time.Second)
				second, _ := startFlow(t, budget, 200*time.Millisecond, 1000*mib, smallFrame)
				if rate := second.measure(); rate < 4*mib || rate > 6*mib {
					t.Errorf("%d bytes a second with the base window", rate)
				}

				change(first, stop)

				time.Sleep(6 * time.Second)
				if rate := second.measure(); rate < 30*mib {
					t.Errorf("%d bytes a second after the other stream", rate)
				}
			})
		})
	}
}

func TestPullerWithoutABudgetHasTheBaseWindow(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		f, _ := startFlow(t, nil, 200*time.Millisecond, 100*mib, smallFrame)
		time.Sleep(time.Second)
		if rate := f.measure(); rate < 4*mib || rate > 6*mib {
			t.Errorf("%d bytes a second", rate)
		}
	})
}
