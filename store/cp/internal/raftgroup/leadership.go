package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// observe returns a channel that receives a value when the leader or this replica's role changes,
// and a function that ends this.
func (in *instance) observe(ra *raft.Raft) (<-chan raft.Observation, func()) {
	observations := make(chan raft.Observation, 16)
	observer := raft.NewObserver(observations, false, func(o *raft.Observation) bool {
		if state, ok := o.Data.(raft.RaftState); ok && state == raft.Candidate {
			in.candidateIn.Store(ra.CurrentTerm()) // Raft waits for this function
		}
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	ra.RegisterObserver(observer)
	return observations, func() { ra.DeregisterObserver(observer) }
}

// AwaitsPreVotes reports whether the member in status s is a candidate that has not begun a term of its own.
// A transfer of leadership needs no pre-votes.
func (g *Group) AwaitsPreVotes(s store.Status) bool {
	return s.Role == "candidate" && g.inst.candidateIn.Load() == s.Term && g.inst.transferIn.Load() != s.Term
}

// LeaderChanged returns a channel that is closed at the next change of the leader or of this
// replica's role. Call it before Status.
func (g *Group) LeaderChanged() <-chan struct{} { return g.inst.changed.Next() }

// watchLeadership reports changes of leadership, and proposes the first entry of each term in which
// this replica leads. It does not rely on the observations, but checks the current state, because
// the leader may have been known before Raft was observed.
func (g *Group) watchLeadership(ctx context.Context, ra *raft.Raft, observations <-chan raft.Observation) {
	var told observedLeader
	for {
		told = g.reportLeader(ra, told)
		wait := leaderCheck
		if !told.serves || told.leader == "" {
			wait = g.cfg.Timing.Election
		}
		switch {
		case ra.State() != raft.Leader:
			g.refusedSince.Store(0)
		case !g.TermOpen() || g.refusedSince.Load() != 0:
			// A leader knows its commit index only when an entry of its own term is committed
			// (Ongaro, "Consensus: Bridging Theory and Practice", 6.4). Raft's own no-ops do not
			// reach the state machine. During a transfer the command finds out whether it has
			// ended. If the queue is full, another command does the same.
			g.service.OpenTerm()
			wait = g.cfg.Timing.Election
		}
		select {
		case <-observations:
			g.inst.changed.All()
			if cancel := g.rounds.cancelRound.Load(); cancel != nil {
				(*cancel)()
			}
			g.cfg.Tap.Applied()
		case <-g.refused:
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// leaderCheck is how often watchLeadership checks who leads if the replica serves, knows a leader
// and gets no observation from Raft.
const leaderCheck = 30 * time.Second

// observedLeader is the leader with its term, and whether this replica serves reads.
type observedLeader struct {
	leader string
	term   uint64
	serves bool
}

// reportLeader calls Events.Leader if the leader has changed since the last call, which returned
// told.
func (g *Group) reportLeader(ra *raft.Raft, told observedLeader) observedLeader {
	now := observedLeader{leader: leaderOf(ra), serves: g.service.Ready()}
	if now.leader != "" {
		now.term = ra.CurrentTerm()
	}
	if now != told && g.cfg.Events.Leader != nil {
		g.cfg.Events.Leader(g.cfg.Group, now.leader, ra.CurrentTerm())
	}
	return now
}

// Leads reports whether this member is the leader.
func (g *Group) Leads() bool { return g.inst.leads() }

// TermOpen reports whether this member leads and has applied an entry of its term. Its state then
// includes everything that earlier leaders have committed.
func (g *Group) TermOpen() bool {
	_, applied := g.cfg.Machine.Applied()
	return g.Leads() && applied == g.Term()
}

// CheckLeader returns NotLeader, with the leader if one is known, unless this member leads. It first waits
// for a transfer to this member that is in progress.
func (g *Group) CheckLeader(ctx context.Context) error {
	g.awaitTakeover(ctx)
	_, err := g.inst.leading(ctx)
	return err
}

// Transfer transfers leadership to the voter to. If to is "", it chooses the nearest voter that
// has caught up, of those that answer. It returns when this replica sees that voter lead.
// Proposals are refused meanwhile. See cp.Replica.Transfer for the errors.
func (g *Group) Transfer(ctx context.Context, to string) error {
	ra, err := g.inst.awaitRaft(ctx)
	if err != nil {
		return err
	}
	if to != "" && leaderOf(ra) == to {
		return nil
	}
	if ra.State() != raft.Leader {
		return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	}
	return g.transfer(ctx, ra, to)
}

// Drain transfers leadership to another voter if this replica leads, so that the group need not
// wait for an election time-out when the node stops. If there is no other voter, it does nothing.
func (g *Group) Drain(ctx context.Context) error {
	ra, err := g.inst.awaitRaft(ctx)
	if err != nil {
		return err
	}
	return g.drain(ctx, ra)
}

func (g *Group) drain(ctx context.Context, ra *raft.Raft) error {
	if ra.State() != raft.Leader || len(g.log.confs.latest().voters()) < 2 {
		return nil
	}
	if err := g.transfer(ctx, ra, ""); err != nil && !errors.Is(err, store.NotLeader) {
		return err
	}
	return nil
}

// transfer transfers leadership to a voter that answers now. If Raft waits for one that does not
// answer, its transfer flag can remain set forever (hashicorp/raft#696).
func (g *Group) transfer(ctx context.Context, ra *raft.Raft, to string) error {
	to, err := g.successor(ctx, to)
	if err != nil {
		return err
	}
	holds, err := g.announceTransfer(ctx, to)
	if err != nil {
		return err
	}
	if holds && g.redirectTo.CompareAndSwap(nil, &to) {
		defer g.redirectTo.Store(nil)
	}
	defer g.timers.useFastTimers(ra)() // a failed transfer lasts for Raft's election time-out
	defer g.beginTransfer()()
	done := make(chan error, 1)
	go func() {
		done <- g.inst.futures.await(func() raft.Future {
			return ra.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to))
		})
	}()
	select {
	case err := <-done:
		switch {
		case errors.Is(err, raft.ErrNotLeader):
			return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
		case err != nil:
			return &store.Error{Code: store.Unavailable, Msg: "leadership did not go to " + to, Cause: err}
		}
	case <-ctx.Done():
		return store.Expired(ctx, "leadership to go to "+to)
	}
	return g.awaitLeader(ctx, ra, to)
}

// beginTransfer notes that a transfer is in progress, until end is called.
func (g *Group) beginTransfer() (end func()) {
	g.log.transfers.Add(1)
	g.log.grown.All()
	return func() {
		g.log.transfers.Add(-1)
		g.transferEnded.All()
	}
}

// Redirect adds the next leader to a NotLeader error that names none, so that the caller need not search for it.
// During a transfer to a node of an earlier release it waits for the outcome, at most for an election time-out.
// Other errors are returned unchanged.
func (g *Group) Redirect(ctx context.Context, err error) error {
	ended := g.transferEnded.Next()
	if refused := store.AsError(err); refused.Code != store.NotLeader || refused.Leader != "" {
		return err
	}
	if to := g.redirectTo.Load(); to != nil {
		return &store.Error{Code: store.NotLeader, Leader: *to}
	}
	if g.log.transfers.Load() > 0 {
		select {
		case <-ended:
		case <-time.After(g.timers.electionTimeout()):
		case <-ctx.Done():
		}
	}
	if leader := leaderOf(g.inst.raft.Load()); leader != "" && leader != g.cfg.Node {
		return &store.Error{Code: store.NotLeader, Leader: leader}
	}
	return err
}

// successor returns to if it is a voter that answers. If to is "", it returns the
// shard.Successor of those that answer. It asks all of them at once and waits for one
// heartbeat time-out.
func (g *Group) successor(ctx context.Context, to string) (string, error) {
	others := g.otherVoters()
	switch {
	case to != "" && !slices.Contains(others, to):
		return "", &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%q is not a voter of the group", to), Try: "one of its other voters"}
	case to != "":
		others = []string{to}
	case len(others) == 0:
		return "", &store.Error{Code: store.Invalid, Msg: "the group has no other voter", Try: "let another node join first"}
	}
	ctx, cancel := context.WithTimeout(ctx, g.timers.heartbeatTimeout())
	defer cancel()
	own, _ := g.cfg.Machine.Applied()
	applied := make([]uint64, len(others))
	errs := askAll(others, func(i int, voter string) (err error) {
		applied[i], err = g.calls.askApplied(ctx, voter, 0)
		return err
	})
	var voters []shard.Voter
	for i, name := range others {
		if errs[i] == nil {
			voters = append(voters, shard.Voter{
				Name: name, Applied: applied[i], LastResort: applied[i]+shard.MaxLag < own, RoundTrip: g.cfg.Mux.RoundTrip(name),
			})
		}
	}
	best, ok := shard.Successor(voters)
	if !ok {
		return "", &store.Error{Code: store.Unavailable, Cause: errs[0], Msg: "no voter that could take over is reachable"}
	}
	return best.Name, nil
}

// awaitLeader waits until this replica sees that to leads.
func (g *Group) awaitLeader(ctx context.Context, ra *raft.Raft, to string) error {
	look := time.NewTicker(g.timers.electionTimeout())
	defer look.Stop()
	for {
		changed := g.inst.changed.Next()
		switch leader := leaderOf(ra); {
		case leader == to:
			return nil
		case ra.State() == raft.Shutdown:
			return g.inst.stopping()
		case leader != "" && leader != g.cfg.Node:
			return &store.Error{Code: store.Unavailable, Msg: leader + " leads instead of " + to}
		case ra.State() == raft.Leader:
			return &store.Error{Code: store.Unavailable, Msg: to + " did not win the election; " + g.cfg.Node + " leads again"}
		}
		select {
		case <-changed:
		case <-look.C:
		case <-ctx.Done():
			return store.Expired(ctx, to+" to lead")
		}
	}
}

// handOver transfers leadership before the replica stops. Clients then wait only for one election,
// and not also for the followers to notice that there is no leader.
func (g *Group) handOver(life context.Context, ra *raft.Raft) {
	ctx, cancel := context.WithTimeout(life, 3*g.timers.electionTimeout())
	defer cancel()
	_ = g.drain(ctx, ra) // without it the others elect a leader by themselves
}
