// Package admission rejects work that cannot finish in time, before it uses a link or a disk. Clients and nodes apply
// the same rule (ADR 0019).
//
// A [Gate] measures how many bytes its calls have finished in the last second. It admits a call if, at that rate, the
// call and those in progress finish within a second, and within half of the call's time. Other calls wait in order of
// arrival, and are rejected while they still have more time than a call usually takes. Each finished call makes room
// for two, so a gate quickly widens until it finds the bottleneck, wherever that is.
package admission

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/deadline"
)

const (
	// Small is the size in bytes up to which a call is small. Larger calls should use another gate, so that small ones
	// pass them.
	Small = 4 << 10
	// Usual is the size of a call whose bytes are not known in advance. It counts like the recent calls of its gate.
	Usual = -1
	// cautious is like Usual, but counts as cautiousBytes until a call was served.
	cautious, cautiousBytes = -2, 32 << 10

	// horizon is both the time over which the rate is measured, and the most work that may be in progress.
	horizon = time.Second
	// callBytes is what a call costs in addition to its data. All writes that a client may have in progress
	// must fit into leastBytes if they are tiny: on a slow disk, fewer of them would finish no sooner.
	callBytes = 64
	// leastBytes may always be in progress. The slowest supported link needs half a second for them.
	leastBytes = 16 << 10
	// trustedBytes may be in progress while nothing shows that calls are slow. The rate of a gate with little to do
	// says little about its capacity.
	trustedBytes = 1 << 20
	// mostBytes bounds the memory of the calls in progress, however fast they are.
	mostBytes = 16 << 20
	// memory is how long a gate remembers a slow or rejected call.
	memory = 4 * time.Second
	// stallTime is how long no call may finish or advance before those in progress stop counting. They then wait for
	// something else than a bottleneck, such as a majority, and must not hold up calls that can be served.
	stallTime = 3 * deadline.Poll
)

// Gate admits the calls that share a bottleneck. The zero value is ready for concurrent use.
type Gate struct {
	// maxCalls also limits the number of calls in progress, unless it is 0.
	maxCalls int

	mu sync.Mutex
	// calls are in progress. bytes counts those of them that were admitted since the last of the stalls.
	calls, bytes, stalls int
	// finished is the sum of the bytes of served calls at finishedAt. It decays with the horizon as its time constant.
	finished   float64
	finishedAt time.Time
	// These are moving averages over recent calls, except that usualTime rises immediately.
	usualSize int
	usualTime time.Duration

	// advancedAt is when a call last advanced or was served, and slowAt when it did so slowly.
	advancedAt, slowAt time.Time
	// busyAt is when the gate stopped being idle, or last found its calls stalled.
	busyAt, rejectedAt time.Time
	queue
}

// Ticket belongs to an admitted call. The zero value belongs to none, and its methods do nothing.
type Ticket struct {
	// Size is the size of the call. It remains Usual while calls are slow, because a wrong guess would be costly.
	Size         int
	gate         *Gate
	cost, stalls int
	began        time.Time
	// allowed is the time in which the call should finish.
	allowed time.Duration
	// watched is set if enough was in progress for later calls to wait.
	watched bool
}

// Enter waits until a call with size bytes is admitted. The caller must then call Served or Leave. The error is
// Overloaded, or Unavailable if the call was canceled or no call has advanced while it waited.
func (g *Gate) Enter(ctx context.Context, size int) (Ticket, error) {
	end, limited := ctx.Deadline()
	g.mu.Lock()
	now := time.Now()
	t := g.arrive(now, size)
	if limited {
		t.allowed = min(horizon, end.Sub(now)/2)
	}
	if len(g.waiting) == 0 && g.fits(&t, now) {
		g.admit(&t, now)
		g.mu.Unlock()
		return t, nil
	}
	w := g.enqueue(t, now, end, deadline.IsSoft(ctx))
	g.mu.Unlock()
	return g.await(ctx, w)
}

// Resume admits a call immediately, because it continues work that a rejection would waste.
func (g *Gate) Resume(size int) Ticket {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	t := g.arrive(now, size)
	g.admit(&t, now)
	return t
}

// arrive returns the ticket of a new call, which is not admitted yet.
func (g *Gate) arrive(now time.Time, size int) Ticket {
	if g.calls == 0 {
		g.busyAt = now
	}
	t := Ticket{Size: size, gate: g, cost: callBytes + size, allowed: horizon}
	if size == cautious && g.finishedAt.IsZero() {
		t.cost = cautiousBytes
	} else if size < 0 {
		t.cost = callBytes + g.usualSize
		if g.usualTime < horizon/5 && !g.finishedAt.IsZero() {
			t.Size = g.usualSize
		}
	}
	return t
}

// fits is the rule of admission.
func (g *Gate) fits(t *Ticket, now time.Time) bool {
	switch total := g.bytes + t.cost; {
	case g.maxCalls > 0 && g.calls >= g.maxCalls:
		return false
	case g.bytes == 0, total <= leastBytes, total <= trustedBytes && now.Sub(g.slowAt) >= memory:
		return true
	default:
		return total <= mostBytes && g.finishes(total, t.allowed, now)
	}
}

// finishes reports whether so many bytes finish within d at the current rate.
func (g *Gate) finishes(bytes int, d time.Duration, now time.Time) bool {
	return float64(bytes) <= g.recentBytes(now)*float64(d)/float64(horizon)
}

func (g *Gate) recentBytes(now time.Time) float64 {
	return g.finished * math.Exp(-float64(now.Sub(g.finishedAt))/float64(horizon))
}

func (g *Gate) overloaded(now time.Time) bool { return now.Sub(g.rejectedAt) < memory }

func (g *Gate) admit(t *Ticket, now time.Time) {
	g.calls++
	g.bytes += t.cost
	t.began, t.stalls, t.watched = now, g.stalls, t.cost > Small || g.bytes > leastBytes-Small
}

// Watch returns the context for the work of the call. With deadline.Extend, the work shows the gate that it is slow and
// not stalled. The caller must call free when the work has returned.
func (t *Ticket) Watch(ctx context.Context) (_ context.Context, free func()) {
	if !t.watched {
		return ctx, func() {}
	}
	g, watched := t.gate, deadline.With(ctx, time.Time{})
	watched.Soften(func(context.Context) { g.Advance() })
	return watched, watched.Free
}

// Advance notes that the data of a late call is moving.
func (g *Gate) Advance() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.advancedAt = time.Now()
	g.slowAt = g.advancedAt
}

// Served releases a call that has passed the bottleneck with size bytes.
func (t *Ticket) Served(size int) { t.release(true, size) }

// Leave releases a call that says nothing about the rate. It does nothing after Served.
func (t *Ticket) Leave() { t.release(false, 0) }

// weight returns how much a served call adds to the rate. A late one counts less, because calls that share a link finish
// together however long they took. One with a short timeout counts more, because it uses only a part of the horizon.
func (t *Ticket) weight(took time.Duration) float64 {
	allowed := float64(max(t.allowed, 1))
	return min(allowed/float64(max(took, 1)), float64(horizon)/allowed, 2)
}

func (t *Ticket) release(served bool, size int) {
	g := t.gate
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.calls--; t.stalls == g.stalls {
		g.bytes -= t.cost
	}
	took := now.Sub(t.began)
	if served || took > g.usualTime && !g.stalled(now) { // calls that time out must raise it, too
		g.usualTime = max(took, g.usualTime+(took-g.usualTime)/4)
	}
	if served {
		credit := float64(callBytes+size) * t.weight(took)
		if took > t.allowed/2 || size > Small && took > t.allowed/16 { // many clients may share the link
			g.slowAt = now
		}
		if g.finishedAt.IsZero() {
			g.usualSize = size
		}
		g.finished, g.finishedAt, g.advancedAt = g.recentBytes(now)+credit, now, now
		g.usualSize += (size - g.usualSize) / 4
	}
	*t = Ticket{}
	g.dispatch(now)
}
