// Package stage runs sets of goroutines that stop together, so that a node can stop its parts in order.
package stage

import (
	"context"
	"errors"
	"sync"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// Stage is a set of goroutines that stop together.
type Stage struct {
	cancel context.CancelFunc
	parts  sync.WaitGroup
}

// Start runs each part in a goroutine until the stage stops. It reports their errors to failed, which
// may be nil.
func Start(ctx context.Context, failed *FirstError, parts ...func(context.Context) error) *Stage {
	ctx, cancel := context.WithCancel(ctx)
	s := &Stage{cancel: cancel}
	for _, part := range parts {
		s.parts.Go(func() {
			if err := part(ctx); err != nil && failed != nil && !errors.Is(err, context.Canceled) {
				failed.Set(err)
			}
		})
	}
	return s
}

// Cancel tells the goroutines to end, and does not wait.
func (s *Stage) Cancel() { s.cancel() }

// Stop tells the goroutines to end, and waits for them.
func (s *Stage) Stop() {
	s.cancel()
	s.parts.Wait()
}

// FirstError keeps the first error that it gets. It is safe for concurrent use.
type FirstError struct {
	once sync.Once
	err  error // set before done is closed
	done chan struct{}
}

// NewFirstError returns a FirstError without an error.
func NewFirstError() *FirstError { return &FirstError{done: make(chan struct{})} }

// Set stores err, which must not be nil, unless there is an error already.
func (f *FirstError) Set(err error) {
	f.once.Do(func() {
		f.err = err
		close(f.done)
	})
}

// Done returns a channel that is closed when there is an error.
func (f *FirstError) Done() <-chan struct{} { return f.done }

// Err returns the error, or nil.
func (f *FirstError) Err() error {
	if !wake.Closed(f.done) {
		return nil
	}
	return f.err
}
