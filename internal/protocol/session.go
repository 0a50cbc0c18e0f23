package protocol

import (
	"context"
	"time"
)

type sessionWaitKey struct{}

// WithSessionWait returns a context in which a node's own client waits at most d for the writes that the
// session of a call has seen. Zero leaves the wait to the deadline.
func WithSessionWait(ctx context.Context, d time.Duration) context.Context {
	if d <= 0 {
		return ctx
	}
	return context.WithValue(ctx, sessionWaitKey{}, d)
}

// SessionWaitOf returns the wait that WithSessionWait has set, or zero.
func SessionWaitOf(ctx context.Context) time.Duration {
	d, _ := ctx.Value(sessionWaitKey{}).(time.Duration)
	return d
}
