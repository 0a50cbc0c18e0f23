package raftnet

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/internal/sys/wake"
)

// followerState says which heartbeats a follower is known to answer.
type followerState uint8

const (
	// stateDirect means that only Raft's own messages show whether the follower follows. A follower whose
	// release has no shared heartbeats stays in this state.
	stateDirect followerState = iota
	// stateShared means that the follower has confirmed the term in its answer to a shared heartbeat.
	stateShared
)

// follower is what a leader knows about a follower, in addition to what Raft knows. With it the
// leader's transport answers requests that would bring nothing new, instead of sending them.
//
// A follower begins in stateDirect, and enters stateShared when it confirms the term by a shared heartbeat.
// It is reset to stateDirect at Raft's first request of another term, when it answers a shared heartbeat
// with "does not follow", and when the connection for shared heartbeats begins or ends.
//
// In either state a follower is fresh if confirmedAt is recent. That depends on time alone: silence causes
// no reset, and a reset within a term leaves confirmedAt as it is. The transport treats Raft's requests as follows:
//
//	request                  stateDirect                 stateShared
//	heartbeat, fresh         sent, and answered at once  answered, not sent
//	heartbeat, not fresh     sent, and Raft waits        sent, and Raft waits
//	empty append at match    sent                        answered, not sent
//	any other append         sent                        sent
//
// Invariants:
//   - A confirmation or an acknowledgement counts only if it is for the current term.
//   - match is zero, or the follower has acknowledged it for an append that began after the last reset. So
//     the answer of a process that has ended since does not count.
//   - At most one of Raft's own heartbeats is in progress.
type follower struct {
	mu            sync.Mutex
	state         followerState
	term          uint64         // of the leader
	resets        uint64         // counts the resets; after each, the follower may be another process
	match         Position       // the position that it acknowledged last, without Commit
	wantedAt      time.Time      // when Raft last wanted to send a heartbeat
	confirmedAt   time.Time      // when the follower last confirmed that it follows; at first the beginning of the term
	sending       *beatCall      // Raft's own heartbeat that is in progress, or nil
	confirmations wake.Broadcast // it has confirmed that it follows
	matchLost     wake.Broadcast // match is no longer valid
	matched       wake.Broadcast // match has advanced
	failures      failures

	batch stall.Batch

	paused bool // independent of state, and guarded by followers.mu: see pauseIfSpare

	bulk atomic.Pointer[sharedConn] // independent of state: see pipeline.bulkConn
}

// followers has what a leader knows about each member of its group, by the member's name.
type followers struct {
	mu     sync.Mutex
	byName map[string]*follower
}

func (f *followers) get(name string) *follower {
	f.mu.Lock()
	defer f.mu.Unlock()
	known := f.byName[name]
	if known == nil {
		if f.byName == nil {
			f.byName = make(map[string]*follower)
		}
		known = new(follower)
		f.byName[name] = known
	}
	return known
}

// Position is the last entry up to which a follower's log matches the leader's. Commit is the
// commit index, but at most Index.
type Position struct{ Index, Term, Commit uint64 }

// beatCall is one of Raft's own heartbeats, sent to one follower.
type beatCall struct {
	done chan struct{} // closed when the call has ended
	resp raft.AppendEntriesResponse
	err  error
}

// wanted records that Raft wants to send a heartbeat, and returns the follower's state. fresh reports
// whether the follower has confirmed that it follows within patience. The beginning of a term counts
// as an answer, as it does for Raft.
func (f *follower) wanted(term uint64, patience time.Duration) (state followerState, fresh bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wantedAt = time.Now()
	if f.term != term {
		f.reset()
		f.term, f.confirmedAt, f.failures = term, f.wantedAt, failures{}
	}
	return f.state, f.wantedAt.Sub(f.confirmedAt) <= patience
}

// claimable reports whether Raft has recently wanted to send heartbeats in that term, and returns
// the follower's position.
func (f *follower) claimable(term uint64, lately time.Duration) (has Position, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wanted := f.sending != nil || time.Since(f.wantedAt) < lately
	return f.match, f.term == term && wanted
}

// confirmed records that the follower follows in a term. shared is true if it has answered a shared
// heartbeat.
func (f *follower) confirmed(term uint64, at time.Time, shared bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return
	}
	f.confirmedAt = at
	if shared {
		f.state = stateShared
	}
	f.confirmations.All()
}

// mayHaveLeft records that the follower may no longer follow. Raft's own messages then determine
// whether it does.
func (f *follower) mayHaveLeft() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reset()
}

// reset returns the follower to stateDirect, and forgets its position. The caller holds mu.
func (f *follower) reset() {
	f.state, f.match = stateDirect, Position{}
	f.resets++
	f.matchLost.All()
}

// beginAppend returns the number of resets so far, for acknowledged. If the append need not be sent,
// it also returns a channel that is closed when this may have changed. The commit index is no reason
// to send it, because shared heartbeats carry that.
func (f *follower) beginAppend(args *raft.AppendEntriesRequest) (resets uint64, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); args.Term > f.term { // with long timeouts, Raft's first heartbeat comes seconds later
		f.reset()
		f.term, f.wantedAt, f.confirmedAt, f.failures = args.Term, now, now, failures{}
	}
	emptyAtMatch := len(args.Entries) == 0 && f.term == args.Term && f.match == positionAfter(args)
	if f.state == stateShared && emptyAtMatch {
		return f.resets, f.matchLost.Next()
	}
	return f.resets, nil
}

// acknowledged records the follower's position after it has accepted an append. resets is the
// result of beginAppend.
func (f *follower) acknowledged(args *raft.AppendEntriesRequest, resets uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term == args.Term && f.resets == resets {
		f.match = positionAfter(args)
		f.matched.All()
	}
}

// positionAfter returns the position of a follower that has accepted an append.
func positionAfter(args *raft.AppendEntriesRequest) Position {
	if n := len(args.Entries); n > 0 {
		return Position{Index: args.Entries[n-1].Index, Term: args.Entries[n-1].Term}
	}
	return Position{Index: args.PrevLogEntry, Term: args.PrevLogTerm}
}

// sendHeartbeat sends one of Raft's own heartbeats and returns it without waiting for the answer.
// If one is in progress already, it returns that one.
func (f *follower) sendHeartbeat(send func(*raft.AppendEntriesResponse) error) *beatCall {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sending != nil {
		return f.sending
	}
	b := &beatCall{done: make(chan struct{})}
	f.sending = b
	go func() {
		defer close(b.done)
		b.err = send(&b.resp)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.sending = nil
	}()
	return b
}

// heartbeat treats one of Raft's heartbeats as the table at [follower] says. Raft pauses after an
// error, so heartbeat returns one only if the heartbeat is no longer needed. If this leader has lost
// its majority, Success is false: Raft then steps down.
func (t *Transport) heartbeat(f *follower, id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for {
		*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
		state, fresh := f.wanted(args.Term, t.cfg.Beat*3/2+t.mux.peer(string(id)).beats.slack())
		if (!fresh || t.Stalled(string(id), args.Term) > 0) && t.cfg.Member.LostMajority() {
			resp.Success = false
			return nil
		}
		if fresh && state == stateShared {
			return nil
		}
		// Raft continues the heartbeats of a former leader while an append is pending. They would prevent an election.
		if t.cfg.Member.Stale(args.Term, string(id)) {
			return raft.ErrNotLeader
		}
		own := f.sendHeartbeat(func(resp *raft.AppendEntriesResponse) error {
			err := t.sendHeartbeat(id, target, args, resp)
			if err == nil && resp.Success {
				f.confirmed(args.Term, time.Now(), false)
			}
			return err
		})
		if fresh {
			return nil // the answer is only needed to keep the follower fresh
		}
		select {
		case <-f.confirmations.Next():
			return nil
		case <-time.After(t.cfg.Beat):
		case <-t.ctx.Done():
			return raft.ErrTransportShutdown
		}
		if wake.Closed(own.done) && own.err == nil {
			*resp = own.resp
			return nil
		}
	}
}

// Shares reports whether a member answers the shared heartbeats of this leader.
func (t *Transport) Shares(member string) bool {
	f := t.followers.get(member)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state == stateShared
}

// Answered reports whether a member has answered this leader in a term within the given time, which
// is extended on slow links. It also returns true if Raft has not sent the member a request in
// that term yet.
func (t *Transport) Answered(member string, term uint64, within time.Duration) bool {
	f, slack := t.followers.get(member), t.mux.peer(member).beats.slack()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.term != term || time.Since(f.confirmedAt) <= within+slack
}
