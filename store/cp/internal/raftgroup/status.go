package raftgroup

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// Term returns the current term. Raft must have started.
func (g *Group) Term() uint64 { return g.inst.raft.Load().CurrentTerm() }

// Role returns "leader", "candidate", "follower" or "stopped". Raft must have started.
func (g *Group) Role() string { return roleOf(g.inst.raft.Load()) }

// Status returns the role, the leader, the term and the members, and whether Raft has started.
func (g *Group) Status() (s store.Status, started bool) {
	ra := g.inst.raft.Load()
	if ra == nil {
		return store.Status{Role: "starting", Members: g.cfg.Bootstrap}, false
	}
	s.Role, s.Leader, s.Term = roleOf(ra), leaderOf(ra), ra.CurrentTerm()
	for _, server := range ra.GetConfiguration().Configuration().Servers {
		s.Members = append(s.Members, string(server.ID))
		if server.Suffrage != raft.Voter {
			s.NonVoters = append(s.NonVoters, string(server.ID))
		}
	}
	slices.Sort(s.Members)
	slices.Sort(s.NonVoters)
	return s, true
}

// Figures contains what a member has done since it was opened, and how far its log is.
type Figures struct {
	Rounds, Reads, Failed uint64        // read-index rounds, reads that waited for one, and rounds that failed
	Last, Commit          uint64        // indexes in the log
	Heard                 time.Duration // time since a follower last heard from its leader
	Followed              bool          // Heard is known
}

// Figures returns the member's current figures. It is cheap and never blocks.
func (g *Group) Figures() Figures {
	f := Figures{Rounds: g.rounds.count.Load(), Reads: g.rounds.reads.Load(), Failed: g.rounds.failed.Load()}
	if ra := g.inst.raft.Load(); ra != nil {
		f.Last, f.Commit = ra.LastIndex(), ra.CommitIndex()
		if at := ra.LastContact(); ra.State() != raft.Leader && !at.IsZero() {
			f.Heard, f.Followed = min(time.Since(at), g.timers.leaderSilence()), true
		}
	}
	return f
}

// Internals is only for the tests of package cp, which provoke states that the API prevents.
type Internals struct {
	Raft               *raft.Raft
	Log                raftlog.Log
	ConfigurationIndex uint64 // of the latest configuration in the log
	TermQuestions      uint64 // how often this member has asked voters for their terms
}

// Internals returns the internals of a running member.
func (g *Group) Internals() Internals {
	return Internals{g.inst.raft.Load(), g.log, g.log.confs.latest().index, g.calls.roundNumber.Load()}
}
