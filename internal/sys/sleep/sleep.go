// Package sleep waits for a duration unless a context ends first.
package sleep

import (
	"context"
	"time"
)

// Ticks yields at once and then at every interval, until ctx ends. A loop over it therefore runs at
// least once, and ends by itself only if ctx has ended.
func Ticks(ctx context.Context, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for yield() {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}
}

// For waits for d, and returns the cause of ctx if ctx ends first. If d is not positive, For does
// not wait, and returns the cause of a ctx that has already ended.
func For(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return context.Cause(ctx)
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
