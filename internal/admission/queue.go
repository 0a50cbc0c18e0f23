package admission

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

const (
	// sweepInterval is the time between two checks of the waiting calls.
	sweepInterval = 50 * time.Millisecond
	// fewCalls at a gate are no overload, however slow they are.
	fewCalls = 3
)

// queue holds the calls that wait at a gate.
type queue struct {
	// waiting may include calls that have left, but does not begin with one.
	waiting      []*waiter
	waitingBytes int
	sweeping     bool
	// batch is how many calls were present when a soft deadline first had to extend, or 0.
	batch int
}

type waiter struct {
	ticket  Ticket
	arrived time.Time
	// end is the deadline. It is zero if there is none.
	end time.Time
	// soft is set if the deadline may extend, and overdue once the call depends on that.
	soft, overdue bool
	// done is closed when left is set. The call was admitted if err is nil.
	done chan struct{}
	left bool
	err  error
}

// enqueue makes a call wait. Once the gate is overloaded, it rejects a call immediately if the queue is too long for it.
//
// Soft deadlines extend in the queue until the gate is overloaded. A queue that keeps growing counts as overload. The
// queue of a batch or a pool of workers stops growing, so their calls succeed even on a slow link.
func (g *Gate) enqueue(t Ticket, now, end time.Time, soft bool) *waiter {
	w, ahead := &waiter{ticket: t, arrived: now, end: end, soft: soft, done: make(chan struct{})}, g.waitingBytes
	if len(g.waiting) == 0 {
		g.batch = 0
	} else if g.batch > 0 && g.calls+len(g.waiting) >= max(g.batch*5/4, fewCalls) && !g.stalled(now) {
		g.rejectedAt = now
	}
	g.waitingBytes += t.cost
	// The rate of the last second does not predict a longer wait.
	if spare := g.spareTime(w, now); g.overloaded(now) && spare < 2*horizon && !g.finishes(ahead, spare, now) {
		g.remove(w, g.overload(now))
		return w
	}
	g.waiting = append(g.waiting, w)
	if !g.sweeping {
		g.sweeping = true
		time.AfterFunc(sweepInterval, g.sweep)
	}
	return w
}

// spareTime returns how much longer a call may wait.
func (g *Gate) spareTime(w *waiter, now time.Time) time.Duration {
	if w.end.IsZero() {
		return time.Hour
	}
	// A quick call keeps a wide margin, because its time may still grow to the allowed one.
	allowed := w.ticket.allowed
	need := max(allowed/4, min(4*g.usualTime, allowed*7/5))
	if !w.soft {
		need = max(need, g.usualTime*5/4)
	}
	return w.end.Sub(now) - need
}

func (g *Gate) await(ctx context.Context, w *waiter) (Ticket, error) {
	select {
	case <-w.done:
		return w.ticket, w.err
	default:
	}
	if w.soft {
		defer deadline.ExtendWhile(ctx, g.advancing)()
	}
	select {
	case <-w.done:
	case <-ctx.Done():
		g.abandon(ctx, w)
	}
	if w.err == nil && w.overdue && g.advancing(w.arrived) {
		deadline.Renew(ctx)
	}
	return w.ticket, w.err
}

// advancing reports whether a call has advanced recently, and since the given time.
func (g *Gate) advancing(since time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.advancedAt.After(since) && time.Since(g.advancedAt) < stallTime
}

// abandon removes a call whose context has ended, unless it has just left the queue.
func (g *Gate) abandon(ctx context.Context, w *waiter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	switch {
	case w.left:
	case errors.Is(ctx.Err(), context.Canceled):
		g.remove(w, store.Expired(ctx, "earlier calls"))
	default:
		g.reject(w, now)
	}
	g.dispatch(now)
}

// dispatch admits waiting calls in order, as far as they fit.
func (g *Gate) dispatch(now time.Time) {
	for len(g.waiting) > 0 {
		if w := g.waiting[0]; !g.expire(w, now) {
			if !g.fits(&w.ticket, now) {
				return
			}
			g.admit(&w.ticket, now)
			g.remove(w, nil)
		}
		g.waiting[0] = nil
		g.waiting = g.waiting[1:]
	}
}

// sweep makes the decisions that depend only on time. It repeats while calls wait.
func (g *Gate) sweep() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.stalled(now) && now.Sub(g.busyAt) >= stallTime {
		g.bytes, g.stalls, g.busyAt, g.slowAt = 0, g.stalls+1, now, time.Time{}
	}
	g.waiting = slices.DeleteFunc(g.waiting, func(w *waiter) bool { return g.expire(w, now) })
	g.dispatch(now)
	if g.sweeping = len(g.waiting) > 0; g.sweeping {
		time.AfterFunc(sweepInterval, g.sweep)
	}
}

func (g *Gate) stalled(now time.Time) bool { return now.Sub(g.advancedAt) >= stallTime }

// expire rejects a call that cannot wait any longer, and reports whether the call has left the queue.
func (g *Gate) expire(w *waiter, now time.Time) bool {
	switch {
	case w.left || g.spareTime(w, now) >= 0:
	case w.soft && !g.overloaded(now):
		w.overdue, g.batch = true, cmp.Or(g.batch, g.calls+len(g.waiting))
	default:
		g.reject(w, now)
	}
	return w.left
}

func (g *Gate) reject(w *waiter, now time.Time) {
	if g.stalled(now) && now.Sub(w.arrived) >= stallTime {
		g.remove(w, &store.Error{Code: store.Unavailable, Msg: "timed out waiting for earlier calls, which make no progress", Cause: context.DeadlineExceeded})
	} else {
		g.remove(w, g.overload(now))
	}
}

// overload notes a rejection and returns its error.
func (g *Gate) overload(now time.Time) error {
	g.rejectedAt = now
	return &store.Error{
		Code: store.Overloaded, RetryAfter: horizon, Try: "fewer calls at a time, or a longer timeout",
		Msg: fmt.Sprintf("the call would not finish in time, because earlier calls have %d kB left to process", (g.bytes+g.waitingBytes)/1000+1),
	}
}

// remove ends the wait of a call.
func (g *Gate) remove(w *waiter, err error) {
	g.waitingBytes -= w.ticket.cost
	if w.left, w.err = true, err; err != nil {
		w.ticket = Ticket{}
	}
	close(w.done)
}
