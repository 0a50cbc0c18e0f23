package cp

import (
	"errors"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A follower measures its lag with its proofs of freshness. Each takes a round trip to the leader and from there to a
// majority, and then the time that the follower needs to apply what the leader had committed. A proof may be quick by
// chance, so the follower also knows that it lags if its disk is slow.

// renewals describes the latest attempts to renew the proof of freshness.
type renewals struct {
	// pendingSince is the beginning of the first attempt after the last successful one, or zero.
	pendingSince time.Time
	// took is the duration of the last successful attempt. It counts until validUntil.
	took       time.Duration
	validUntil time.Time
}

// begun returns r after an attempt has begun.
func (r renewals) begun(now time.Time) renewals {
	if r.pendingSince.IsZero() {
		r.pendingSince = now
	}
	return r
}

// lag returns how long the last proof took, or how long the next one has been pending if that is longer.
func (r renewals) lag(now time.Time) (lag time.Duration) {
	if now.Before(r.validUntil) {
		lag = r.took
	}
	if !r.pendingSince.IsZero() {
		lag = max(lag, now.Sub(r.pendingSince))
	}
	return lag
}

// Lag returns how long this replica needs to get a write that its leader has committed, as far as it knows. The time
// includes the round trips of a strong read. It is 0 on the leader.
func (r *Replica) Lag() time.Duration {
	if r.group.Leads() {
		return 0
	}
	now := time.Now()
	// An entry may wait for the previous one, and each of them for a sync of another group.
	disk := 4 * r.cfg.Engine.RecentSync(now.Add(-2*r.fresh.every))
	return max(r.fresh.renewals.Load().lag(now), disk)
}

var errNoLeader = errors.New("it has no leader")

// CheckLag is for a read that another replica may serve. If Read would wait for q, and this replica has no leader or a
// Lag above limit, CheckLag returns the error with which that wait would end. Otherwise it returns nil.
func (r *Replica) CheckLag(q store.Query, limit time.Duration) error {
	cause := errNoLeader
	if r.group.KnowsLeader() {
		lag := r.Lag()
		if lag <= limit {
			return nil
		}
		cause = fmt.Errorf("it lags by %v", lag.Round(time.Millisecond))
	}
	level, now := q.Level.Or(store.CP), time.Now()
	if level == store.Eventual || q.Page != "" {
		return nil
	}
	needsIndex, _ := r.needsReadIndex(level, q.Bound, r.fresh.proof(), now) // Read reports the error
	switch {
	case needsIndex && level == store.Bounded:
		return r.fresh.tooStale(q.Bound, now, cause)
	case needsIndex:
		return hint.NoLeaderQuorum.On(&store.Error{Code: store.Unavailable, Msg: "this replica cannot prove in time that it is up to date", Cause: cause})
	}
	after, err := seenIn(q.After)
	if v := r.machine.Current(); err == nil && v != nil && !after.reachedBy(v) && !mutant.IgnoreSessionToken {
		return after.notReceived(cause)
	}
	return nil
}
