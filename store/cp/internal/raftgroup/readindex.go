package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// rounds runs the read-index rounds of a member (Ongaro, "Consensus: Bridging Theory and Practice",
// 6.4). Each round is a complete proof, so rounds may overlap and end in any order.
type rounds struct {
	inst    *instance
	machine StateMachine
	calls   *caller
	timers  *timers
	tap     tap.Port

	requests    chan *indexRequest                 // for the next round
	cancelRound atomic.Pointer[context.CancelFunc] // ends every round in progress
	poll        atomic.Pointer[voterPoll]          // nil until a round has succeeded
	joined      atomic.Uint64                      // the number of rounds of several groups

	count, reads, failed atomic.Uint64 // for Figures
}

// indexRequest waits for the next read-index round.
type indexRequest struct {
	done   chan *round     // has room for one, so that the round never waits
	origin *tracing.Origin // nil: it is not traced
}

// round is the result of a read-index round.
type round struct {
	contract.ReadIndex
	err error
}

// ReadIndex waits for a round that begins after the call. A state that has applied the returned index
// holds every write acknowledged before the call. Any member can ask. If the round fails and retry is
// set, ReadIndex waits for further ones until ctx ends. The result is shared and must not be changed.
func (g *Group) ReadIndex(ctx context.Context, retry bool) (*contract.ReadIndex, error) {
	r := g.rounds
	for {
		changed := r.inst.changed.Next()
		own := &indexRequest{done: make(chan *round, 1), origin: tracing.From(ctx)}
		select {
		case r.requests <- own:
		case <-ctx.Done():
		}
		var failed error
		select {
		case result := <-own.done:
			if result.err == nil {
				return &result.ReadIndex, nil
			}
			failed = result.err
		case <-r.inst.down:
			return nil, r.inst.stopping()
		case <-ctx.Done():
			failed = contract.Expired(ctx, "a read-index round")
		}
		if !retry {
			return nil, failed
		}
		if err := r.awaitRetry(ctx, changed, failed); err != nil {
			return nil, err
		}
	}
}

// awaitRetry waits until another round may succeed after one has failed with last: the leader has
// changed, or a part of the heartbeat timeout has passed. It returns an error if the read must end.
func (r *rounds) awaitRetry(ctx context.Context, changed <-chan struct{}, last error) error {
	select {
	case <-changed:
		return nil
	case <-time.After(r.timers.beatEvery() + r.timers.roundTrip()):
		return nil
	case <-r.inst.down:
		return r.inst.stopping()
	case <-ctx.Done():
	}
	e := contract.Expired(ctx, "a majority to confirm that this replica is up to date")
	if !errors.Is(last, context.DeadlineExceeded) && !errors.Is(last, context.Canceled) {
		e.Cause = last
	}
	return hint.NoLeaderQuorum.On(e)
}

// maxOverlapping limits the rounds that a node runs in the background. Each may be a call to another node, and
// they must leave capacity for other calls.
const maxOverlapping = 512

// run runs read-index rounds until ctx ends. Each serves all reads that wait when it begins. Among near nodes
// one round runs at a time, which saves CPU time. Among distant ones rounds overlap.
func (r *rounds) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	var inFlight atomic.Int32
	onNode := &r.timers.mux.overlapping
	sameLeader := r.untilLeaderChanges(ctx)
	for requests := r.nextRequests(ctx); requests != nil; requests = r.nextRequests(ctx) {
		if sameLeader.Err() != nil {
			sameLeader = r.untilLeaderChanges(ctx)
		}
		roundCtx, trip := sameLeader, r.distance()
		if trip == 0 || onNode.Load() >= maxOverlapping || mutant.JoinRunningRound {
			r.serve(roundCtx, requests)
			continue
		}
		onNode.Add(1)
		pause := raftnet.Spacing(trip, int(inFlight.Add(1)))
		running.Go(func() {
			r.serve(roundCtx, requests)
			inFlight.Add(-1)
			onNode.Add(-1)
		})
		_ = sleep.For(ctx, pause) // nextRequests notices the end of ctx
	}
}

// untilLeaderChanges returns a context that cancelRound ends.
func (r *rounds) untilLeaderChanges(ctx context.Context) context.Context {
	ctx, cancel := context.WithCancel(ctx)
	r.cancelRound.Store(&cancel)
	return ctx
}

// distance returns the longest round trip to a distant node that a round needs, or 0. A follower near its leader
// is as far from the majority as the leader is.
func (r *rounds) distance() time.Duration {
	toLeader, _ := r.timers.net.Distance(leaderOf(r.inst.raft.Load()))
	return max(toLeader, r.timers.net.MajorityDistance())
}

// serve runs a round and passes its result to the requests.
func (r *rounds) serve(ctx context.Context, requests []*indexRequest) {
	result := r.runRound(ctx, requests)
	if mutant.JoinRunningRound && r.distance() > 0 {
		requests = r.appendWaiting(requests)
	}
	for _, request := range requests {
		request.done <- result
	}
}

// nextRequests returns the reads for the next round, or nil when ctx has ended.
func (r *rounds) nextRequests(ctx context.Context) (requests []*indexRequest) {
	select {
	case first := <-r.requests:
		requests = append(requests, first)
	case <-ctx.Done():
		return nil
	}
	runtime.Gosched() // lets reads that are about to ask join, if they wait for a processor
	return r.appendWaiting(requests)
}

// appendWaiting appends the reads that wait for a round.
func (r *rounds) appendWaiting(requests []*indexRequest) []*indexRequest {
	for {
		select {
		case next := <-r.requests:
			requests = append(requests, next)
		default:
			return requests
		}
	}
}

// runRound gets a read index for the requests: a leader from the voters, any other replica from its
// leader. It fails when the leader changes, because then another node must be asked: see
// watchLeadership.
func (r *rounds) runRound(ctx context.Context, requests []*indexRequest) *round {
	ctx, cancel := context.WithTimeout(ctx, 4*r.timers.electionTimeout())
	defer cancel()
	ctx, span := traceRound(ctx, requests)
	ctx = r.tapRound(ctx, requests)
	result := &round{ReadIndex: contract.ReadIndex{AskedAt: time.Now()}}
	ra := r.inst.raft.Load()
	if ra.State() == raft.Leader {
		result.Index, result.err = r.confirmLeader(ctx, ra)
	} else {
		result.Index, result.err = r.askLeader(ctx, ra)
	}
	if span != nil {
		span.SetAttributes(tracing.Group.String(r.inst.group.String()), tracing.Readers.Int(len(requests)), tracing.Role.String(roleOf(ra)))
	}
	tracing.End(span, result.err)
	r.count.Add(1)
	r.reads.Add(uint64(len(requests)))
	if result.err != nil {
		r.failed.Add(1)
	}
	return result
}

// traceRound begins the span of a round, below the first read that is traced and with links to the
// others. It returns nil if no read is traced.
func traceRound(ctx context.Context, requests []*indexRequest) (context.Context, trace.Span) {
	var first *tracing.Origin
	var links []trace.Link
	for _, request := range requests {
		if first == nil {
			first = request.origin
		} else if request.origin != nil {
			links = append(links, request.origin.Link())
		}
	}
	if first == nil {
		return ctx, nil
	}
	return tracing.Below(first.Into(ctx), "kv.readindex", trace.SpanKindInternal, links...)
}

// askLeader returns the read index that the leader has confirmed.
func (r *rounds) askLeader(ctx context.Context, ra *raft.Raft) (uint64, error) {
	leader := leaderOf(ra)
	if leader == "" || leader == r.inst.node {
		return 0, &store.Error{Code: store.Unavailable, Msg: "no leader is known"}
	}
	resp, err := r.calls.call(ctx, leader, &logpb.CPRequest{Kind: &logpb.CPRequest_ReadIndex{ReadIndex: &logpb.ReadIndexRequest{}}})
	if err != nil {
		return 0, err
	}
	if resp.GetReadIndex() == nil {
		return 0, fmt.Errorf("cp: %s sent an unexpected response to a read-index request", leader)
	}
	return resp.GetReadIndex().Index, nil
}

// confirmLeader returns the commit index, after a majority of the voters has confirmed
// that none of them is at a later term. The index is noted first, so it covers every
// write that was acknowledged before the call.
//
// A voter stores a new term before it votes, so a later leader's majority would share a
// voter with this one. Responses to earlier requests and those of non-voters prove
// nothing. Raft's VerifyLeader counts both, so confirmLeader does not use it.
func (r *rounds) confirmLeader(ctx context.Context, ra *raft.Raft) (uint64, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	term := ra.CurrentTerm()
	// A new leader knows the commit index only after it has committed an entry itself.
	ownEntry := func(_, appliedTerm uint64) bool {
		return appliedTerm == term || ra.CurrentTerm() != term || mutant.SkipOwnTermWait
	}
	if _, err := r.machine.AwaitApplied(ctx, ownEntry); err != nil {
		return 0, err
	}
	index := ra.CommitIndex()
	if mutant.TrustOwnLeadership {
		return index, nil
	}
	if mutant.CountOldResponses {
		return index, r.verifyLeader(ctx, ra)
	}
	members := ra.GetConfiguration().Configuration().Servers
	if err := r.askVoters(ctx, members, term); err != nil {
		return 0, err
	}
	if !stillLeads(ra, term, members) {
		const msg = "leadership or membership changed during the round"
		return 0, &store.Error{Code: store.Unavailable, Msg: msg}
	}
	return index, nil
}

// stillLeads reports whether Raft leads the same members in the same term.
func stillLeads(ra *raft.Raft, term uint64, members []raft.Server) bool {
	return ra.State() == raft.Leader && ra.CurrentTerm() == term && slices.Equal(ra.GetConfiguration().Configuration().Servers, members)
}

const (
	// surveyEvery is the number of rounds after which one asks all voters, to see who is fast now.
	surveyEvery = 64
	// leastPatience is how long the voters that are asked first have at least.
	leastPatience = time.Millisecond
)

// voterPoll chooses the voters that a round asks first: those whose answers decided the last round in
// which all were asked. Any majority proves as much as all voters, and each question costs a voter
// processor time.
type voterPoll struct {
	fastest  []string
	patience time.Duration // after which the others are asked, too: twice what a round with all takes
}

// split returns which of the other voters a round asks first, and which only if it must.
func (p *voterPoll) split(others []string, needed int, round uint64) (first, rest []string) {
	for _, voter := range others {
		if slices.Contains(p.fastest, voter) && len(first) < needed {
			first = append(first, voter)
		} else {
			rest = append(rest, voter)
		}
	}
	if len(first) < needed || round%surveyEvery == 0 {
		return others, nil
	}
	return first, rest
}

// askVoters returns nil once a majority of the voters has said that it is at no later term. It first
// asks as many as it needs, and the others if one of these refuses or is late.
func (r *rounds) askVoters(ctx context.Context, members []raft.Server, term uint64) error {
	others, confirmed, voters := r.electorate(members)
	question := &logpb.TermRequest{Round: r.calls.roundNumber.Add(1)}
	replies := make(chan raftnet.TermReply, len(others))
	shares := !r.tap.Active() && tracing.From(ctx) == nil // a tap or a trace must see a call for each voter
	ask := func(voters []string) {
		for _, voter := range voters {
			if shares && r.timers.net.AskTerm(voter, replies) {
				continue
			}
			go func() {
				theirs, err := r.calls.askTerm(ctx, voter, question)
				replies <- raftnet.TermReply{Voter: voter, Term: theirs, Err: err}
			}()
		}
	}
	began := time.Now()
	needed := voters/2 + 1 - confirmed
	r.tap.Need(ctx, needed)
	var poll voterPoll // asks all voters: over distance a late one would cost further round trips
	if known := r.poll.Load(); known != nil && r.timers.net.MajorityDistance() == 0 {
		poll = *known
	}
	first, rest := poll.split(others, needed, question.Round)
	askedAll := len(rest) == 0
	ask(first)
	late := time.NewTimer(poll.patience)
	defer late.Stop()
	var agreed []string
	var last error
	for waiting := len(first); confirmed+len(agreed) <= voters/2; {
		if waiting == 0 && len(rest) == 0 {
			return &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("%d of %d voters confirmed the leader", confirmed+len(agreed), voters), Cause: last}
		}
		select {
		case reply := <-replies:
			waiting--
			err := checkTerm(reply, term)
			if err == nil {
				agreed = append(agreed, reply.Voter)
				continue
			}
			r.tap.Reject(ctx, reply.Voter)
			last = err
		case <-late.C:
		case <-ctx.Done():
			return &store.Error{Code: store.Unavailable, Msg: fmt.Sprintf("%d of %d voters confirmed the leader in time", confirmed+len(agreed), voters), Cause: context.Cause(ctx)}
		}
		ask(rest)
		waiting, rest = waiting+len(rest), nil
	}
	if askedAll {
		poll.patience = min(max(2*time.Since(began), leastPatience), r.timers.heartbeatTimeout()/2)
	}
	if len(rest) == 0 {
		r.poll.Store(&voterPoll{agreed, poll.patience})
	}
	return nil
}

// checkTerm returns an error unless a reply confirms the leader of a term.
func checkTerm(reply raftnet.TermReply, term uint64) error {
	if reply.Err == nil && reply.Term > term {
		return &store.Error{Code: store.NotLeader, Msg: fmt.Sprintf("%s is at term %d, this leader at %d", reply.Voter, reply.Term, term)}
	}
	return reply.Err
}

// electorate returns the other voters, how many votes this replica has, and how many voters there
// are.
func (r *rounds) electorate(members []raft.Server) (others []string, own, voters int) {
	for _, s := range members {
		if s.Suffrage == raft.Voter {
			voters++
		} else if !mutant.M23 {
			continue
		}
		if string(s.ID) == r.inst.node {
			own++
		} else {
			others = append(others, string(s.ID))
		}
	}
	return others, own, voters
}

// verifyLeader is the planted bug CountOldResponses. It uses Raft's own check, which also counts the
// responses to requests that it had sent before.
func (r *rounds) verifyLeader(ctx context.Context, ra *raft.Raft) error {
	verified := make(chan error, 1)
	go func() { verified <- r.inst.futures.await(ra.VerifyLeader) }()
	select {
	case err := <-verified:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// tapRound returns the context of a read-index round for the requests.
func (r *rounds) tapRound(ctx context.Context, requests []*indexRequest) context.Context {
	if !r.tap.Active() {
		return ctx
	}
	var origins []*tracing.Origin
	for _, request := range requests {
		origins = append(origins, request.origin)
	}
	return r.tap.Round(ctx, tap.ReadIndex, origins...)
}
