package cp

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/store"
)

// Status describes the replica.
func (r *Replica) Status() store.Status {
	s := store.Status{Group: r.cfg.Group, Mode: store.CP, Node: r.cfg.Node, Role: "starting", Members: r.cfg.Bootstrap}
	ra := r.raft.Load()
	if ra == nil {
		s.Detail = "the replica is starting"
		return s
	}
	s.Role = roleOf(ra)
	s.Leader, s.Term = leaderOf(ra), ra.CurrentTerm()
	s.Members = nil
	for _, server := range ra.GetConfiguration().Configuration().Servers {
		s.Members = append(s.Members, string(server.ID))
		if server.Suffrage != raft.Voter {
			s.NonVoters = append(s.NonVoters, string(server.ID))
		}
	}
	slices.Sort(s.Members)
	slices.Sort(s.NonVoters)
	if v := r.machine.views.Load(); v != nil {
		s.Applied, s.Revision, s.Epoch = v.index, v.revision, v.epoch
	}
	switch s.Ready = r.caughtUp.happened() && !r.ending(); {
	case r.ending():
		s.Detail = "the replica has stopped"
	case !s.Ready:
		s.Detail = "catching up since it joined"
	case s.Leader == "":
		s.Detail = "no leader is known"
	}
	return s
}

// Figures contains what a replica has done since it was opened, and how far its log is.
type Figures struct {
	Entries, Commands uint64 // that it proposed as leader, including the first of each term
	Rounds, Reads     uint64 // read-index rounds that it ran, and reads that waited for one
	Failed            uint64 // rounds that failed
	Queued            int64  // bytes of commands that wait to be proposed

	Last, Commit uint64        // indexes in the log
	Heard        time.Duration // time since a follower last heard from its leader
	Followed     bool          // Heard is known
}

// counts has the counters of Figures.
type counts struct{ entries, commands, rounds, reads, failed atomic.Uint64 }

// Figures returns the replica's current figures. It is cheap and never blocks.
func (r *Replica) Figures() Figures {
	f := Figures{
		Entries: r.counts.entries.Load(), Commands: r.counts.commands.Load(),
		Rounds: r.counts.rounds.Load(), Reads: r.counts.reads.Load(), Failed: r.counts.failed.Load(),
		Queued: r.queue.Bytes(),
	}
	ra := r.raft.Load()
	if ra == nil {
		return f
	}
	f.Last, f.Commit = ra.LastIndex(), ra.CommitIndex()
	if at := ra.LastContact(); roleOf(ra) != "leader" && !at.IsZero() {
		f.Heard, f.Followed = min(time.Since(at), r.leaderSilence()), true
	}
	return f
}
