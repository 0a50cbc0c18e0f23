// Package stage runs sets of goroutines that stop together, so that a node can stop its parts in order.
package stage

import (
	"context"
	"errors"
	"sync"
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

// FirstError keeps the first error that it gets. The zero value is ready to use.
type FirstError struct {
	mu   sync.Mutex
	e    error
	done chan struct{}
}

// Done returns a channel that is closed when there is an error.
func (f *FirstError) Done() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.done == nil {
		f.done = make(chan struct{})
		if f.e != nil {
			close(f.done)
		}
	}
	return f.done
}

// Set stores err, unless there is an error already.
func (f *FirstError) Set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.e != nil {
		return
	}
	f.e = err
	if f.done != nil {
		close(f.done)
	}
}

// Err returns the error, or nil.
func (f *FirstError) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.e
}

// IsClosed reports whether ch is closed, without waiting. Nothing may be sent on ch.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
