package raftnet

import (
	"context"
	"time"
)

// failures describes the attempts to replicate to a follower that have failed since the last progress.
type failures struct{ first, last time.Time }

// noteAttempt records the result of an append or a snapshot. A progress report and a rejection count as success.
// Failures count only while the follower responds to heartbeats, so none are left when a partition heals.
func (t *Transport) noteAttempt(member string, term uint64, err error) {
	failed := broken(err) && t.Answered(member, term, BeatsPerTimeout*t.cfg.Beat)
	f := t.followers.get(member)
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.term != term:
	case !failed:
		f.failures = failures{}
	case f.failures.first.IsZero():
		f.failures.first = time.Now()
	default:
		f.failures.last = time.Now()
	}
}

// Stalled returns for how long a member has responded to the heartbeats of a term while its entries did not get
// through, or 0. One failure is not enough, because it may be that of an old connection.
func (t *Transport) Stalled(member string, term uint64) time.Duration {
	f := t.followers.get(member)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term || f.failures.last.Sub(f.failures.first) < RequestTimeout {
		return 0
	}
	return time.Since(f.failures.first)
}

// Match returns the last entry that a member has acknowledged in a term, or 0 if that is not known.
func (t *Transport) Match(member string, term uint64) uint64 {
	f := t.followers.get(member)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return 0
	}
	return f.match.Index
}

// AwaitMatch waits until Match reaches an index. It returns false if ctx ends first.
func (t *Transport) AwaitMatch(ctx context.Context, member string, term, index uint64) bool {
	f := t.followers.get(member)
	for matched := f.matched.Next(); t.Match(member, term) < index; matched = f.matched.Next() {
		select {
		case <-matched:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// MaxLag returns how many bytes a member can catch up on within about a second.
func (t *Transport) MaxLag(member string) uint64 {
	return uint64(t.followers.get(member).batch.Size(MaxBytesInFlight))
}
