// Package admission keeps a bottleneck busy, but not so busy that calls miss their deadlines. Clients and nodes apply
// the same rule (ADR 0019).
//
// A [Gate] is open until a call takes much longer than the recent minimum. It then limits the bytes in progress, so that
// admitted calls take about half of their timeout (window.go). Other calls wait. None is rejected before it has waited
// for half of its timeout (queue.go). The rules read no clock; this file adds the time, the lock and the contexts.
package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

const (
	// Small is the size in bytes up to which a call is small. Larger calls should use another gate, so that small ones
	// pass them.
	Small = 4 << 10
	// Usual is the size of a call whose bytes are not known in advance. It counts like the recent calls of its gate.
	Usual = -1

	// sweepInterval is the time between two checks of the waiting calls.
	sweepInterval = 50 * time.Millisecond
	// noTimeout stands for the timeout of a call that has none.
	noTimeout = 1000 * time.Hour
)

// ErrGaveUp is the result of EnterWhile when its caller no longer wants to wait.
var ErrGaveUp = errors.New("the call has stopped waiting")

// Owner says in an error who has rejected a call.
type Owner string

// The owners of gates.
const (
	Client Owner = "the client"
	Node   Owner = "the node"
)

// Limits configures a Gate.
type Limits struct {
	Owner Owner
	// Calls limits the number of calls in progress, unless it is 0.
	Calls int
	// MostCalls, if it is larger, lets that limit grow on a long link: see queue.maxCalls.
	MostCalls int
	// CallsOnly makes the number of calls the only limit, however slow the calls are.
	CallsOnly bool
	// Relayed is set if all calls have passed an earlier gate: see WithRelayed.
	Relayed bool
}

type relayedKey struct{}

// WithRelayed returns the context for a call that has passed the gate of its client. If its deadline is soft, later
// gates let it wait for as long as they advance.
func WithRelayed(ctx context.Context) context.Context {
	return context.WithValue(ctx, relayedKey{}, true)
}

// Gate admits the calls that share a bottleneck. It is safe for concurrent use.
type Gate struct {
	created time.Time

	mu       sync.Mutex
	queue    queue
	sweeping bool
	// latest is the latest time that the queue was given.
	latest instant
	// all counts the calls that wait or are in progress, here and at the other gates of the same Gates.
	all *atomic.Int64
}

// NewGate returns an open gate.
func NewGate(limits Limits) *Gate { return newGate(limits, new(atomic.Int64)) }

func newGate(limits Limits, all *atomic.Int64) *Gate {
	return &Gate{created: time.Now(), queue: newQueue(limits), all: all}
}

// Ticket belongs to an admitted call. The zero value belongs to none, and its methods do nothing.
type Ticket struct {
	// Size is the size of the call. It remains Usual if the gate has no estimate, or if a wrong one would be costly.
	Size int
	// Waited is set if the call was not admitted at once, so that its reading of the clock is out of date.
	Waited bool
	gate   *Gate
	call   call
}

// newCall returns a call that arrives with so much time left.
func newCall(size int, left time.Duration, now instant) call {
	left = min(max(left, 0), noTimeout)
	return call{size: size, timeout: max(left, 1), end: now.Add(left)}
}

// ticket returns the ticket of an admitted call. mu must be held.
func (g *Gate) ticket(c *call) Ticket {
	t := Ticket{Size: c.size, gate: g, call: *c}
	if c.size == Usual && g.queue.window.limit == 0 {
		t.Size = g.queue.usualSize
	}
	return t
}

// Enter waits until a call with size bytes is admitted. The caller must then call Done or Leave. The error is
// Overloaded, or Unavailable if the call was canceled or no call has advanced while it waited. arrival is of ctx.
func (g *Gate) Enter(ctx context.Context, size int, arrival *deadline.Reading) (Ticket, error) {
	return g.EnterWhile(ctx, size, arrival, nil)
}

// EnterWhile is Enter for a caller that may stop waiting. patience is called when the wait begins, and again whenever
// the time that it has returned is over. If that time is not positive, the error is ErrGaveUp.
func (g *Gate) EnterWhile(ctx context.Context, size int, arrival *deadline.Reading, patience func(waited time.Duration) time.Duration) (Ticket, error) {
	g.all.Add(1)
	g.mu.Lock()
	now := g.advanceTo(arrival.Now)
	c := newCall(size, arrival.Left, now)
	if g.queue.arrive(&c, now) {
		defer g.mu.Unlock()
		return g.ticket(&c), nil
	}
	c.soft = deadline.IsSoft(ctx)
	c.relayed = g.queue.limits.Relayed || ctx.Value(relayedKey{}) != nil
	done := make(chan struct{})
	w := g.queue.enqueue(c, now, func() { close(done) })
	if !g.sweeping {
		g.sweeping = true
		time.AfterFunc(sweepInterval, g.sweep)
	}
	g.mu.Unlock()

	g.await(ctx, done, patience)
	return g.endWait(ctx, w)
}

// await returns when the call has left the queue, or ctx or the caller's patience has ended.
func (g *Gate) await(ctx context.Context, done <-chan struct{}, patience func(time.Duration) time.Duration) {
	began := time.Now()
	defer deadline.ExtendWhile(ctx, func(since time.Time) bool { return g.advancing(g.instantOf(since)) })()
	for {
		var again <-chan time.Time
		if patience != nil {
			more := patience(time.Since(began))
			if more <= 0 {
				return
			}
			again = time.After(more)
		}
		select {
		case <-again:
		case <-done:
			return
		case <-ctx.Done():
			return
		}
	}
}

// endWait takes the call out of the queue if it is still there, and returns the result of its wait.
func (g *Gate) endWait(ctx context.Context, w *waiter) (Ticket, error) {
	g.mu.Lock()
	now := g.now()
	switch err := ctx.Err(); {
	case w.left:
	case err == nil:
		w.leave(ErrGaveUp)
	case errors.Is(err, context.Canceled):
		w.leave(contract.Expired(ctx, "earlier calls"))
	default:
		g.queue.timeOut(w, now)
	}
	g.queue.dispatch(now)
	t := g.ticket(&w.call)
	t.Waited = true
	g.mu.Unlock()

	if w.err != nil {
		g.all.Add(-1)
		return Ticket{}, w.err
	}
	if w.soft && g.advancing(w.arrivedAt()) {
		deadline.Renew(ctx)
	}
	return t, nil
}

// Resume admits a call immediately, because it continues work that a rejection would waste.
func (g *Gate) Resume(size int, arrival *deadline.Reading) Ticket {
	g.all.Add(1)
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.advanceTo(arrival.Now)
	c := newCall(size, arrival.Left, now)
	c.resumed = true
	g.queue.window.age(now)
	g.queue.start(&c, now)
	return g.ticket(&c)
}

// sweep repeats while calls wait.
func (g *Gate) sweep() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queue.sweep(int(g.all.Load()), g.now())
	g.sweeping = len(g.queue.waiting) > 0
	if g.sweeping {
		time.AfterFunc(sweepInterval, g.sweep)
	}
}

// advancing reports whether a call has advanced recently, and since the given time.
func (g *Gate) advancing(since instant) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queue.window.advancedAt.After(since) && !g.queue.stalled(g.now())
}

// Advance notes that the data of a late call is moving.
func (g *Gate) Advance() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queue.advance(g.now())
}

// Watch returns the context for the work of the call. With deadline.Extend, the work shows the gate that it is slow and
// not stalled. The caller must call free when the work has returned.
func (t *Ticket) Watch(ctx context.Context) (_ context.Context, free func()) {
	if t.call.cost <= Small && t.call.load <= leastBytes/2 { // no later call waits for this one
		return ctx, func() {}
	}
	g, watched := t.gate, deadline.With(ctx, time.Time{})
	watched.Soften(func(context.Context) { g.Advance() })
	return watched, watched.Free
}

// ending says how an admitted call has ended.
type ending int

const (
	// served means that the call has passed the bottleneck.
	served ending = iota
	// rejected means that a later limit has rejected the call. The path is busy, and not stalled.
	rejected
	// abandoned means that the call has failed or timed out.
	abandoned
)

// Shrink halves the bytes that may be in progress, because the other end had no memory for the call. The caller must
// still release the call.
func (t *Ticket) Shrink(at time.Time) {
	g := t.gate
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queue.window.halve(&t.call, g.advanceTo(at))
}

// Leave releases a call that was not served. It does nothing if the call was released before.
func (t *Ticket) Leave() {
	if t.gate != nil {
		t.release(abandoned, 0, time.Now())
	}
}

// Done releases a call with size bytes that has ended with err at the given time. A failed condition takes as much work
// as a success.
func (t *Ticket) Done(size int, err error, at time.Time) {
	switch e := store.AsError(err); {
	case t.gate == nil:
	case e == nil, e.Code == store.Conflict, e.Code == store.NotFound:
		t.release(served, size, at)
	case e.Code == store.Overloaded:
		t.release(rejected, 0, at)
	default:
		t.release(abandoned, 0, at)
	}
}

func (t *Ticket) release(how ending, size int, at time.Time) {
	g := t.gate
	t.gate = nil
	g.all.Add(-1)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.queue.finish(&t.call, how, size, g.advanceTo(at))
}
