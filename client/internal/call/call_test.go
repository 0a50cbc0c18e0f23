package call

import (
	"context"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

type openClient struct{ Client }

func (openClient) Closed() bool { return false }

// failedCall returns a call that has failed with err.
func failedCall(err *store.Error, backoff func(n int, last time.Duration) time.Duration) *Call {
	caller := &Caller{Settings: Settings{Attempts: 4, Backoff: backoff}, Client: openClient{}}
	return &Call{Operation: Operation{Caller: caller, Kind: LocalRead}, progress: progress{last: err}}
}

func TestEachBackoffKnowsTheOneBefore(t *testing.T) {
	k := failedCall(store.AsError(store.Unavailable), func(n int, last time.Duration) time.Duration {
		return last + time.Duration(n+1)*time.Second
	})
	for _, want := range []time.Duration{time.Second, 3 * time.Second, 6 * time.Second} {
		if next := k.next(t.Context(), failure{stage: circuitsOpen}); !next.again || next.delay != want {
			t.Errorf("got %+v, want a delay of %v", next, want)
		}
	}
}

func TestNoWaitOutlivesItsCall(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	k := failedCall(&store.Error{Code: store.Overloaded, RetryAfter: time.Hour}, func(int, time.Duration) time.Duration { return time.Hour })
	k.Renewed(ctx)
	if next := k.next(ctx, failure{stage: circuitsOpen}); next.again {
		t.Errorf("it waits %v", next.delay)
	}
	k.progress.last = store.AsError(store.Unavailable)
	if next := k.next(ctx, failure{stage: circuitsOpen}); !next.again || next.delay > time.Minute/2 {
		t.Errorf("a long backoff is cut to %v", next.delay)
	}
}
