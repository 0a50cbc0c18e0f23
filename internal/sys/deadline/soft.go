package deadline

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// A soft deadline moves while the work of its context advances, so a slow link or disk does not make a call fail.
// The code that waits for the work calls Extend. Deadlines that are not soft always hold.

const (
	// Poll is the interval at which a wait calls Extend.
	Poll = 250 * time.Millisecond
	// slack is the least time that is left after Extend.
	slack = 4 * Poll
)

// errExpired differs from any cause with which a parent may be canceled.
var errExpired = errors.New("the soft deadline has passed")

// Unbounded is a context that reports no deadline, although it ends with its parent. It hides a soft deadline from
// code that would copy it.
type Unbounded struct{ context.Context }

func (Unbounded) Deadline() (time.Time, bool) { return time.Time{}, false }

// softKey is the key under which a context returns the nearest soft one.
type softKey struct{}

// softness is the state of a soft deadline.
type softness struct {
	on atomic.Bool
	// moved is by how many nanoseconds the deadline has moved.
	moved atomic.Int64
	// timeout is the time that Renew restores.
	timeout time.Duration
	notify  func(context.Context)
}

// Soft returns a context with a soft deadline. The caller must call Free or End.
func Soft(parent context.Context, timeout time.Duration) *Context {
	c := With(parent, time.Now().Add(timeout))
	c.soft.timeout = timeout
	c.soft.on.Store(true)
	return c
}

// WithSoft is Soft in the form of context.WithTimeout.
func WithSoft(parent context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	c := Soft(parent, timeout)
	return c, c.End
}

// Soften makes the deadline soft, unless the context has started. Each Extend calls notify, which may be nil.
func (c *Context) Soften(notify func(context.Context)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.soft.notify = notify
	c.soft.on.Store(!c.Started())
}

func softOf(ctx context.Context) *Context {
	c, _ := ctx.Value(softKey{}).(*Context)
	return c
}

// HasSoft reports whether Extend has any effect on ctx.
func HasSoft(ctx context.Context) bool { return softOf(ctx) != nil }

// IsSoft reports whether the deadline of ctx is that of a soft context.
func IsSoft(ctx context.Context) bool {
	for c := softOf(ctx); c != nil; c = softOf(c.Context) {
		before := c.own() // it may be moving
		if at, _ := ctx.Deadline(); !at.Before(before) && !at.After(c.own()) {
			return true
		}
	}
	return false
}

// Extend reports that the work of ctx is advancing. It leaves all its soft deadlines at least a second.
func Extend(ctx context.Context) {
	for c := softOf(ctx); c != nil; c = softOf(c.Context) {
		c.leave(slack)
	}
}

// Renew reports that a step of the work is complete. It gives the next step the whole timeouts of Soft again.
func Renew(ctx context.Context) {
	for c := softOf(ctx); c != nil; c = softOf(c.Context) {
		c.leave(max(c.soft.timeout, slack))
	}
}

// leave moves the deadline so that at least d is left, unless it has passed.
func (c *Context) leave(d time.Duration) {
	c.mu.Lock()
	if left := time.Until(c.own()); left > 0 && left < d {
		c.soft.moved.Add(int64(d - left))
	}
	c.mu.Unlock()
	if c.soft.notify != nil {
		c.soft.notify(c)
	}
}

// ExtendWhile calls advancing at each Poll, on another goroutine, and extends ctx if it returns true. began is the
// time of this call. The caller must call stop, which does not wait for advancing.
func ExtendWhile(ctx context.Context, advancing func(began time.Time) bool) (stop func()) {
	return ExtendSince(ctx, time.Now(), advancing)
}

// ExtendSince is ExtendWhile for a wait that began earlier.
func ExtendSince(ctx context.Context, began time.Time, advancing func(began time.Time) bool) (stop func()) {
	if !HasSoft(ctx) {
		return func() {}
	}
	return repeat(Poll-time.Since(began), func() time.Duration {
		if advancing(began) {
			Extend(ctx)
		}
		return Poll
	}).stop
}

// startSoft returns a context that is canceled at the soft deadline, with errExpired as its cause.
func (c *Context) startSoft() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(c.Context)
	check := func() time.Duration {
		left := time.Until(c.own())
		if left <= 0 {
			cancel(errExpired)
		}
		return left
	}
	timer := repeat(check(), check)
	return ctx, func() { timer.stop(); cancel(nil) }
}

// AfterFunc lets package context derive from a soft context without a goroutine.
func (c *Context) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.start(), f) }

// repeater is a timer that sets itself again.
type repeater struct {
	mu      sync.Mutex
	timer   *time.Timer
	stopped bool
}

// repeat calls f after first, and again after each positive duration that f returns.
func repeat(first time.Duration, f func() time.Duration) *repeater {
	r := new(repeater)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.timer = time.AfterFunc(first, func() {
		next := f()
		r.mu.Lock()
		defer r.mu.Unlock()
		if next > 0 && !r.stopped {
			r.timer.Reset(next)
		}
	})
	return r
}

func (r *repeater) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stopped = true
	r.timer.Stop()
}
