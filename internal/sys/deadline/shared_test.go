package deadline

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestQuietEndsNoLaterThanItsContext(t *testing.T) {
	const ms = time.Millisecond
	// request is a child of a shared context, and inner a child of request.
	type family struct {
		cancel                  context.CancelFunc
		request, inner, sibling *Context
	}
	endSibling := func(f family) {
		Quiet(f.sibling)
		f.sibling.End()
	}
	for name, c := range map[string]struct {
		timeout time.Duration
		// before is called before Quiet, and later 10 ms after it.
		before, later func(family)
		want          time.Duration
	}{
		"nothing happens":           {timeout: time.Second, want: quietPeriod},
		"the deadline is just late": {timeout: quietPeriod + 1, want: quietPeriod},
		"the deadline is near":      {timeout: quietPeriod - 1},
		"it was ended":              {timeout: time.Second, before: func(f family) { f.inner.End() }},
		"its parent was ended":      {timeout: time.Second, before: func(f family) { f.request.End() }},
		"all were canceled":         {timeout: time.Second, before: func(f family) { f.cancel() }},
		"a sibling was ended":       {timeout: time.Second, before: endSibling, want: quietPeriod},
		"it is ended":               {timeout: time.Second, later: func(f family) { f.inner.End() }, want: 10 * ms},
		"its parent is ended":       {timeout: time.Second, later: func(f family) { f.request.End() }, want: 10 * ms},
		"all are canceled":          {timeout: time.Second, later: func(f family) { f.cancel() }, want: 10 * ms},
		"a sibling is freed":        {timeout: time.Second, later: func(f family) { f.sibling.Free() }, want: quietPeriod},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				parent, cancel := context.WithCancel(t.Context())
				defer cancel()
				all, began := Share(parent), time.Now()
				f := family{cancel: cancel, request: With(all, began.Add(c.timeout)), sibling: With(all, time.Time{})}
				f.inner = With(f.request, time.Time{})
				defer f.request.Free()
				if c.before != nil {
					c.before(f)
				}
				if c.later != nil {
					time.AfterFunc(10*ms, func() { c.later(f) })
				}
				<-Quiet(f.inner)
				if took := time.Since(began); took != c.want {
					t.Errorf("closed after %v, want %v", took, c.want)
				}
			})
		})
	}
}

func TestQuietDoesNotWaitBehindOtherContexts(t *testing.T) {
	other, cancel := context.WithCancel(Share(t.Context()))
	defer cancel()
	for _, ctx := range []context.Context{t.Context(), other, With(other, time.Time{})} {
		select {
		case <-Quiet(ctx):
		default:
			t.Errorf("the channel for %v is open", ctx)
		}
	}
}
