package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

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
	var successors []string
	if to != "" {
		successors = []string{to}
	}
	return g.transfer(ctx, ra, successors, false)
}

// Drain transfers leadership to another voter if this replica leads, so that the group need not
// wait for an election time-out when the node stops. If there is no other voter, it does nothing.
// It tries the successors in order, or all voters if there are none.
func (g *Group) Drain(ctx context.Context, successors []string) error {
	ra, err := g.inst.awaitRaft(ctx)
	if err != nil {
		return err
	}
	return g.drain(ctx, ra, successors)
}

func (g *Group) drain(ctx context.Context, ra *raft.Raft, successors []string) error {
	if ra.State() != raft.Leader || len(g.log.confs.latest().voters()) < 2 {
		return nil
	}
	if err := g.transfer(ctx, ra, successors, true); err != nil && !errors.Is(err, store.NotLeader) {
		return err
	}
	return nil
}

// transfer transfers leadership to the first of the successors that can take over. Without successors it ranks
// all voters. If this member is leaving, a successor must not need it for a majority, unless every leader would.
func (g *Group) transfer(ctx context.Context, ra *raft.Raft, successors []string, leaving bool) error {
	successors, err := g.candidates(ctx, successors)
	for _, to := range successors {
		var next successor
		if next, err = g.prepareTransfer(ctx, ra, to, leaving && g.timers.followers().dispensable); err == nil {
			return g.completeTransfer(ctx, ra, next)
		}
	}
	return err
}

// successor is a voter that is ready to take over.
type successor struct {
	name string
	// behind is how long it took to get the entries that were in the log.
	behind time.Duration
}

// prepareTransfer checks that a voter keeps up with the log and reaches a majority. Writes continue meanwhile.
func (g *Group) prepareTransfer(ctx context.Context, ra *raft.Raft, to string, leaving bool) (next successor, err error) {
	began := time.Now()
	if err := g.awaitLogAt(ctx, ra, to, raftnet.RequestTimeout); err != nil {
		return next, err
	}
	next = successor{name: to, behind: time.Since(began)}
	return next, g.announceTransfer(ctx, to, leaving)
}

// awaitLogAt waits until a member has the entries that are in the log now. It returns Unavailable after limit.
func (g *Group) awaitLogAt(ctx context.Context, ra *raft.Raft, member string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	switch {
	case ra.State() == raft.Leader && g.timers.net.AwaitMatch(ctx, member, ra.CurrentTerm(), ra.LastIndex()):
		return nil
	case ra.State() != raft.Leader:
		return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	}
	return &store.Error{
		Code: store.Unavailable, Try: "the same again when it has caught up",
		Msg: fmt.Sprintf("%s cannot take over yet: it lacks up to %d bytes of the log, and %s still leads", member, g.missing(member, ra.LastIndex()), g.cfg.Node),
	}
}

// missing returns the size of the entries up to an index that a member has not acknowledged to this leader.
func (g *Group) missing(member string, index uint64) uint64 {
	return g.log.retention.sizes.between(g.timers.net.Match(member, g.Term()), index)
}

// Lags reports whether this member leads, and another lacks more committed bytes than it can quickly receive.
func (g *Group) Lags(member string) bool {
	return g.Leads() && member != g.cfg.Node && g.missing(member, g.timers.Committed()) > g.timers.net.MaxLag(member)
}

// completeTransfer pauses writes, and lets the successor campaign once it has the whole log. Raft would wait for
// that itself, but cannot give up: while the follower's replication is busy, a second transfer blocks, and the
// leader rejects all entries (hashicorp/raft#696).
func (g *Group) completeTransfer(ctx context.Context, ra *raft.Raft, next successor) error {
	to := next.name
	if g.redirectTo.CompareAndSwap(nil, &to) {
		defer g.redirectTo.Store(nil)
	}
	defer g.timers.useFastTimers(ra)() // a failed transfer lasts for Raft's election time-out
	g.log.transfers.Add(1)             // Propose now rejects entries
	g.log.grown.All()
	defer g.log.transfers.Add(-1)
	if err := g.awaitLogAt(ctx, ra, to, g.timers.heartbeatTimeout()+next.behind); err != nil {
		return err
	}
	g.awaitCommit(ctx, ra)
	g.inst.reportTransfer()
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
		case err != nil && !g.awaitDeposed(ctx, ra, err):
			return &store.Error{Code: store.Unavailable, Msg: "leadership did not go to " + to, Cause: err}
		}
	case <-ctx.Done():
		return contract.Expired(ctx, "leadership to go to "+to)
	}
	return g.awaitLeader(ctx, ra, to)
}

// awaitCommit waits briefly until the log is committed, because a leader that steps down reports the outcome of other
// entries as unknown.
func (g *Group) awaitCommit(ctx context.Context, ra *raft.Raft) {
	ctx, cancel := context.WithTimeout(ctx, g.timers.heartbeatTimeout())
	defer cancel()
	for range sleep.Ticks(ctx, time.Millisecond) { // Raft has no event for a commit
		if g.timers.Committed() >= ra.LastIndex() {
			return
		}
	}
}

// awaitDeposed reports whether a transfer that Raft has given up with err ends this leadership after all. A
// successor with a slow disk needs three syncs to ask for votes, and would lose if this log grew meanwhile.
func (g *Group) awaitDeposed(ctx context.Context, ra *raft.Raft, err error) bool {
	deposed := func() bool { return ra.State() != raft.Leader }
	if err.Error() == "leadership transfer timeout" { // Raft has no error value for it
		g.inst.awaitChange(ctx, maxExtension/2, deposed)
	}
	return deposed()
}

// Redirect adds the next leader to a NotLeader error that names none, so that the caller need not search for it.
// Other errors are returned unchanged.
func (g *Group) Redirect(err error) error {
	if refused := store.AsError(err); refused.Code != store.NotLeader || refused.Leader != "" {
		return err
	}
	if to := g.redirectTo.Load(); to != nil {
		return &store.Error{Code: store.NotLeader, Leader: *to}
	}
	if leader := leaderOf(g.inst.raft.Load()); leader != "" && leader != g.cfg.Node {
		return &store.Error{Code: store.NotLeader, Leader: leader}
	}
	return err
}

// candidates returns the voters to try, best first: the given ones, or else all others that respond within a
// heartbeat time-out. It returns an error instead of an empty list.
func (g *Group) candidates(ctx context.Context, given []string) ([]string, error) {
	others := g.otherVoters()
	switch i := slices.IndexFunc(given, func(name string) bool { return !slices.Contains(others, name) }); {
	case i >= 0:
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%q is not a voter of the group", given[i]), Try: "one of its other voters"}
	case len(given) > 1: // the caller has just ranked them, and a distant one must not delay the first
		return given, nil
	case len(given) == 1:
		others = given
	case len(others) == 0:
		return nil, &store.Error{Code: store.Invalid, Msg: "the group has no other voter", Try: "let another node join first"}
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
				Name: name, Applied: applied[i], LastResort: applied[i]+shard.MaxLag < own || g.Lags(name), RoundTrip: g.cfg.Mux.RoundTrip(name),
			})
		}
	}
	if len(voters) == 0 {
		return nil, &store.Error{Code: store.Unavailable, Cause: errs[0], Msg: "no voter that could take over is reachable"}
	}
	return shard.Successors(voters), nil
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
			return contract.Expired(ctx, to+" to lead")
		}
	}
}

// handOver transfers leadership before the replica stops. Clients then wait only for one election,
// and not also for the followers to notice that there is no leader.
func (g *Group) handOver(life context.Context, ra *raft.Raft) {
	ctx, cancel := context.WithTimeout(life, 3*g.timers.electionTimeout())
	defer cancel()
	_ = g.drain(ctx, ra, nil) // without it the others elect a leader by themselves
}
