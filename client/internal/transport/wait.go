package transport

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// Wait limits how long an exchange waits for its answer, beside its context. The zero value adds no
// limit. A Wait needs no timer of its own, because the stream calls Check when Due has passed.
type Wait struct {
	Policy Policy    // nil: the wait ends at Until
	Until  time.Time // zero: the exchange may use all the time of its context
	LateAt time.Time // when Policy.Late is called; zero: never
	// NodeIgnoresUntil gives the node all the time of the context, for a request that the caller
	// waits for as long as the node answers others.
	NodeIgnoresUntil bool
	RoundTrip        time.Duration // to the node; zero if it is unknown
	Err              error         // why the wait ended without an answer: of package context, or of Policy.Late
}

// Policy decides how long an exchange waits. Its methods may change Until and LateAt.
type Policy interface {
	// Begin is called just before the request is sent.
	Begin(ctx context.Context)
	// Late is called at LateAt. An error ends the wait.
	Late(ctx context.Context) error
	// Extend is called at Until, and reports whether it has moved Until.
	Extend(now time.Time) bool
}

func (w *Wait) begin(ctx context.Context) {
	if w.Policy != nil {
		w.Policy.Begin(ctx)
	}
}

// deadline returns the earlier of Until and the deadline of ctx; zero if there is neither.
func (w *Wait) deadline(ctx context.Context) time.Time {
	at, ok := ctx.Deadline()
	if !w.Until.IsZero() && (!ok || w.Until.Before(at)) {
		return w.Until
	}
	return at
}

// nodeDeadline returns the deadline that is sent to the node; zero if there is none.
func (w *Wait) nodeDeadline(ctx context.Context) time.Time {
	if w.NodeIgnoresUntil {
		at, _ := ctx.Deadline()
		return w.beforeRoundTrip(at)
	}
	return w.beforeRoundTrip(w.deadline(ctx))
}

// beforeRoundTrip returns the deadline for a node whose response must arrive by end. A deadline travels as a
// timeout, which starts when the request arrives, so both directions are subtracted. The node keeps an eighth of
// the time in any case, because the round trip is an estimate.
func (w *Wait) beforeRoundTrip(end time.Time) time.Time {
	if end.IsZero() {
		return end
	}
	return end.Add(-min(w.RoundTrip, max(time.Until(end), 0)/8*7))
}

// forUnary returns the context of a unary call. It ends with ctx, but gRPC sends the node an earlier deadline.
func (w *Wait) forUnary(ctx context.Context) context.Context {
	if end, ok := ctx.Deadline(); ok {
		return earlyDeadline{ctx, w.beforeRoundTrip(end)}
	}
	return ctx
}

// earlyDeadline is a context that reports a deadline before its real one.
type earlyDeadline struct {
	context.Context
	at time.Time
}

func (c earlyDeadline) Deadline() (time.Time, bool) { return c.at, true }

// watched returns a context that ends when Check says so. The caller must call end before it uses w
// again.
func (w *Wait) watched(ctx context.Context) (_ context.Context, end func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for at := w.Due(ctx); !at.IsZero(); at = w.Due(ctx) {
			if end, ok := ctx.Deadline(); ok && !at.Before(end) {
				return // ctx ends by itself, but its timer may fire late, and this loop would spin until then
			}
			if sleep.For(ctx, time.Until(at)) != nil {
				return
			}
			if w.Err = w.Check(ctx); w.Err != nil {
				cancel()
				return
			}
		}
	})
	return ctx, func() { cancel(); watching.Wait() }
}

// Due returns when Check must be called next; zero: never.
func (w *Wait) Due(ctx context.Context) time.Time {
	at := w.deadline(ctx)
	if !w.LateAt.IsZero() && (at.IsZero() || w.LateAt.Before(at)) {
		return w.LateAt
	}
	return at
}

// Check returns why the wait ends now, or nil if it goes on.
func (w *Wait) Check(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	if end, ok := ctx.Deadline(); ok && !now.Before(end) {
		return context.DeadlineExceeded // the timer of ctx may fire late
	}
	if !w.LateAt.IsZero() && !now.Before(w.LateAt) {
		w.LateAt = time.Time{}
		if err := w.Policy.Late(ctx); err != nil {
			return err
		}
	}
	if w.Until.IsZero() || now.Before(w.Until) || w.Policy != nil && w.Policy.Extend(now) {
		return nil
	}
	return context.DeadlineExceeded
}
