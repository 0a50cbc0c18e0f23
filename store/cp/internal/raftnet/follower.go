package raftnet

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// follower is what a leader knows about a follower, in addition to what Raft knows. With it the
// leader's transport answers requests that would bring nothing new, instead of sending them. These
// are heartbeats, if the follower has recently confirmed that it follows in this term, and appends
// without entries, if the follower has acknowledged the same position before.
type follower struct {
	mu            sync.Mutex
	term          uint64         // of the leader
	wantedAt      time.Time      // when Raft last wanted to send a heartbeat
	confirmedAt   time.Time      // when the follower last confirmed that it follows; at first the beginning of the term
	shared        bool           // the follower answers shared heartbeats
	match         Position       // the position that it acknowledged last
	process       uint64         // counts the processes that the follower may have been
	sending       *beatCall      // Raft's own heartbeat that is in progress, or nil
	confirmations wake.Broadcast // it has confirmed that it follows
	matchLost     wake.Broadcast // match is no longer valid

	paused bool // guarded by followers.mu: see pauseIfSpare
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

// wanted records that Raft wants to send a heartbeat. fresh reports whether the follower has
// confirmed that it follows within patience, and shared whether it answers shared heartbeats. The
// beginning of a term counts as an answer, as it does for Raft.
func (f *follower) wanted(term uint64, patience time.Duration) (fresh, shared bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wantedAt = time.Now()
	if f.term != term {
		f.reset()
		f.term, f.confirmedAt = term, f.wantedAt
	}
	return f.wantedAt.Sub(f.confirmedAt) <= patience, f.shared
}

// claimable reports whether Raft has recently wanted to send heartbeats in that term, and returns
// the follower's position.
func (f *follower) claimable(term uint64, lately time.Duration) (has Position, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.match, f.term == term && (f.sending != nil || time.Since(f.wantedAt) < lately)
}

// confirmed records that the follower follows in a term. shared is true if it has answered a shared
// heartbeat.
func (f *follower) confirmed(term uint64, at time.Time, shared bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term != term {
		return
	}
	f.confirmedAt, f.shared = at, f.shared || shared
	f.confirmations.All()
}

// mayHaveLeft records that the follower may no longer follow. Raft's own messages then determine
// whether it does.
func (f *follower) mayHaveLeft() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reset()
}

// reset forgets the follower's position and whether it answers shared heartbeats. The caller
// holds mu.
func (f *follower) reset() {
	f.shared, f.match = false, Position{}
	f.process++
	f.matchLost.All()
}

// beginAppend returns the number of the process to which an append is sent, for acknowledged. If
// the append contains nothing that the follower has not acknowledged, it need not be sent.
// beginAppend then also returns a channel that is closed when this may have changed. The commit
// index does not count, because shared heartbeats carry it.
func (f *follower) beginAppend(args *raft.AppendEntriesRequest) (process uint64, changed <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.shared || f.term != args.Term || len(args.Entries) > 0 || f.match.Index != args.PrevLogEntry || f.match.Term != args.PrevLogTerm {
		return f.process, nil
	}
	return f.process, f.matchLost.Next()
}

// acknowledged records the follower's position after it has accepted an append. process is the
// result of beginAppend.
func (f *follower) acknowledged(args *raft.AppendEntriesRequest, process uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.term == args.Term && f.process == process {
		f.match = positionAfter(args)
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

// heartbeat answers Raft in place of a follower that has recently confirmed that it follows. If
// shared heartbeats do not reach the follower, it also sends Raft's own. Raft pauses after an
// error, so heartbeat returns one only if the heartbeat is no longer needed. If a majority does not
// answer this leader, Success is false: Raft then steps down.
func (t *Transport) heartbeat(f *follower, id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	for {
		*resp = raft.AppendEntriesResponse{Term: args.Term, Success: true}
		fresh, shared := f.wanted(args.Term, t.cfg.Beat*3/2+t.mux.peer(string(id)).beats.slack())
		if fresh && shared {
			return nil
		}
		own := f.sendHeartbeat(func(resp *raft.AppendEntriesResponse) error {
			err := t.network.AppendEntries(id, target, args, resp)
			if err == nil && resp.Success {
				f.confirmed(args.Term, time.Now(), false)
			}
			return err
		})
		if fresh {
			return nil
		}
		if t.cfg.Member.LostMajority() {
			resp.Success = false
			return nil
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
		if t.cfg.Member.Stale(args.Term, string(id)) {
			return raft.ErrNotLeader
		}
	}
}

// Shares reports whether a member answers the shared heartbeats of this leader.
func (t *Transport) Shares(member string) bool {
	f := t.followers.get(member)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.shared
}

// Answered reports whether a member has answered this leader in a term within the given time, which
// is extended on slow links. It also returns true if Raft has not sent the member a heartbeat in
// that term yet.
func (t *Transport) Answered(member string, term uint64, within time.Duration) bool {
	f, slack := t.followers.get(member), t.mux.peer(member).beats.slack()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.term != term || time.Since(f.confirmedAt) <= within+slack
}
