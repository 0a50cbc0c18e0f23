package raftgroup

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// A leader announces a transfer to its successor while it still accepts writes. Both open the connections for the
// election. During the transfer the leader redirects writes at once, and the successor holds them until it leads.
// So neither connecting nor redirecting adds to the pause in writes.

// takeover is a transfer that was announced to this member.
type takeover struct {
	term  uint64    // of the leader that has announced it
	until time.Time // it has failed by then
}

// announceTransfer prepares a transfer to a voter.
func (g *Group) announceTransfer(ctx context.Context, to string, leaving bool) error {
	ctx, cancel := context.WithTimeout(ctx, raftnet.RequestTimeout+g.timers.heartbeatTimeout())
	defer cancel()
	g.timers.net.Reach(ctx, []string{to}, 0, false)
	_, err := g.calls.call(ctx, to, &logpb.CPRequest{Kind: &logpb.CPRequest_Applied{Applied: &logpb.AppliedRequest{TakeOver: true, Leaving: leaving}}})
	if err != nil {
		return &store.Error{Code: store.Unavailable, Msg: to + " cannot take over", Cause: err}
	}
	return nil
}

// prepareTakeover responds to announceTransfer. It returns Unavailable if this member reaches no majority, because
// its campaign would only depose the leader. The voter named leaving does not count.
func (g *Group) prepareTakeover(ctx context.Context, ra *raft.Raft, leaving string) (*logpb.CPResponse, error) {
	others := g.otherVoters()
	needed := (len(others) + 1) / 2
	if i := slices.Index(others, leaving); i >= 0 {
		g.timers.net.Reach(ctx, []string{leaving}, 0, false) // it still votes
		others = slices.Delete(others, i, i+1)
	}
	if !g.timers.net.Reach(ctx, others, needed, g.cfg.Mux.stalled.Load()) {
		return nil, &store.Error{Code: store.Unavailable, Msg: "it reaches no majority of the voters"}
	}
	g.cfg.Mux.stalled.Store(false)
	g.takeover.Store(&takeover{term: ra.CurrentTerm(), until: time.Now().Add(g.timers.electionTimeout())})
	// Nodes of 0.9.0 need TakesOver.
	return &logpb.CPResponse{Kind: &logpb.CPResponse_Applied{Applied: &logpb.AppliedResponse{TakesOver: true}}}, nil
}

// awaitTakeover waits while a transfer to this member is in progress.
func (g *Group) awaitTakeover(ctx context.Context) {
	t := g.takeover.Load()
	if t == nil {
		return
	}
	ra := g.inst.raft.Load()
	g.inst.awaitChange(ctx, time.Until(t.until), func() bool { return ra.CurrentTerm() > t.term && leaderOf(ra) != "" })
	if ctx.Err() == nil {
		g.takeover.CompareAndSwap(t, nil)
	}
}

func (g *Group) otherVoters() []string {
	return slices.DeleteFunc(g.log.confs.latest().voters(), func(v string) bool { return v == g.cfg.Node })
}
