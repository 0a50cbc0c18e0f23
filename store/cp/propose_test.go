package cp

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// While the log takes nothing, as many commands wait for it as their count and their
// bytes allow, also those whose callers have gone; the next is refused at once, and may
// be tried again. What the log takes makes room.
func TestQueueForTheLogIsBoundedByCountAndByBytes(t *testing.T) {
	for name, limit := range map[string]struct {
		value []byte
		waits int
	}{
		"count": {nil, queueLimit},
		"bytes": {make([]byte, store.MaxValue), queueBytes/store.MaxValue - 1}, // a command is more than its value
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				r := &proposer{queue: newQueue(nil), expensive: newQueue(nil)}
				command := &logpb.Command{Op: logpb.Command_OP_PUT, Key: "k", Value: limit.value}
				refused := func() bool {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					began := time.Now()
					_, err := r.submit(ctx, command)
					took := time.Since(began)
					var e *store.Error
					switch {
					case errors.Is(err, store.Unavailable) && took == time.Second:
						return false
					case errors.As(err, &e) && e.Code == store.Overloaded && e.RetryAfter > 0 && took == 0:
						return true
					}
					t.Fatalf("%v after %v", err, took)
					return false
				}
				for n := range limit.waits - 1 {
					if !r.queue.Put(&pending{command: command, size: len(limit.value) + 1, done: make(chan outcome, 1)}) {
						t.Fatalf("refused behind %d", n)
					}
				}
				if refused() {
					t.Errorf("refused behind %d", limit.waits-1)
				}
				for range 2 { // a refusal takes no room
					if !refused() {
						t.Errorf("taken behind %d", limit.waits)
					}
				}
				if batch, _ := gather(r.queue, r.queue.Take()); len(batch) == 0 {
					t.Error("the log found nothing")
				}
				if refused() {
					t.Error("refused after the log had taken some")
				}
				r.refuse(r.queue)
				if n := r.queue.Bytes(); n != 0 {
					t.Errorf("%d bytes wait in an empty queue", n)
				}
			})
		})
	}
}

func TestEntryWaitsOnlyForCallersWhoAreExpected(t *testing.T) {
	const took = 2 * time.Millisecond
	for name, c := range map[string]struct {
		last, come, size int
		after, wait      time.Duration
	}{
		"all callers return":  {last: 64, come: 64},
		"one is missing":      {last: 64, come: 63, wait: took},
		"few callers":         {last: 7, come: 1},
		"long after the last": {last: 64, come: 1, after: time.Second},
		"the entry is full":   {last: 64, come: 2, size: batchBytes},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			r := &proposer{queue: newQueue(nil), expensive: newQueue(nil)}
			r.queue.Committed(c.last, took)
			first := time.Now().Add(c.after + time.Millisecond)
			time.AfterFunc(time.Until(first), func() {
				for range c.come {
					r.queue.Put(&pending{size: c.size})
				}
			})
			r.awaitCommand()
			if r.nextBatch(false); time.Since(first) != c.wait {
				t.Errorf("%s: waited for %v, want %v", name, time.Since(first), c.wait)
			}
		})
	}
}

func TestExpensiveCommandsSlowDownWhileTheEngineIsBehind(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		caughtUp := make(chan struct{})
		r := &proposer{queue: newQueue(nil), expensive: newQueue(nil), behind: func() <-chan struct{} {
			if wake.Closed(caughtUp) {
				return nil
			}
			return caughtUp
		}}
		began := time.Now()
		want := func(from *queue, at time.Duration) {
			t.Helper()
			r.awaitCommand()
			if r.from != from || time.Since(began) != at {
				t.Fatalf("an entry (expensive: %v) begins after %v, want %v", r.from == r.expensive, time.Since(began), at)
			}
			r.first = nil
		}
		for range 4 {
			r.expensive.Put(new(pending))
		}
		want(r.expensive, 0)
		for range 2 {
			r.queue.Put(new(pending))
			want(r.queue, 0)
		}
		want(r.expensive, expensivePause)
		time.AfterFunc(time.Millisecond, func() { close(caughtUp) })
		want(r.expensive, expensivePause+time.Millisecond)
		want(r.expensive, expensivePause+time.Millisecond)
	})
}

func TestLeaderClockGoesOnAtTheMonotonicPace(t *testing.T) {
	wall, mono := time.UnixMilli(1_000_000), time.Duration(0)
	clock := func() *leaderClock {
		return &leaderClock{wall: func() time.Time { return wall }, mono: func() time.Duration { return mono }}
	}
	c := clock()
	want := func(state, ms int64) {
		t.Helper()
		if got := c.now(state); got != ms {
			t.Errorf("on a state of %d: %d, want %d", state, got, ms)
		}
	}
	want(0, 1_000_000) // the first entry of all
	mono += 5 * time.Millisecond
	want(1_000_000, 1_000_005)
	wall = wall.Add(time.Hour)
	mono += 5 * time.Millisecond
	want(1_000_005, 1_000_010)
	wall = wall.Add(-3 * time.Hour)
	want(1_000_005, 1_000_010) // the last was not committed
	mono += 1500 * time.Microsecond
	want(1_000_010, 1_000_011)
	mono += 500 * time.Microsecond
	want(1_000_011, 1_000_012) // parts of a millisecond are not lost
	want(2_000_000, 2_000_000) // others led meanwhile
	mono += time.Millisecond
	want(2_000_000, 2_000_001)
	c = clock() // a new leader, whose wall clock is hours off
	want(2_000_001, 2_000_001)
	mono += time.Second
	want(2_000_001, 2_001_001)
}

// The requests of a client's stream share a timer at first. That must change neither when nor how a write ends.
func TestWriteWithASharedTimerEndsOnTime(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		timeout, canceled, advances, want time.Duration
	}{
		"canceled at once":      {timeout: time.Second, canceled: ms, want: ms},
		"canceled later":        {timeout: time.Second, canceled: 600 * ms, want: 600 * ms},
		"short deadline":        {timeout: 30 * ms, want: 30 * ms},
		"no progress":           {timeout: time.Second, want: time.Second},
		"slow and then stalled": {timeout: time.Second, advances: 700 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			took := func(parent func(context.Context) context.Context) (d time.Duration) {
				linktest.Bubble(t, func(t *testing.T) {
					began := time.Now()
					ctx := deadline.Soft(parent(t.Context()), c.timeout)
					defer ctx.Free()
					p := newPending(ctx, &logpb.Command{Op: logpb.Command_OP_PUT, Key: "k"})
					p.began, p.progress = began, new(stall.Progress)
					if c.canceled > 0 {
						time.AfterFunc(c.canceled, ctx.End)
					}
					if c.advances > 0 {
						time.AfterFunc(c.advances, p.progress.Note)
					}
					if _, err := (&proposer{queue: newQueue(nil)}).await(ctx, p); !errors.Is(err, store.Unavailable) {
						t.Errorf("%v, want Unavailable", err)
					}
					d = time.Since(began)
				})
				return d
			}
			shared, alone := took(deadline.Share), took(context.WithoutCancel)
			if shared != alone || (c.want > 0 && shared != c.want) || (c.advances > 0 && shared <= c.timeout) {
				t.Errorf("it ended after %v, and with timers of its own after %v", shared, alone)
			}
		})
	}
}

func TestNextBatchWaitsOnlyForCallersThatHaveNotReturned(t *testing.T) {
	const callers = 10
	for name, c := range map[string]struct {
		stage                        int32
		queuedAtResult, queued, want int
	}{
		"no result yet":            {proposed, 0, 6, callers},
		"some have returned":       {finished, 0, 6, 4},
		"others were queued":       {finished, 6, 6, callers},
		"both":                     {finished, 6, 9, 7},
		"new callers came as well": {finished, 0, 15, 0},
	} {
		p := proposer{queue: newQueue(nil)}
		for range c.queued {
			p.queue.Put(new(pending))
		}
		entry := proposal{queuedAtResult: c.queuedAtResult}
		for range callers {
			command := new(pending)
			command.stage.Store(c.stage)
			entry.commands = append(entry.commands, command)
		}
		if got := p.callersAway(&entry); got != c.want {
			t.Errorf("%s: %d callers are away, want %d", name, got, c.want)
		}
	}
}
