package stage

import (
	"context"
	"errors"
	"testing"
)

func TestStopWaitsAndTheFirstErrorIsKept(t *testing.T) {
	first, failed, ended := errors.New("first"), NewFirstError(), false
	s := Start(t.Context(), failed,
		func(context.Context) error { return context.Canceled },
		func(context.Context) error { return first },
		func(ctx context.Context) error {
			<-ctx.Done()
			ended = true
			return errors.New("second")
		},
	)
	<-failed.Done()
	s.Stop()
	if !ended || !errors.Is(failed.Err(), first) {
		t.Errorf("ended = %v, Err = %v; want true, %v", ended, failed.Err(), first)
	}
}
