package health

import (
	"context"
	"errors"
	"time"
)

// An attempt may take at least MinWait, so that a slow node can answer, and at most MaxWait, so that
// time is left for another node if this one is silent. A node need not be at fault if a caller waits
// less than MinWait.
const (
	MinWait = 300 * time.Millisecond
	MaxWait = 700 * time.Millisecond
)

// AttemptDeadline returns when an attempt that begins now must end: after half of the call's remaining
// time, but not before MinWait or after MaxWait.
func AttemptDeadline(ctx context.Context, now time.Time) time.Time {
	part := MaxWait
	if deadline, ok := ctx.Deadline(); ok {
		part = min(MaxWait, max(deadline.Sub(now)/2, MinWait))
	}
	return now.Add(part)
}

// WithAttemptDeadline returns a context that ends at the AttemptDeadline.
func WithAttemptDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithDeadline(ctx, AttemptDeadline(ctx, time.Now()))
}

// VerdictOf returns the verdict on a node that has not answered since began. ended is the reason
// why the wait ended. After a short wait the node need not be at fault.
func VerdictOf(ended error, began time.Time) Verdict {
	switch {
	case errors.Is(ended, context.Canceled):
		return None
	case ended != nil && time.Since(began) < MinWait:
		return TimedOutEarly
	}
	return TimedOut
}
