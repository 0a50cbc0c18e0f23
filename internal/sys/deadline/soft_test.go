package deadline

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestOnlySoftDeadlinesYieldToProgress(t *testing.T) {
	const s = time.Second
	soft := func(parent context.Context) *Context { return Soft(parent, 2*s) }
	hard := func(parent context.Context, d time.Duration) *Context { return With(parent, time.Now().Add(d)) }
	for name, c := range map[string]struct {
		make           func(context.Context) *Context
		isSoft         bool
		advances, ends time.Duration
	}{
		"no progress":     {soft, true, 0, 2 * s},
		"early progress":  {soft, true, s, 2 * s},
		"long progress":   {soft, true, 30 * s, 31 * s},
		"nested":          {func(p context.Context) *Context { return Soft(With(soft(p), time.Time{}), s) }, true, 30 * s, 31 * s},
		"hard":            {func(p context.Context) *Context { return hard(p, 2*s) }, false, 30 * s, 2 * s},
		"hard parent":     {func(p context.Context) *Context { return soft(hard(p, 5*s)) }, true, 30 * s, 5 * s},
		"hard child":      {func(p context.Context) *Context { return hard(soft(p), s) }, false, 30 * s, s},
		"late hard child": {func(p context.Context) *Context { return hard(soft(p), 5*s) }, true, 30 * s, 5 * s},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			began, limited := time.Now(), c.make(t.Context())
			defer limited.Free()
			ctx, cancel := context.WithCancel(limited)
			defer cancel()
			if IsSoft(ctx) != c.isSoft {
				t.Errorf("%s: IsSoft is %v", name, !c.isSoft)
			}
			defer ExtendWhile(ctx, func(began time.Time) bool { return time.Since(began) <= c.advances })()
			<-ctx.Done()
			Renew(ctx) // too late
			at, _ := ctx.Deadline()
			if time.Since(began) != c.ends || time.Until(at) != 0 || ctx.Err() != context.DeadlineExceeded || context.Cause(limited) != ctx.Err() {
				t.Errorf("%s: %v after %v, with the deadline at %v; want %v", name, ctx.Err(), time.Since(began), at.Sub(began), c.ends)
			}
		})
	}
}
