package deadline_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/deadline"
)

func TestContextEndsAtItsDeadline(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		began := time.Now()
		waited, asked := deadline.With(t.Context(), began.Add(time.Second)), deadline.With(t.Context(), began.Add(time.Second))
		defer waited.Free()
		defer asked.Free()
		if waited.Err() != nil || asked.Err() != nil {
			t.Error("it has ended before its deadline")
		}
		<-waited.Done()
		if took := time.Since(began); took != time.Second {
			t.Errorf("it ended after %v", took)
		}
		for name, ctx := range map[string]context.Context{"waited for": waited, "only asked": asked} {
			if !errors.Is(ctx.Err(), context.DeadlineExceeded) || !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
				t.Errorf("%s: %v, %v", name, ctx.Err(), context.Cause(ctx))
			}
		}
	})
}

func TestContextEndsWithItsParent(t *testing.T) {
	reason := errors.New("a reason")
	for _, wait := range []bool{false, true} {
		parent, end := context.WithCancelCause(t.Context())
		ctx := deadline.With(parent, time.Time{})
		if _, ok := ctx.Deadline(); ok {
			t.Error("it has a deadline")
		}
		if wait {
			_ = ctx.Done()
		}
		end(reason)
		<-ctx.Done()
		if !errors.Is(ctx.Err(), context.Canceled) || !errors.Is(context.Cause(ctx), reason) {
			t.Errorf("%v, %v", ctx.Err(), context.Cause(ctx))
		}
		ctx.Free()
	}
}

func TestEarlierDeadlineOfTheParentCounts(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		parent, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, at := range []time.Time{{}, time.Now().Add(time.Minute)} {
			ctx := deadline.With(parent, at)
			if got, ok := ctx.Deadline(); !ok || time.Until(got) != time.Second {
				t.Errorf("%v, %v", got, ok)
			}
		}
	})
}

func TestEndEndsWhatWasDerivedFromIt(t *testing.T) {
	ctx := deadline.With(t.Context(), time.Now().Add(time.Hour))
	var waiting sync.WaitGroup
	for range 10 {
		child, cancel := context.WithCancel(ctx)
		defer cancel()
		waiting.Go(func() { <-child.Done() })
	}
	ctx.End()
	waiting.Wait()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Error(ctx.Err())
	}
	before := deadline.With(t.Context(), time.Time{})
	before.End() // before any call of Done
	if !errors.Is(before.Err(), context.Canceled) {
		t.Error(before.Err())
	}
}
