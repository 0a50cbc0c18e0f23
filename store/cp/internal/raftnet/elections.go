package raftnet

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/wake"
)

// rivals holds the latest pre-vote that this member has granted to each other candidate.
type rivals struct {
	mu     sync.Mutex
	byName map[string]rival
}

type rival struct {
	request   *raft.RequestPreVoteRequest
	grantedAt time.Time
	dueAt     time.Time // its request for the real vote arrives before this
}

// precedes reports whether candidate a has a longer log than b, or the same log and an earlier name.
func precedes(a, b *raft.RequestPreVoteRequest) bool {
	return cmp.Or(cmp.Compare(a.LastLogTerm, b.LastLogTerm), cmp.Compare(a.LastLogIndex, b.LastLogIndex), cmp.Compare(string(b.Addr), string(a.Addr))) > 0
}

func (r *rivals) add(request *raft.RequestPreVoteRequest, dueIn time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byName == nil {
		r.byName = make(map[string]rival)
	}
	r.byName[string(request.Addr)] = rival{request, time.Now(), time.Now().Add(dueIn)}
}

// grantedBefore reports whether a candidate got this member's pre-vote shortly before the given time.
func (r *rivals) grantedBefore(name string, at time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	other, ok := r.byName[name]
	return ok && other.grantedAt.Before(at) && at.Sub(other.grantedAt) < RequestTimeout
}

// headStart returns how long this member's campaign waits for the rivals that precede it.
func (r *rivals) headStart(own *raft.RequestPreVoteRequest) (wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range r.byName {
		if other.request.Term >= own.Term && precedes(other.request, own) {
			wait = max(wait, time.Until(other.dueAt))
		}
	}
	return wait
}

// receivePreVote processes a request for a pre-vote, and records the candidate if it is granted.
func (t *Transport) receivePreVote(rpc raft.RPC, args *raft.RequestPreVoteRequest) (raft.RPCResponse, bool) {
	resp, ok := t.cfg.Process(rpc)
	if vote, _ := resp.Response.(*raft.RequestPreVoteResponse); vote != nil && vote.Granted {
		t.rivals.add(args, 2*t.mux.RoundTrip(string(args.Addr))+t.cfg.Beat/4+t.cfg.Member.Backoff()/2)
	}
	return resp, ok
}

// ballot counts the completed requests for votes in this member's latest campaign.
type ballot struct {
	mu        sync.Mutex
	term      uint64
	completed int
}

// add counts n requests of the campaign for a term. It returns their total, or 0 if a later campaign has begun.
func (b *ballot) add(term uint64, n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case term < b.term:
		return 0
	case term > b.term:
		b.term, b.completed = term, 0
	}
	b.completed += n
	return b.completed
}

// endLostCampaign is called when no further vote can arrive for a term. If the member has not won, it shortens the
// campaign, so that a split vote does not cost the whole backoff.
func (t *Transport) endLostCampaign(term uint64) {
	t.cfg.Process(raft.RPC{Command: noRequest(0)}) // waits until Raft has stored its own vote
	if sleep.For(t.ctx, t.cfg.Beat) == nil && t.ballot.add(term, 0) > 0 && t.cfg.Member.Campaigns(term) {
		t.cfg.Member.ShortenCampaign()
	}
}

// noRequest returns a request of the given size that changes nothing, because Raft rejects its protocol version.
func noRequest(size int) *raft.RequestPreVoteRequest {
	return &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: -1, ID: make([]byte, size)}}
}

var errAbstains = errors.New("cp: the member leaves this election to the others")

// RequestPreVote asks a member whether it would vote for this one. Two candidates that grant each other's
// pre-votes would split the real vote, so one of them gets its response late. During an extended campaign the
// request is repeated, so that the extension does not delay an election that has become possible.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	t.ballot.add(args.Term, 0)
	extension := t.cfg.Member.Backoff() + max(BeatsPerTimeout*t.cfg.Beat-DefaultTimeout, 0)
	until := time.Now().Add(2 * extension) // Raft draws up to twice its timeout
	err := t.askPreVote(id, target, args, resp)
	for !resp.Granted && resp.Term <= args.Term && time.Now().Before(until) {
		if sleep.For(t.ctx, DefaultTimeout) != nil || !t.cfg.Member.Campaigns(args.Term-1) {
			break
		}
		err = t.askPreVote(id, target, args, resp)
	}
	if wait := t.rivals.headStart(args); err == nil && resp.Granted && wait > 0 {
		return sleep.For(t.ctx, wait)
	}
	return err
}

// askPreVote sends one request for a pre-vote. A member that responds late may have been storing its own candidacy,
// so askPreVote then lets that member's request for a vote, or its heartbeat, arrive first.
func (t *Transport) askPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.cfg.Member.Abstains() {
		return errAbstains
	}
	began, trip := time.Now(), t.mux.RoundTrip(string(id))
	err := t.network.RequestPreVote(id, target, args, resp)
	if resp.Granted && t.rivals.grantedBefore(string(target), began) {
		return sleep.For(t.ctx, min(time.Since(began)-trip, 2*trip+t.cfg.Beat/4))
	}
	return err
}

// TimeoutNow tells a follower that has the whole log to campaign. It first waits briefly until that log is
// committed, because a leader that steps down reports the outcome of other entries as unknown.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	var longest time.Duration
	for _, voter := range t.cfg.Member.Voters() {
		longest = max(longest, t.mux.RoundTrip(voter)+t.mux.Slowness(voter))
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.Beat+longest)
	defer cancel()
	for range sleep.Ticks(ctx, time.Millisecond) { // Raft has no event for a commit
		if !t.followers.get(string(id)).holds(Position{Index: t.cfg.Member.Committed() + 1}) {
			break
		}
	}
	return t.network.TimeoutNow(id, target, args, resp)
}

// Connect opens the connections to members that a change of leader needs. It returns true as soon as it has
// reached enough of the members, and continues with the others. With probe, a member counts only if a request of
// several packets reaches it.
func (t *Transport) Connect(ctx context.Context, members []string, enough int, probe bool) bool {
	t.busy.Store(true) // for dropConnections
	reached := make(chan bool, len(members))
	for _, name := range members {
		if appends := t.mux.peer(name).appends; appends != nil {
			wake.Notify(appends.wanted)
		}
		to := raft.ServerAddress(name)
		t.closeIdleTo(to) // the member may have restarted
		if t.mux.Distant(name) {
			go t.addIdle(to) // a heartbeat takes a connection of its own
		}
		go func() { reached <- t.addIdle(to) && (!probe || t.probe(to)) }()
	}
	for left := len(members); enough > 0 && left > 0; left-- {
		select {
		case ok := <-reached:
			if ok {
				enough--
			}
		case <-ctx.Done():
			return false
		}
	}
	return enough <= 0
}

// probe reports whether a member responds to a large request.
func (n *network) probe(to raft.ServerAddress) bool {
	return !broken(n.RequestPreVote("", to, noRequest(10<<10), new(raft.RequestPreVoteResponse)))
}

// addIdle opens a connection for later requests, and reports whether it has succeeded.
func (n *network) addIdle(to raft.ServerAddress) bool {
	end, err := n.mux.awaitDialTurn(n.ctx, string(to))
	if err != nil {
		return false
	}
	defer end()
	c, err := n.dial(to)
	if err == nil {
		n.keep(to, c)
	}
	return err == nil
}
