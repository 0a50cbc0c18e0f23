package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// Members returns the members as the log names them, committed or not, and the voters among them. It
// also works for a member that is not run.
func (g *Group) Members() (all, voters []string) {
	conf := g.log.confs.latest()
	return conf.names(), conf.voters()
}

// Join makes node a voter of the group. This replica must be the leader. The node first catches up
// without a vote, because a voter that lacks the log could cost the group its majority. If node is
// a voter already, nothing changes. After an interrupted call, another one continues where it
// ended.
//
// See cp.Replica.Join for the errors.
func (g *Group) Join(ctx context.Context, node string) error {
	ra, err := g.inst.leading(ctx)
	if err != nil {
		return err
	}
	id, addr := raft.ServerID(node), raft.ServerAddress(node)
	conf := g.log.confs.latest()
	switch member, known := conf.member(id); {
	case known && member.Suffrage == raft.Voter:
		return nil
	case !known:
		if err := g.change(ctx, ra, ra.AddNonvoter(id, addr, conf.index, EnqueueTimeout)); err != nil {
			return err
		}
	}
	if err := g.awaitCaughtUp(ctx, ra, node); err != nil {
		return err
	}
	// The members may have changed meanwhile, and node may have been removed.
	conf = g.log.confs.latest()
	if _, known := conf.member(id); !known {
		return interrupted(nil)
	}
	return g.change(ctx, ra, ra.AddVoter(id, addr, conf.index, EnqueueTimeout))
}

// awaitCaughtUp waits until node has applied everything that is committed now. If node does not
// answer, it may be about to open the group, so it is asked again.
func (g *Group) awaitCaughtUp(ctx context.Context, ra *raft.Raft, node string) error {
	target := ra.CommitIndex()
	for {
		applied, err := g.calls.askApplied(ctx, node, target)
		if err == nil && applied >= target {
			return nil
		}
		behind := &store.Error{Code: store.Unavailable, Cause: err, Msg: fmt.Sprintf("%s did not catch up with log entry %d", node, target)}
		// A node of another lineage will always refuse to answer.
		if ra.State() != raft.Leader || errors.Is(err, store.Denied) {
			return behind
		}
		select {
		case <-time.After(g.timers.heartbeatTimeout()):
		case <-g.inst.down:
			return g.inst.stopping()
		case <-ctx.Done():
			return behind
		}
	}
}

// Remove removes node from the group. This replica must be the leader. If node is no member,
// nothing changes.
//
// See cp.Replica.Remove for the errors.
func (g *Group) Remove(ctx context.Context, node string) error {
	return g.retire(ctx, node, func(ra *raft.Raft, conf configuration, member raft.Server) raft.IndexFuture {
		return ra.RemoveServer(member.ID, conf.index, EnqueueTimeout)
	})
}

// Demote takes node's vote away. Node remains a member and still receives the log. If node has no
// vote or is no member, nothing changes. The errors are those of Remove.
func (g *Group) Demote(ctx context.Context, node string) error {
	return g.retire(ctx, node, func(ra *raft.Raft, conf configuration, member raft.Server) raft.IndexFuture {
		if member.Suffrage != raft.Voter {
			return nil
		}
		return ra.DemoteVoter(member.ID, conf.index, EnqueueTimeout)
	})
}

// retire removes or demotes a member with change, which returns nil if there is nothing to change.
func (g *Group) retire(ctx context.Context, node string, change func(*raft.Raft, configuration, raft.Server) raft.IndexFuture) error {
	ra, err := g.inst.leading(ctx)
	if err != nil {
		return err
	}
	conf := g.log.confs.latest()
	member, known := conf.member(raft.ServerID(node))
	if !known {
		return nil
	}
	if err := g.checkQuorumWithout(ctx, conf, node); err != nil {
		return err
	}
	if node == g.cfg.Node {
		if err := g.transfer(ctx, ra, nil, true); err != nil {
			return err
		}
		return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	}
	if f := change(ra, conf, member); f != nil {
		return g.change(ctx, ra, f)
	}
	return nil
}

// checkQuorumWithout returns an error if the group could not commit anything without node. It asks
// the other voters now.
func (g *Group) checkQuorumWithout(ctx context.Context, conf configuration, node string) error {
	if len(conf.servers) == 1 {
		return &store.Error{
			Code: store.Invalid, Msg: node + " is the last member of the group",
			Try: "delete the keyspace, or let another node join first",
		}
	}
	member, _ := conf.member(raft.ServerID(node))
	if member.Suffrage != raft.Voter {
		return nil
	}
	stay := slices.DeleteFunc(conf.voters(), func(v string) bool { return v == node })
	silent := g.silentVoters(ctx, stay)
	if healthy := len(stay) - len(silent); healthy <= len(stay)/2 {
		return advice.Format("%v, or remove %s first", advice.BringBack(silent...), strings.Join(silent, ", ")).On(&store.Error{
			Code: store.Invalid,
			Msg:  fmt.Sprintf("without %s, %d of %d voters would be reachable, which is not a majority", node, healthy, len(stay)),
		})
	}
	return nil
}

// silentVoters asks all voters for their term at once. It returns those that have not answered as
// running voters within two heartbeat time-outs, in order. This replica counts as answering.
func (g *Group) silentVoters(ctx context.Context, voters []string) []string {
	ctx, cancel := context.WithTimeout(ctx, 2*g.timers.heartbeatTimeout())
	defer cancel()
	return failing(slices.Sorted(slices.Values(voters)), func(voter string) (err error) {
		if voter != g.cfg.Node {
			_, err = g.calls.askTerm(ctx, voter, &logpb.TermRequest{Round: g.calls.roundNumber.Add(1)})
		}
		return err
	})
}

// change waits for a change of membership. Raft's futures take no context, so if one is never
// answered, a goroutine waits for it until Raft stops.
func (g *Group) change(ctx context.Context, ra *raft.Raft, f raft.IndexFuture) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		switch {
		case err == nil:
			return nil
		case strings.HasPrefix(err.Error(), "configuration changed since"):
			return interrupted(err) // raft has no error value for it
		}
		return raftError(ra, err)
	case <-ctx.Done():
		return &store.Error{Code: store.Unknown, Msg: "timed out before the membership change was known to be committed", Cause: context.Cause(ctx)}
	}
}

func interrupted(cause error) error {
	return &store.Error{Code: store.Unavailable, Cause: cause, Msg: "another change of members came first; nothing was changed", Try: "the same again"}
}
