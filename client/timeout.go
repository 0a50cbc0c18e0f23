package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/deadline"
)

// A deadline or timeout that the application has set always holds. The default timeout is a soft deadline: the
// transport extends it while the data of the call is moving, and a slow step that has succeeded renews it.

// limited returns a context with the deadline of a call: its own timeout, or the usual one if the
// context has no deadline. Zero is none.
func limited(ctx context.Context, timeout, usual time.Duration) (context.Context, context.CancelFunc) {
	timed := withTimeout(ctx, timeout, usual, false)
	return timed, timed.End
}

// withTimeout returns the same deadline as limited, without a timer until Done is called. soft applies to the usual
// timeout. The caller must free the context, and must not use it afterwards.
func withTimeout(ctx context.Context, timeout, usual time.Duration, soft bool) *deadline.Context {
	if timeout != 0 {
		soft = protocol.HasSoftTimeouts(ctx)
	} else if _, ok := ctx.Deadline(); !ok {
		timeout = usual
	}
	switch {
	case timeout == 0:
		return deadline.With(ctx, time.Time{})
	case soft:
		return deadline.Soft(ctx, timeout)
	}
	return deadline.With(ctx, time.Now().Add(timeout))
}

// timed is withTimeout with the client's usual timeout.
func (c *Client) timed(ctx context.Context, timeout time.Duration) *deadline.Context {
	return withTimeout(ctx, timeout, c.cfg.Timeout, c.softTimeout)
}

func (c *Client) bounded(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	timed := c.timed(ctx, timeout)
	return timed, timed.End
}

// halfOfCall returns half of the timeout of a call, or of the time that ctx has left if that is less.
func (c *Client) halfOfCall(ctx context.Context) time.Duration {
	return halfOfTimeLeft(ctx, c.cfg.Timeout/2)
}
