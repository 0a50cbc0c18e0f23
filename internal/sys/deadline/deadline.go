// Package deadline provides contexts that start a timer only when somebody waits for them. Most
// calls are answered long before their deadline, and a timer for each would cost more than the rest
// of a small request. A deadline may also be soft: see [Soft].
package deadline

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Context ends with its parent, at its deadline, or when End is called.
type Context struct {
	context.Context // the parent
	at              time.Time
	soft            softness

	timed atomic.Pointer[timed] // created by the first call of Done or End
	mu    sync.Mutex            // guards the creation of timed
}

type timed struct {
	context.Context
	cancel context.CancelFunc
}

// With returns a context with a deadline; the zero time is none. The caller must call Free or End.
func With(parent context.Context, at time.Time) *Context {
	return &Context{Context: parent, at: at}
}

// Outer returns the parent of a Context, for callers who watch the deadline themselves. It returns
// other contexts unchanged. When the parent is done, take the error from it, because ctx ends a moment later.
func Outer(ctx context.Context) context.Context {
	for {
		c, ok := ctx.(*Context)
		if !ok {
			return ctx
		}
		ctx = c.Context
	}
}

// End cancels the context and frees its timer.
func (c *Context) End() {
	c.start().cancel()
	c.endQuiet()
}

// Free frees the timer. The context must not be used afterwards.
func (c *Context) Free() {
	if t := c.timed.Load(); t != nil {
		t.cancel()
	}
}

// Started reports whether somebody has waited for the context, or has ended it.
func (c *Context) Started() bool { return c.timed.Load() != nil }

func (c *Context) start() *timed {
	if t := c.timed.Load(); t != nil {
		return t
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.timed.Load(); t != nil {
		return t
	}
	t := new(timed)
	switch {
	case c.at.IsZero():
		t.Context, t.cancel = context.WithCancel(c.Context)
	case c.soft.on.Load():
		t.Context, t.cancel = c.startSoft()
	default:
		t.Context, t.cancel = context.WithDeadline(Unbounded{c.Context}, c.at)
	}
	c.timed.Store(t)
	return t
}

// Deadline returns the deadline of the context.
func (c *Context) Deadline() (time.Time, bool) {
	earlier, ok := c.Context.Deadline()
	if c.at.IsZero() {
		return earlier, ok
	}
	at := c.own()
	if ok && earlier.Before(at) {
		return earlier, true
	}
	return at, true
}

// own returns the deadline without regard to the parent.
func (c *Context) own() time.Time {
	moved := c.soft.moved.Load()
	if moved == 0 { // nearly always, and each layer of a call asks
		return c.at
	}
	return c.at.Add(time.Duration(moved))
}

// Done starts the timer.
func (c *Context) Done() <-chan struct{} { return c.start().Done() }

// Err does not start the timer.
func (c *Context) Err() error {
	if t := c.timed.Load(); t != nil {
		err := t.Err()
		if err != nil && context.Cause(t) == errExpired {
			return context.DeadlineExceeded
		}
		return err
	}
	if err := ended(c.Context); err != nil {
		return err
	}
	if at, ok := c.Deadline(); ok && time.Until(at) <= 0 { // reads only the monotonic clock
		return context.DeadlineExceeded
	}
	return nil
}

// ended returns the error of ctx without reading the clock, so it misses the deadlines that have no timer.
func ended(ctx context.Context) error {
	for {
		c, ok := ctx.(*Context)
		if !ok || c.Started() {
			return ctx.Err()
		}
		ctx = c.Context
	}
}

// Value returns the value of the parent. Once the timer runs, package context finds the timed
// context through it, and then needs no goroutine for each derived context. A soft context hides it,
// because derived contexts would report Canceled at the deadline.
func (c *Context) Value(key any) any {
	soft := c.soft.on.Load()
	if soft && key == (softKey{}) {
		return c
	}
	if t := c.timed.Load(); t != nil && !soft {
		return t.Value(key)
	}
	return c.Context.Value(key)
}

// Acquire takes one of the places in a channel, and reports whether there was one before ctx ended. If
// one is free, ctx need not start its timer.
func Acquire(ctx context.Context, places chan<- struct{}) bool {
	select {
	case places <- struct{}{}:
		return true
	default:
	}
	select {
	case places <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}
