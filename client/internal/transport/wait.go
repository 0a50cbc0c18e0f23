package transport

import (
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/liveconn"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

// Wait limits how long an exchange waits for its answer, beside its context. The zero value adds no
// limit. A Wait needs no timer of its own, because the stream calls Check when Due has passed.
type Wait struct {
	// Now is the last reading of the clock. The caller may set it. The exchange reads the clock only if it is zero, or
	// after it has waited for a connection or a stream.
	Now    time.Time
	Policy Policy    // nil: the wait ends at Until
	Until  time.Time // zero: the exchange may use all the time of its context
	LateAt time.Time // when Policy.Late is called; zero: never
	// NodeIgnoresUntil gives the node all the time of the context, for a request that the caller
	// waits for as long as the node answers others.
	NodeIgnoresUntil bool
	RoundTrip        time.Duration // to the node; zero if it is unknown
	Err              error         // why the wait ended without an answer: of package context, or of Policy.Late

	// transfers shows whether the exchange advances. Check looks at it at pollAt.
	transfers     *liveconn.Transfers
	began, pollAt time.Time
	// bulk is set for a large write. Its replication may fill the node's uplink and delay all later receipts, so
	// the receipts for its upload count, however early they arrive.
	bulk bool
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

// InTransit reports whether the exchange is late because data is moving: on its connection, or between the nodes.
func (w *Wait) InTransit() bool {
	if w.bulk {
		return w.transfers.Delays(w.began.Add(1 - stall.Slow))
	}
	return w.transfers != nil && w.transfers.Delays(w.began)
}

func (w *Wait) begin(ctx context.Context, transfers *liveconn.Transfers) {
	if w.Now.IsZero() {
		w.Now = time.Now()
	}
	w.transfers, w.began = transfers, w.Now
	if transfers != nil {
		w.pollAt = w.began.Add(deadline.Poll)
	}
	if w.Policy != nil {
		w.Policy.Begin(ctx)
	}
}

// postpone gives back time that the exchange has spent on preparing its request.
func (w *Wait) postpone(d time.Duration) {
	w.Now = time.Now()
	for _, at := range [...]*time.Time{&w.Until, &w.LateAt} {
		if !at.IsZero() {
			*at = at.Add(d)
		}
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
	return end.Add(-min(w.RoundTrip, max(end.Sub(w.Now), 0)/8*7))
}

// nodeWait returns the nanoseconds until nodeDeadline, or 0 if there is none.
func (w *Wait) nodeWait(ctx context.Context) int64 {
	if at := w.nodeDeadline(ctx); !at.IsZero() {
		return int64(max(at.Sub(w.Now), 1))
	}
	return 0
}

// earlyDeadline is a context that reports a deadline before its real one.
type earlyDeadline struct {
	context.Context
	at time.Time
}

func (c earlyDeadline) Deadline() (time.Time, bool) { return c.at, true }

// watched returns a child of call, which is derived from ctx, that ends when Check says so. The caller must call
// end before it uses w again.
func (w *Wait) watched(ctx, call context.Context) (_ context.Context, end func()) {
	call, cancel := context.WithCancel(call)
	var watching sync.WaitGroup
	watching.Go(func() {
		for at := w.Due(ctx); !at.IsZero(); at = w.Due(ctx) {
			if sleep.For(call, time.Until(at)) != nil {
				return
			}
			w.Err = w.Check(ctx)
			if w.Err != nil {
				cancel()
				return
			}
		}
	})
	return call, func() { cancel(); watching.Wait() }
}

// Due returns when Check must be called next; zero: never.
func (w *Wait) Due(ctx context.Context) time.Time {
	at := w.deadline(ctx)
	for _, other := range [...]*time.Time{&w.LateAt, &w.pollAt} {
		if !other.IsZero() && (at.IsZero() || other.Before(at)) {
			at = *other
		}
	}
	return at
}

// Check returns why the wait ends now, or nil if it goes on.
func (w *Wait) Check(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	if w.transfers != nil {
		w.pollAt = now.Add(deadline.Poll)
	}
	if w.InTransit() {
		deadline.Extend(ctx)
	}
	if end, ok := ctx.Deadline(); ok && !now.Before(end) {
		return context.DeadlineExceeded // the timer of ctx may fire late
	}
	if !w.LateAt.IsZero() && !now.Before(w.LateAt) {
		w.LateAt = time.Time{}
		if err := w.Policy.Late(ctx); err != nil {
			return err
		}
	}
	if w.Until.IsZero() || now.Before(w.Until) || (w.Policy != nil && w.Policy.Extend(now)) {
		return nil
	}
	return context.DeadlineExceeded
}
