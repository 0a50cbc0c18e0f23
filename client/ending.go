package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/store"
)

// ErrClosed is found by errors.Is in the errors of a Client or a Watch that was closed.
var ErrClosed = errors.New("closed")

var (
	errClientClosed = fmt.Errorf("the client is %w", ErrClosed)
	errWatchClosed  = fmt.Errorf("the watch is %w", ErrClosed)
)

// forCaller returns the error of a call as the application gets it. nil stays nil.
//
// If ctx was canceled or the client was closed, an error that invites another attempt is replaced by
// Canceled, and by ClusterReplaced if that has ended the client. A write that may have been applied keeps
// saying so, and has the other error as its cause. After the deadline, other errors pass through call.TimedOut.
func (c *Client) forCaller(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	e := storeerr.Copy(err)
	var ending *store.Error
	switch {
	case c.cleanups.Closed() && (e.Retryable() || e.Code == store.SessionExpired), // Close ends the sessions of writes
		c.replaced.Load() != nil && (e.Code == store.Canceled || errors.Is(e, errClientClosed)):
		ending = c.endedError()
	case errors.Is(ctx.Err(), context.Canceled) && e.Retryable():
		ending = &store.Error{Code: store.Canceled, Cause: causeOf(ctx)}
	default:
		if end, ok := ctx.Deadline(); ok && time.Until(end) <= 0 {
			return call.TimedOut(e)
		}
		return e
	}
	if !e.MaybeApplied() {
		return ending.WithCall(e.Op, e.Keyspace, e.Group, "")
	}
	if e.Code != store.NotReplicated {
		e.Code, e.Msg, e.Try = store.Unknown, "the client stopped waiting for the result", ending.Try
	}
	e.Cause = ending
	return e
}

// endReplaced ends the client because its cluster was replaced, unless it has ended before. Unlike Close
// it sends nothing, and does not wait for the tasks, because one of them may be the caller.
func (c *Client) endReplaced(why *store.Error) {
	if c.cleanups.Closed() || !c.replaced.CompareAndSwap(nil, why) {
		return
	}
	c.cleanups.Close()
	c.tasks.Close()
	c.discovery.Stop()
	c.pool.Close()
}

// endedError returns why the client has ended: ClusterReplaced, or Canceled with ErrClosed.
func (c *Client) endedError() *store.Error {
	if why := c.replaced.Load(); why != nil {
		own := *why
		return &own
	}
	return &store.Error{Code: store.Canceled, Cause: errClientClosed}
}

// causeOf returns why ctx has ended. The result matches both ctx.Err and context.Cause.
func causeOf(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if cause == nil || errors.Is(cause, err) {
		return err
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// expired is contract.Expired for a context of the application, which may also have been canceled.
func expired(ctx context.Context, waitedFor string) *store.Error {
	if errors.Is(ctx.Err(), context.Canceled) {
		return &store.Error{Code: store.Canceled, Cause: causeOf(ctx)}
	}
	return call.TimedOut(contract.Expired(ctx, waitedFor))
}

// whileOpen returns a context that also ends when Close begins. The caller must call cancel.
func (c *Client) whileOpen(ctx context.Context) (_ context.Context, cancel context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	stop := context.AfterFunc(c.cleanups.Context(), end)
	context.AfterFunc(ctx, func() { stop() })
	return ctx, end
}

// pause waits. It returns an error if ctx ends or the client is closed before.
func (c *Client) pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
	case <-c.tasks.Context().Done():
	case <-ctx.Done():
		return contract.Expired(ctx, "another attempt")
	}
	if c.tasks.Closed() {
		return c.endedError()
	}
	return nil
}
