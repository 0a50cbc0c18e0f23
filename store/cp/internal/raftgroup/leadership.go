package raftgroup

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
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
			if ra.State() == raft.Leader { // a leader that steps down forgets its leader before it changes its state
				in.ledAt.Store(new(time.Now()))
			}
			return true
		}
		return false
	})
	ra.RegisterObserver(observer)
	return observations, func() { ra.DeregisterObserver(observer) }
}

// lastContact returns when a member that does not lead has last heard from a leader, or was one itself. Raft counts
// the second case too, but only after it has stored the new term and its vote.
func (in *instance) lastContact(ra *raft.Raft) time.Time {
	at := ra.LastContact()
	if led := in.ledAt.Load(); led != nil && led.After(at) {
		return *led
	}
	return at
}

// AwaitsPreVotes reports whether the member in status s is a candidate that has not begun a term of its own.
// A transfer of leadership needs no pre-votes.
func (g *Group) AwaitsPreVotes(s contract.Status) bool {
	return s.Role == "candidate" && g.inst.candidateIn.Load() == s.Term && g.inst.transferIn.Load() != s.Term
}

// VotedFor returns the candidate that has this member's vote in a term. It returns "" if the member's latest vote is
// in another term.
func (g *Group) VotedFor(term uint64) string {
	if v := g.log.vote.Load(); v != nil && v.term == term {
		return v.candidate
	}
	return ""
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
			if g.Leads() { // the successor of a transfer still has long timeouts, and may need Raft's own heartbeats
				g.timers.CheckTimeouts()
			}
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

// KnowsLeader reports whether this member leads or follows a leader.
func (g *Group) KnowsLeader() bool {
	ra := g.inst.raft.Load()
	return ra != nil && leaderOf(ra) != ""
}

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
