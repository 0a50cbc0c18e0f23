// Package realtime measures time so that a suspended machine or a clock that was set back never makes it too short.
package realtime

import (
	"math"
	"time"
)

// Elapsed returns the time between two instants that this process noted: the larger of what the
// monotonic and the wall clock show. The monotonic clock stands still while the machine is
// suspended, and the wall clock may be set back.
//
// Use it where an underestimate breaks a promise, such as for the age of a proof or the time since a lease was renewed.
// Where an overestimate would break one, such as for the expiration of a TTL, use the monotonic clock alone.
func Elapsed(from, to time.Time) time.Duration {
	elapsed := to.Sub(from)
	if elapsed.Abs() == math.MaxInt64 { // beyond the range of UnixNano
		return elapsed
	}
	return max(elapsed, time.Duration(to.UnixNano()-from.UnixNano()))
}

// Age returns how old something from the instant at was at the instant asOf, as Elapsed counts. It
// returns false if the wall clock was set back behind at since, because the machine may then have
// been suspended for an unknown time.
func Age(at, asOf time.Time) (age time.Duration, known bool) {
	if time.Now().Round(0).Before(at.Round(0)) {
		return 0, false
	}
	return Elapsed(at, asOf), true
}
