package raftgroup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// Peers carries a call to another replica of the same group. It returns an error
// unless the very node that was asked answered, as a member of the same cluster.
type Peers interface {
	Call(ctx context.Context, to string, payload []byte) ([]byte, error)
}

// caller asks other members the questions that Raft's protocol lacks.
type caller struct {
	peers       Peers
	lineage     raftnet.Lineage
	roundNumber atomic.Uint64 // of the last question for a term, so that an answer is matched to it
}

// call sends a request to another replica of the group, and returns its answer.
func (c *caller) call(ctx context.Context, to string, req *logpb.CPRequest) (*logpb.CPResponse, error) {
	req.Lineage = c.lineage.Own()
	payload, err := proto.Marshal(req)
	if err != nil {
		return nil, err
	}
	if payload, err = c.peers.Call(ctx, to, payload); err != nil {
		return nil, err
	}
	resp := new(logpb.CPResponse)
	if err := proto.Unmarshal(payload, resp); err != nil {
		return nil, fmt.Errorf("cp: response of %s: %w", to, err)
	}
	return resp, nil
}

// askTerm returns the term of another voter. It accepts only the answer to this question: an answer
// to an earlier one proves nothing.
func (c *caller) askTerm(ctx context.Context, voter string, question *logpb.TermRequest) (uint64, error) {
	resp, err := c.call(ctx, voter, &logpb.CPRequest{Kind: &logpb.CPRequest_Term{Term: question}})
	if err != nil {
		return 0, err
	}
	answer := resp.GetTerm()
	if answer == nil || answer.Term == 0 || answer.Round != question.Round {
		return 0, fmt.Errorf("cp: %s sent an unexpected response to a term query", voter)
	}
	return answer.Term, nil
}

// askApplied returns the index of the last log entry that node has applied, once it is at least
// index.
func (c *caller) askApplied(ctx context.Context, node string, index uint64) (uint64, error) {
	resp, err := c.call(ctx, node, &logpb.CPRequest{Kind: &logpb.CPRequest_Applied{Applied: &logpb.AppliedRequest{Index: index}}})
	if err != nil {
		return 0, err
	}
	if resp.GetApplied() == nil {
		return 0, fmt.Errorf("cp: %s sent an unexpected response to a state query", node)
	}
	return resp.GetApplied().Index, nil
}

// hasSynced waits until a member has the log up to an index on disk. It returns nil if the member
// was at no later term then.
func (c *caller) hasSynced(ctx context.Context, node string, index, term uint64) error {
	resp, err := c.call(ctx, node, &logpb.CPRequest{Kind: &logpb.CPRequest_Applied{Applied: &logpb.AppliedRequest{Index: index, Synced: true}}})
	switch a := resp.GetApplied(); {
	case err != nil:
		return err
	case a == nil || a.Index < index || a.Term == 0:
		return fmt.Errorf("cp: %s sent an unexpected response to a query about its disk", node)
	case a.Term > term:
		return &store.Error{Code: store.NotLeader, Msg: fmt.Sprintf("%s is at term %d, this leader at %d", node, a.Term, term)}
	}
	return nil
}

// askAll calls ask for all nodes at once, and returns the errors in the order of the nodes.
func askAll(nodes []string, ask func(i int, node string) error) []error {
	errs := make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() { errs[i] = ask(i, node) })
	}
	calls.Wait()
	return errs
}

// failing calls ask for all nodes at once, and returns those for which it fails.
func failing(nodes []string, ask func(node string) error) (failed []string) {
	for i, err := range askAll(nodes, func(_ int, node string) error { return ask(node) }) {
		if err != nil {
			failed = append(failed, nodes[i])
		}
	}
	return failed
}

// Supersede passes lineages to Service.Superseded at other nodes, whatever lineage those have. It
// returns the nodes that have not confirmed.
func (g *Group) Supersede(ctx context.Context, nodes []string, lineages []uint64) (failed []string) {
	ctx, cancel := context.WithTimeout(ctx, raftnet.RequestTimeout)
	defer cancel()
	return failing(nodes, func(node string) error {
		_, err := g.calls.call(ctx, node, &logpb.CPRequest{Superseded: lineages})
		return err
	})
}

// AwaitSynced waits until every member, with or without a vote, has applied the log up to index and
// has its state on disk. It returns an error unless all of them were at no later term then, and this
// member has led the same members throughout.
func (g *Group) AwaitSynced(ctx context.Context, index uint64) error {
	ra, err := g.inst.leading(ctx)
	if err != nil {
		return err
	}
	term, conf := ra.CurrentTerm(), g.log.confs.latest()
	err = cmp.Or(askAll(conf.names(), func(_ int, node string) error {
		if node == g.cfg.Node {
			return g.cfg.Engine.Sync()
		}
		return g.calls.hasSynced(ctx, node, index, term)
	})...)
	if err == nil && (ra.State() != raft.Leader || ra.CurrentTerm() != term || !slices.Equal(g.log.confs.latest().servers, conf.servers)) {
		return &store.Error{Code: store.Unavailable, Msg: "leadership or membership changed meanwhile"}
	}
	return err
}

// firstTerm is the term that bootstrap writes, before any election. A replica at this term has not
// voted yet, or has lost its disk since, so its answer does not confirm a leader.
const firstTerm = 1

// ServeCall answers another replica of the group. A replica that is not running,
// or is not a voter, answers with an error, never with a term.
func (g *Group) ServeCall(ctx context.Context, from string, payload []byte) ([]byte, error) {
	req := new(logpb.CPRequest)
	if err := proto.Unmarshal(payload, req); err != nil {
		return nil, &store.Error{Code: store.Invalid, Group: g.cfg.Group, Node: g.cfg.Node, Msg: "a peer call from " + from + " cannot be decoded", Cause: err}
	}
	ra, err := g.inst.awaitRaft(ctx)
	if err != nil {
		return nil, err
	}
	if len(req.Superseded) > 0 {
		return nil, g.service.Superseded(req.Superseded)
	}
	if !g.cfg.Lineage.Admits(req.Lineage) {
		return nil, &store.Error{Code: store.Denied, Msg: fmt.Sprintf("%s belongs to lineage %d of the group, but this node to %d", from, req.Lineage, g.cfg.Lineage.Own())}
	}
	resp, err := g.serve(ctx, ra, from, req)
	if err != nil {
		return nil, err
	}
	return proto.Marshal(resp)
}

// ServeAtOnce answers a request for the term of a running replica. It returns false for all other
// requests. These may have to wait, or are errors, and ServeCall answers them.
func (g *Group) ServeAtOnce(payload []byte) (answer []byte, ok bool) {
	ra, req := g.inst.raft.Load(), new(logpb.CPRequest)
	if ra == nil || proto.Unmarshal(payload, req) != nil || req.GetTerm() == nil || !g.cfg.Lineage.Admits(req.Lineage) {
		return nil, false
	}
	resp, err := g.ownTerm(ra, req.GetTerm())
	if err != nil {
		return nil, false
	}
	answer, err = proto.Marshal(resp)
	return answer, err == nil
}

// ownTerm returns the term of this replica, or an error if it has no vote.
func (g *Group) ownTerm(ra *raft.Raft, asked *logpb.TermRequest) (*logpb.CPResponse, error) {
	term := voterTerm(ra, g.cfg.Node)
	if term == 0 {
		return nil, &store.Error{Code: store.Unavailable, Msg: "this replica is not a running voter"}
	}
	return &logpb.CPResponse{Kind: &logpb.CPResponse_Term{Term: &logpb.TermResponse{Round: asked.Round, Term: term}}}, nil
}

// voterTerm returns the term of a replica, or 0 if it is not a running voter.
func voterTerm(ra *raft.Raft, node string) uint64 {
	term := ra.CurrentTerm()
	self, known := configuration{servers: ra.GetConfiguration().Configuration().Servers}.member(raft.ServerID(node))
	votes := known && self.Suffrage == raft.Voter
	if term <= firstTerm || ra.State() == raft.Shutdown || !votes && !mutant.M23 {
		return 0
	}
	return term
}

func (g *Group) serve(ctx context.Context, ra *raft.Raft, from string, req *logpb.CPRequest) (*logpb.CPResponse, error) {
	switch kind := req.Kind.(type) {
	case *logpb.CPRequest_Term:
		return g.ownTerm(ra, kind.Term)
	case *logpb.CPRequest_ReadIndex:
		if ra.State() != raft.Leader {
			return nil, &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
		}
		out, err := g.ReadIndex(ctx, false)
		if err != nil {
			return nil, err
		}
		return &logpb.CPResponse{Kind: &logpb.CPResponse_ReadIndex{ReadIndex: &logpb.ReadIndexResponse{Index: out.Index, Term: ra.CurrentTerm()}}}, nil
	case *logpb.CPRequest_Applied:
		switch {
		case kind.Applied.Leaving:
			return g.prepareTakeover(ctx, ra, from)
		case kind.Applied.TakeOver:
			return g.prepareTakeover(ctx, ra, "")
		}
		applied, err := g.cfg.Machine.AwaitApplied(ctx, func(index, _ uint64) bool { return index >= kind.Applied.Index })
		if err != nil {
			return nil, err
		}
		if kind.Applied.Synced {
			if err := g.cfg.Engine.Sync(); err != nil {
				return nil, err
			}
		}
		return &logpb.CPResponse{Kind: &logpb.CPResponse_Applied{Applied: &logpb.AppliedResponse{Index: applied, Term: ra.CurrentTerm()}}}, nil
	}
	return nil, &store.Error{Code: store.Invalid, Msg: "the peer call asks nothing this release knows"}
}
