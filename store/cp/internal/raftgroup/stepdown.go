package raftgroup

import (
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// A leader stays as long as its entries reach a majority, however slowly. Otherwise it steps down, because it cannot
// know whether the others reach each other. It leaves the next election to them, and is elected again if they fail.

const (
	// firstBackoff is how long a leader tolerates a stall if it has recently stepped down for one. The time doubles
	// with each repetition, up to maxBackoff. A longer one would exceed the grace period of docs/guarantees.md.
	firstBackoff = 2 * raftnet.RequestTimeout
	maxBackoff   = 2 * firstBackoff
	// resignationMemory is how long a resignation counts as recent.
	resignationMemory = time.Minute
)

// followerStatus is what a leader knows about the other voters.
type followerStatus struct {
	// responding is true if the voters that respond to heartbeats are a majority with the leader, and dispensable
	// if they are one without it.
	responding, dispensable bool
	// stalled is how long too few of them have taken entries for a commit.
	stalled time.Duration
}

// followers returns the status of the other voters. It is meaningful only while this replica leads.
func (t *timers) followers() (s followerStatus) {
	term, voters := t.LeadsIn(), t.Voters()
	stalls := make([]time.Duration, 0, 8)
	for _, name := range voters {
		if name == t.inst.node {
			stalls = append(stalls, 0)
		} else if t.responds(name, term) {
			stalls = append(stalls, t.net.Stalled(name, term))
		}
	}
	half := len(voters) / 2
	s.responding, s.dispensable = len(stalls) > half, len(stalls)-1 > half
	if s.responding {
		slices.Sort(stalls)
		s.stalled = stalls[half]
	}
	return s
}

// responds reports whether a member has responded within the lease and one heartbeat interval.
func (t *timers) responds(member string, term uint64) bool {
	return t.net.Answered(member, term, t.timing.Lease+t.beatEvery())
}

// resignation records that a leader has stepped down because it could not commit. It is immutable.
type resignation struct {
	at           time.Time
	term, commit uint64
	// stalls are those at that time.
	stalls Stalls
	// backoff is how long this member tolerates the next stall.
	backoff time.Duration
	// abstains is false if the majority has fallen silent for the first time, which is usually brief.
	abstains bool
}

// recentResignation returns this member's latest resignation, or nil if there is no recent one.
func (t *timers) recentResignation() *resignation {
	if r := t.resigned.Load(); r != nil && time.Since(r.at) < resignationMemory {
		return r
	}
	return nil
}

// unresolved reports whether the group has committed nothing since r, as far as this member knows. r may be nil.
func (t *timers) unresolved(r *resignation) bool {
	return r != nil && t.inst.raft.Load().CommitIndex() <= r.commit
}

// LostMajority reports whether this replica leads and must step down, because a majority does not respond or does
// not receive its entries. It records the resignation.
func (t *timers) LostMajority() bool {
	term := t.LeadsIn()
	if term == 0 {
		return false
	}
	s, last := t.followers(), t.recentResignation()
	if mutant.KeepStalledLeader && s.responding && !s.dispensable {
		return false
	}
	var backoff time.Duration
	if last != nil {
		backoff = last.backoff
	}
	switch {
	case s.responding && s.stalled == 0:
		return false
	case t.unresolved(last) && last.term == term && (last.abstains || !s.responding):
		return true // it is recorded already
	case s.responding && s.stalled <= backoff:
		return false
	}
	next := &resignation{
		at: time.Now(), term: term, commit: t.inst.raft.Load().CommitIndex(),
		stalls: t.stalls(), backoff: backoff, abstains: s.responding || t.unresolved(last),
	}
	if s.responding {
		next.backoff = min(max(2*backoff, firstBackoff), maxBackoff)
	}
	t.resigned.Store(next)
	if next.abstains {
		t.mux.stalled.Store(true)
	}
	return true
}

// abstention is the time that the other voters need to notice that there is no leader, and to begin a term.
func (t *timers) abstention() time.Duration {
	return 4*t.timing.Heartbeat + 3*t.retryTimeout()
}

// Abstains reports whether this replica must not campaign yet. A leader that could not commit has the longest log, and
// would win again. So until some leader commits, it lets the others begin each election.
func (t *timers) Abstains() bool {
	if mutant.RememberSlowness && t.slowness() > 0 {
		return true
	}
	r := t.recentResignation()
	return t.unresolved(r) && r.abstains && t.contested.Idle(r.at) < t.abstention()
}

// Stalls says how long the work of a member has made no progress: see cp.Stalls.
type Stalls struct {
	Commit    time.Duration
	Followers map[string]time.Duration
	Disk      time.Duration
}

// Stalls returns the member's current stalls. It is cheap and never blocks.
func (g *Group) Stalls() Stalls {
	s := g.timers.stalls()
	s.Disk = g.dog.idle()
	return s
}

// stalls returns the stalls of replication. They continue while a stalled leader steps down and is elected again.
func (t *timers) stalls() (s Stalls) {
	term := t.LeadsIn()
	s.Followers = make(map[string]time.Duration)
	if term != 0 {
		s.Commit = t.followers().stalled
		for _, name := range t.others() {
			if stalled := t.net.Stalled(name, term); stalled > 0 && t.responds(name, term) {
				s.Followers[name] = stalled
			}
		}
	}
	r := t.recentResignation()
	if !t.unresolved(r) || r.stalls.Commit == 0 {
		return s
	}
	since := time.Since(r.at)
	if term != 0 || (leaderOf(t.inst.raft.Load()) == "" && since < 2*t.abstention()) {
		s.Commit = r.stalls.Commit + since
		for name, stalled := range r.stalls.Followers {
			s.Followers[name] = stalled + since
		}
	}
	return s
}
