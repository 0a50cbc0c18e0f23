package deadline

import (
	"context"
	"sync/atomic"
	"time"
)

// quietPeriod is the longest time for which a channel of Quiet stays open. It is below Poll, so that a wait may begin
// to extend its deadline afterwards.
const quietPeriod = 200 * time.Millisecond

// shared is the parent of many short-lived Contexts, whose waits share one timer.
type shared struct {
	context.Context
	current atomic.Pointer[period]
}

// period ends after quietPeriod, with the shared context, or when one of its children is ended.
type period struct {
	context.Context
	end context.CancelFunc
}

// Share returns a context that lets Quiet work on the Contexts that are derived from it. The parent must be
// canceled when they are done.
func Share(parent context.Context) context.Context { return &shared{Context: parent} }

// Quiet returns a channel that is closed no later than ctx ends, and within a time below Poll. It may be closed at any
// earlier time, so the caller must then wait for ctx itself. A wait that is over before has cost no timer, even though
// it would have noticed the end of ctx at once.
//
// The channel is closed already unless there are only Contexts between ctx and the result of Share.
func Quiet(ctx context.Context) <-chan struct{} {
	s, ok := Outer(ctx).(*shared)
	if !ok {
		return closed
	}
	p := s.period() // first, because an End after the check below must find it
	for c, ok := ctx.(*Context); ok; c, ok = c.Context.(*Context) {
		if c.Started() || (!c.at.IsZero() && time.Until(c.at) <= quietPeriod) {
			return closed
		}
	}
	return p.Done()
}

var closed = func() chan struct{} {
	ch := make(chan struct{})
	close(ch)
	return ch
}()

// period returns the current period, and begins one if there is none.
func (s *shared) period() *period {
	for {
		last := s.current.Load()
		if last != nil && last.Err() == nil {
			return last
		}
		ctx, cancel := context.WithTimeout(s.Context, quietPeriod)
		next := &period{ctx, cancel}
		if s.current.CompareAndSwap(last, next) {
			return next
		}
		cancel()
	}
}

// endQuiet closes the channels that Quiet has returned for c and its siblings.
func (c *Context) endQuiet() {
	if s, ok := Outer(c).(*shared); ok {
		if p := s.current.Load(); p != nil {
			p.end()
		}
	}
}
