package client

import (
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/sys/deadline"
)

// A deadline or timeout that the application has set always holds. The default timeout is a soft deadline: the
// transport extends it while the data of the call is moving, and a slow step that has succeeded renews it.

// usualTimeout applies to a call that has neither a timeout nor a deadline of its own. The zero value is no limit.
type usualTimeout struct {
	length time.Duration
	soft   bool
}

// limit returns a context with the deadline of a call whose own timeout is given, or 0. The context has no timer until
// Done is called. The caller must end it, or free it if nothing uses it afterwards.
func (u usualTimeout) limit(ctx context.Context, timeout time.Duration) *deadline.Context {
	soft := u.soft
	if timeout != 0 {
		soft = protocol.HasSoftTimeouts(ctx)
	} else if _, ok := ctx.Deadline(); !ok {
		timeout = u.length
	}
	switch {
	case timeout == 0:
		return deadline.With(ctx, time.Time{})
	case soft:
		return deadline.Soft(ctx, timeout)
	}
	return deadline.With(ctx, time.Now().Add(timeout))
}

// halfOfCall returns half of the timeout of a call, or of the time that ctx has left if that is less.
func (c *Client) halfOfCall(ctx context.Context) time.Duration {
	return call.HalfOfTimeLeft(ctx, c.cfg.Timeout/2)
}
