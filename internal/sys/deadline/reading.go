package deadline

import (
	"context"
	"math"
	"time"
)

// Forever is the time that a context without a deadline has left.
const Forever = time.Duration(math.MaxInt64)

// Reading is the time and the deadline of a context, as they were at one moment. The steps of a call share it, so that
// they need not each read the clock. A step that has waited must take a new one.
type Reading struct {
	Now  time.Time
	End  time.Time     // zero if there is no deadline
	Left time.Duration // from Now to End, or Forever
}

// Read reads the clock and the deadline of ctx.
func Read(ctx context.Context) Reading {
	now := time.Now()
	if end, ok := ctx.Deadline(); ok {
		return Reading{now, end, end.Sub(now)}
	}
	return Reading{Now: now, Left: Forever}
}

// Err returns the error of ctx at the time of the reading.
func (r *Reading) Err(ctx context.Context) error {
	err := ended(ctx)
	if err == nil && r.Left <= 0 {
		return context.DeadlineExceeded
	}
	return err
}
