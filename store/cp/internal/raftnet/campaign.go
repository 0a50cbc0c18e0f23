package raftnet

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// A campaign lasts as long as its responses take, so Raft's election timeout is long until the campaign is lost.
// That timeout delays nothing: a refused request for a pre-vote is repeated here, and a campaign is lost as soon as
// the voters that have granted their pre-votes have responded to the request for the real vote.

// ballot tracks the latest campaign of this member.
type ballot struct {
	mu   sync.Mutex
	term uint64
	// preVote identifies the campaign, because several may ask for the same term.
	preVote *raft.RequestPreVoteRequest
	// expected has the voters whose votes the campaign waits for, and completed those whose requests have ended.
	expected, completed map[string]bool
}

// reset begins the campaign for a term. The caller holds mu.
func (b *ballot) reset(term uint64, preVote *raft.RequestPreVoteRequest) {
	b.term, b.preVote = term, preVote
	b.expected, b.completed = make(map[string]bool), make(map[string]bool)
}

// begin records that a campaign sends a request for a pre-vote.
func (b *ballot) begin(preVote *raft.RequestPreVoteRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.preVote != preVote && preVote.Term >= b.term {
		b.reset(preVote.Term, preVote)
	}
}

// isLatest reports whether preVote is the request of the latest campaign.
func (b *ballot) isLatest(preVote *raft.RequestPreVoteRequest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.preVote == preVote
}

// expect makes the campaign for a term wait for the votes of the given voters.
func (b *ballot) expect(term uint64, voters ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term > b.term {
		b.reset(term, nil)
	}
	if term == b.term {
		for _, voter := range voters {
			b.expected[voter] = true
		}
	}
}

// complete records that the request for a voter's vote has a response or has failed.
func (b *ballot) complete(term uint64, voter string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term == b.term {
		b.completed[voter] = true
	}
}

// VotesCounted reports whether this member's campaign for a term expects no further vote, and no other campaign has
// begun. If the member is still a candidate, it has lost.
func (t *Transport) VotesCounted(term uint64) bool {
	b := &t.ballot
	b.mu.Lock()
	defer b.mu.Unlock()
	for voter := range b.expected {
		if !b.completed[voter] && voter != t.cfg.Node {
			return false
		}
	}
	return term == b.term && len(b.completed) > 0
}

// RequestPreVote asks a member whether it would vote for this one, until it agrees or the campaign ends.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	t.ballot.begin(args)
	t.cfg.Member.CheckTimeouts()
	for {
		*resp = raft.RequestPreVoteResponse{}
		err := t.askPreVote(target, args, resp)
		wait := min(BeatsPerTimeout*t.cfg.Beat, DefaultTimeout)
		if err == nil && resp.Granted {
			// Two candidates that grant each other's pre-votes would split the real vote. So one of them
			// lets the other go first, and then asks again.
			wait = t.rivals.headStart(args)
			if wait <= 0 {
				t.ballot.expect(args.Term, string(id))
				return nil
			}
			resp.Granted = false
		}
		if resp.Term > args.Term || sleep.For(t.ctx, wait) != nil || !t.ballot.isLatest(args) || !t.cfg.Member.Campaigns(args.Term-1) {
			return err
		}
	}
}

var errAbstains = errors.New("cp: the member leaves this election to the others")

// askPreVote sends one request for a pre-vote. Another candidate may have begun its term at the same moment, and then
// its request for a vote, or its heartbeat, is on its way. askPreVote lets that arrive first. It waits longer after a
// late response, which shows a busy link or a member that was storing a vote.
func (t *Transport) askPreVote(target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.cfg.Member.Abstains() {
		return errAbstains
	}
	began, trip := time.Now(), t.mux.RoundTrip(string(target))
	err := t.sendElection(target, request{kind: requestPreVote, args: args, resp: resp})
	if resp.Granted && (t.rivals.contest(args.Term) || t.cfg.Member.AwaitsOutcome()) {
		late := time.Since(began) - trip
		return sleep.For(t.ctx, min(max(late, t.cfg.Beat/4), t.maxHesitation(string(target))))
	}
	return err
}

// maxHesitation limits the wait of askPreVote after the response of a member.
func (t *Transport) maxHesitation(member string) time.Duration {
	return 2*t.mux.RoundTrip(member) + t.cfg.Beat
}

// RequestVote asks a member for its vote, and reports the request and its answer.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if args.LeadershipTransfer { // there were no pre-votes
		t.ballot.expect(args.Term, t.cfg.Member.Voters()...)
	}
	t.cfg.Tap.SendVoteRequest(string(id), args.Term)
	err := t.sendElection(target, request{kind: requestVote, args: args, resp: resp})
	t.ballot.complete(args.Term, string(id))
	if !resp.Granted {
		t.cfg.Member.CheckTimeouts()
	}
	if err == nil {
		t.cfg.Tap.ReceiveVote(string(id), args.Term)
	}
	return err
}
