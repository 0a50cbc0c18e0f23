package cp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// leadership is the part of a replica that depends on who leads.
type leadership struct {
	changed      broadcast     // leader or role changed
	refused      chan struct{} // has room for one; filled when a transfer has caused a proposal to be refused
	refusedSince atomic.Int64  // the time on the watchdog's clock when this first happened; 0 if the last proposal was not refused
	abandoned    atomic.Uint64 // ID of a restore that this leader has given up, or 0
}

// observe returns a channel that receives a value when the leader or this replica's role changes,
// and a function that ends this.
func (r *Replica) observe(ra *raft.Raft) (<-chan raft.Observation, func()) {
	nudges := make(chan raft.Observation, 16)
	observer := raft.NewObserver(nudges, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	ra.RegisterObserver(observer)
	return nudges, func() { ra.DeregisterObserver(observer) }
}

// LeaderChanged returns a channel that is closed at the next change of the leader or of this
// replica's role. Call it before Status.
func (r *Replica) LeaderChanged() <-chan struct{} { return r.changed.next() }

// watchLeadership reports changes of leadership, and proposes the first entry of each term in which
// this replica leads. It does not rely on the observations, but checks the current state, because
// the leader may have been known before Raft was observed.
func (r *Replica) watchLeadership(ctx context.Context, ra *raft.Raft, nudges <-chan raft.Observation) {
	var told observedLeader
	for {
		told = r.reportLeader(ra, told)
		wait := leaderCheck
		if !told.serves || told.leader == "" {
			wait = r.cfg.Timing.Election
		}
		switch leads := ra.State() == raft.Leader; {
		case !leads:
			r.refusedSince.Store(0)
		case r.machine.views.Load().term != ra.CurrentTerm() || r.refusedSince.Load() != 0:
			// A leader knows its commit index only when an entry of its own term is committed
			// (Ongaro, "Consensus: Bridging Theory and Practice", 6.4). Raft's own no-ops do not
			// reach the state machine. During a transfer the command finds out whether it has
			// ended. If the queue is full, another command does the same.
			r.enqueue(&logpb.Command{Op: logpb.Command_OP_OPEN_TERM})
			wait = r.cfg.Timing.Election
		}
		again := time.NewTimer(wait)
		select {
		case <-nudges:
			r.changed.all()
			if cancel := r.cancelRound.Load(); cancel != nil {
				(*cancel)()
			}
		case <-r.refused:
		case <-again.C:
		case <-ctx.Done():
			again.Stop()
			return
		}
		again.Stop()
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
func (r *Replica) reportLeader(ra *raft.Raft, told observedLeader) observedLeader {
	now := observedLeader{leader: leaderOf(ra), serves: r.caughtUp.happened()}
	if now.leader != "" {
		now.term = ra.CurrentTerm()
	}
	if now != told && r.cfg.Events.Leader != nil {
		r.cfg.Events.Leader(r.cfg.Group, now.leader, ra.CurrentTerm())
	}
	return now
}

// whileLeading calls do each time this replica becomes leader, and cancels its context when the
// replica stops leading. It returns when ctx ends.
func (r *Replica) whileLeading(ctx context.Context, ra *raft.Raft, do func(context.Context, *raft.Raft)) {
	for ctx.Err() == nil {
		r.awaitRole(ctx, ra, true)
		if ctx.Err() != nil {
			return
		}
		leading, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { do(leading, ra) })
		r.awaitRole(ctx, ra, false)
		end()
		running.Wait()
	}
}

// awaitRole waits until this replica leads, or does not, or until ctx ends.
func (r *Replica) awaitRole(ctx context.Context, ra *raft.Raft, leads bool) {
	for {
		changed := r.changed.next()
		if (ra.State() == raft.Leader) == leads {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// leads reports whether this replica leads and has applied an entry of its term.
func (r *Replica) leads(ra *raft.Raft) bool {
	v := r.machine.views.Load()
	return v != nil && ra.State() == raft.Leader && v.term == ra.CurrentTerm()
}

// Transfer transfers leadership to the voter to. If to is "", it chooses the voter with the most
// log entries applied, of those that answer. It returns when this replica sees that voter lead.
// Writes are refused meanwhile, and a refused write has changed nothing.
//
// Transfer returns Invalid if to is no other voter, and NotLeader if this replica does not lead. It
// returns Unavailable if the voter does not answer or has not won the election; leadership may
// still change.
func (r *Replica) Transfer(ctx context.Context, to string) error {
	ra, err := r.awaitRaft(ctx)
	if err != nil {
		return r.opError(err, "transfer")
	}
	if to != "" && leaderOf(ra) == to {
		return nil
	}
	if ra.State() != raft.Leader {
		return r.opError(&store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}, "transfer")
	}
	if err := r.transfer(ctx, ra, to); err != nil {
		return r.opError(err, "transfer")
	}
	return nil
}

// Drain transfers leadership to another voter if this replica leads, so that the group need not
// wait for an election time-out when the node stops. If there is no other voter, it does nothing.
func (r *Replica) Drain(ctx context.Context) error {
	ra, err := r.awaitRaft(ctx)
	if err != nil {
		return r.opError(err, "drain")
	}
	if ra.State() != raft.Leader || len(r.confs.latest().voters()) < 2 {
		return nil
	}
	if err := r.transfer(ctx, ra, ""); err != nil && !errors.Is(err, store.NotLeader) {
		return r.opError(err, "drain")
	}
	return nil
}

// transfer transfers leadership to a voter that answers now. If Raft waits for one that does not
// answer, its transfer flag can remain set forever (hashicorp/raft#696).
func (r *Replica) transfer(ctx context.Context, ra *raft.Raft, to string) error {
	to, err := r.successor(ctx, to)
	if err != nil {
		return err
	}
	defer r.useFastTimers(ra)() // a failed transfer lasts for Raft's election time-out
	done := make(chan error, 1)
	go func() {
		done <- ra.LeadershipTransferToServer(raft.ServerID(to), raft.ServerAddress(to)).Error()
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
	return r.awaitLeader(ctx, ra, to)
}

// successor returns to if it is a voter that answers. If to is "", it returns the voter with the
// most log entries applied, of those that answer. It asks all of them at once and waits for one
// heartbeat time-out.
func (r *Replica) successor(ctx context.Context, to string) (string, error) {
	others := slices.DeleteFunc(r.confs.latest().voters(), func(v string) bool { return v == r.cfg.Node })
	switch {
	case to != "" && !slices.Contains(others, to):
		return "", &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%q is no voter of the group", to), Try: "one of its other voters"}
	case to != "":
		others = []string{to}
	case len(others) == 0:
		return "", &store.Error{Code: store.Invalid, Msg: "the group has no other voter", Try: "let another node join first"}
	}
	ctx, cancel := context.WithTimeout(ctx, r.heartbeatTimeout())
	defer cancel()
	type reply struct {
		voter   string
		applied uint64
		err     error
	}
	replies := make(chan reply, len(others))
	for _, v := range others {
		go func() {
			applied, err := r.askApplied(ctx, v, 0)
			replies <- reply{v, applied, err}
		}()
	}
	var best, got reply
	for range others {
		if got = <-replies; got.err != nil {
			continue
		}
		if best.voter == "" || got.applied > best.applied || got.applied == best.applied && got.voter < best.voter {
			best = got
		}
	}
	if best.voter == "" {
		return "", &store.Error{Code: store.Unavailable, Cause: got.err, Msg: "no voter that could take over answers"}
	}
	return best.voter, nil
}

// awaitLeader waits until this replica sees that to leads.
func (r *Replica) awaitLeader(ctx context.Context, ra *raft.Raft, to string) error {
	look := time.NewTicker(r.electionTimeout())
	defer look.Stop()
	for {
		changed := r.changed.next()
		switch leader := leaderOf(ra); {
		case leader == to:
			return nil
		case ra.State() == raft.Shutdown:
			return r.stopping()
		case leader != "" && leader != r.cfg.Node:
			return &store.Error{Code: store.Unavailable, Msg: leader + " leads instead of " + to}
		case ra.State() == raft.Leader:
			return &store.Error{Code: store.Unavailable, Msg: to + " did not win the election; " + r.cfg.Node + " leads again"}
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
func (r *Replica) handOver(life context.Context, ra *raft.Raft) {
	if ra.State() != raft.Leader || len(r.confs.latest().voters()) < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(life, 2*r.electionTimeout())
	defer cancel()
	_ = r.transfer(ctx, ra, "") // without it the others elect a leader by themselves
}
