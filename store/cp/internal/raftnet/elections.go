package raftnet

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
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

// contest reports whether another candidate has recently got this member's pre-vote for a term or a later one.
func (r *rivals) contest(term uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, other := range r.byName {
		if other.request.Term >= term && time.Since(other.grantedAt) < maxSilence {
			return true
		}
	}
	return false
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
	if args.ProtocolVersion == pingVersion { // it must not wait for Raft's disk
		return raft.RPCResponse{Response: new(raft.RequestPreVoteResponse)}, true
	}
	resp, ok := t.cfg.Process(rpc)
	if vote, _ := resp.Response.(*raft.RequestPreVoteResponse); vote != nil && vote.Granted {
		t.rivals.add(args, 2*t.maxHesitation(string(args.Addr)))
	}
	return resp, ok
}

// TimeoutNow tells a follower that has the whole log to campaign. Raft accepts no entries meanwhile, so progress
// reports do not extend the wait.
func (t *Transport) TimeoutNow(_ raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.sendElection(target, request{kind: timeoutNow, args: args, resp: resp, limit: t.mux.silenceLimit(string(target))})
}

// sendElection sends a request for a pre-vote, a request for a vote, or TimeoutNow. It uses a connection of the group
// only if no shared one takes the request.
func (t *Transport) sendElection(to raft.ServerAddress, r request) error {
	ctx := t.ctx
	if r.limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.limit)
		defer cancel()
	}
	message := toElection(t.cfg.Group, t.cfg.Lineage.Own(), r.args.(raft.WithRPCHeader))
	err := t.mux.exchangeShared(ctx, t.mux.peer(string(to)).electionConn(), message, 0, r.resp)
	if errors.Is(err, errNotShared) {
		return t.call(to, r)
	}
	return err
}

const (
	// pingVersion marks a request for a pre-vote that changes nothing. Raft rejects this protocol version.
	pingVersion = -1
	// largePing is the size of a ping that needs several packets, even with jumbo frames. It tests the MTU of a link, and
	// stays below stall.Large so that it is brief on a slow one.
	largePing = 10 << 10
)

// Reach pings members, which also opens the connections for a change of leader. It returns true as soon as enough of
// them have responded, and continues with the others. With large, a member counts only if large packets reach it.
func (t *Transport) Reach(ctx context.Context, members []string, enough int, large bool) bool {
	reached := make(chan bool, len(members))
	for _, name := range members {
		go func() { reached <- t.ping(raft.ServerAddress(name), large) }()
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

// ping reports whether a member responds.
func (t *Transport) ping(to raft.ServerAddress, large bool) bool {
	t.closeIdleTo(to) // the member may have restarted
	args := &raft.RequestPreVoteRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: pingVersion}}
	r := request{kind: requestPreVote, args: args, resp: new(raft.RequestPreVoteResponse)}
	if large { // it would block a shared connection
		args.ID, r.size = make([]byte, largePing), largePing
		return !broken(t.call(to, r))
	}
	return !broken(t.sendElection(to, r))
}
