package cp

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Peers carries a call to another replica of the same group. It returns an error
// unless the very node that was asked answered, as a member of the same cluster.
type Peers interface {
	Call(ctx context.Context, to string, payload []byte) ([]byte, error)
}

// call sends a request to another replica of the group, and returns its answer.
func (r *Replica) call(ctx context.Context, to string, req *logpb.CPRequest) (*logpb.CPResponse, error) {
	req.Lineage = lineage{r.machine}.own()
	payload, err := proto.Marshal(req)
	if err != nil {
		return nil, err
	}
	if payload, err = r.cfg.Peers.Call(ctx, to, payload); err != nil {
		return nil, err
	}
	resp := new(logpb.CPResponse)
	if err := proto.Unmarshal(payload, resp); err != nil {
		return nil, fmt.Errorf("cp: answer of %s: %w", to, err)
	}
	return resp, nil
}

// askTerm returns the term of another voter. It accepts only the answer to this question: an answer
// to an earlier one proves nothing.
func (r *Replica) askTerm(ctx context.Context, voter string, question *logpb.TermRequest) (uint64, error) {
	resp, err := r.call(ctx, voter, &logpb.CPRequest{Kind: &logpb.CPRequest_Term{Term: question}})
	if err != nil {
		return 0, err
	}
	answer := resp.GetTerm()
	if answer == nil || answer.Term == 0 || answer.Round != question.Round {
		return 0, fmt.Errorf("cp: %s answered a question for its term with something else", voter)
	}
	return answer.Term, nil
}

// askApplied returns the index of the last log entry that node has applied, once it is at least
// index.
func (r *Replica) askApplied(ctx context.Context, node string, index uint64) (uint64, error) {
	resp, err := r.call(ctx, node, &logpb.CPRequest{Kind: &logpb.CPRequest_Applied{Applied: &logpb.AppliedRequest{Index: index}}})
	if err != nil {
		return 0, err
	}
	if resp.GetApplied() == nil {
		return 0, fmt.Errorf("cp: %s answered a question for its state with something else", node)
	}
	return resp.GetApplied().Index, nil
}

// firstTerm is the term that bootstrap writes, before any election. A replica at this term has not
// voted yet, or has lost its disk since, so its answer does not confirm a leader.
const firstTerm = 1

// ServeCall answers another replica of the group. A replica that is not running,
// or is not a voter, answers with an error, never with a term.
func (r *Replica) ServeCall(ctx context.Context, from string, payload []byte) ([]byte, error) {
	req := new(logpb.CPRequest)
	if err := proto.Unmarshal(payload, req); err != nil {
		return nil, &store.Error{Code: store.Invalid, Group: r.cfg.Group, Node: r.cfg.Node, Msg: "a peer call from " + from + " cannot be decoded", Cause: err}
	}
	ra, err := r.awaitRaft(ctx)
	if err != nil {
		return nil, r.opError(err, "peer")
	}
	if !r.readers.enter() {
		return nil, r.opError(r.stopping(), "peer")
	}
	defer r.readers.leave()
	if len(req.Superseded) > 0 {
		return nil, r.supersede(req.Superseded)
	}
	if own := (lineage{r.machine}); !own.admits(req.Lineage) {
		return nil, r.opError(&store.Error{Code: store.Denied, Msg: fmt.Sprintf("%s is of lineage %d of the group, this node of %d", from, req.Lineage, own.own())}, "peer")
	}
	resp, err := r.serve(ctx, ra, req)
	if err != nil {
		return nil, r.opError(err, "peer")
	}
	return encode(resp), nil
}

// ServeAtOnce answers a request for the term of a running replica. It returns false for all other
// requests. These may have to wait, or are errors, and ServeCall answers them.
func (r *Replica) ServeAtOnce(_ string, payload []byte) (answer []byte, ok bool) {
	select {
	case <-r.running:
	default:
		return nil, false
	}
	req := new(logpb.CPRequest)
	if err := proto.Unmarshal(payload, req); err != nil || req.GetTerm() == nil || !r.readers.enter() {
		return nil, false
	}
	defer r.readers.leave()
	if !(lineage{r.machine}).admits(req.Lineage) {
		return nil, false
	}
	resp, err := r.ownTerm(r.raft.Load(), req.GetTerm())
	if err != nil {
		return nil, false
	}
	return encode(resp), true
}

// ownTerm returns the term of this replica, or an error if it has no vote.
func (r *Replica) ownTerm(ra *raft.Raft, asked *logpb.TermRequest) (*logpb.CPResponse, error) {
	term := ra.CurrentTerm()
	votes := slices.ContainsFunc(ra.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return string(s.ID) == r.cfg.Node && s.Suffrage == raft.Voter
	})
	if term <= firstTerm || ra.State() == raft.Shutdown || !votes && !mutant.M23 {
		return nil, &store.Error{Code: store.Unavailable, Msg: "this replica is not a running voter"}
	}
	return &logpb.CPResponse{Kind: &logpb.CPResponse_Term{Term: &logpb.TermResponse{Round: asked.Round, Term: term}}}, nil
}

func (r *Replica) serve(ctx context.Context, ra *raft.Raft, req *logpb.CPRequest) (*logpb.CPResponse, error) {
	switch kind := req.Kind.(type) {
	case *logpb.CPRequest_Term:
		return r.ownTerm(ra, kind.Term)
	case *logpb.CPRequest_ReadIndex:
		if ra.State() != raft.Leader {
			return nil, &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
		}
		out, err := r.readIndex(ctx, false)
		if err != nil {
			return nil, err
		}
		return &logpb.CPResponse{Kind: &logpb.CPResponse_ReadIndex{ReadIndex: &logpb.ReadIndexResponse{Index: out.Index, Term: ra.CurrentTerm()}}}, nil
	case *logpb.CPRequest_Applied:
		v, err := r.wait(ctx, func(v *view) bool { return v.index >= kind.Applied.Index })
		if err != nil {
			return nil, err
		}
		defer v.Close()
		if kind.Applied.Synced {
			if err := r.cfg.Engine.Sync(); err != nil {
				return nil, err
			}
		}
		return &logpb.CPResponse{Kind: &logpb.CPResponse_Applied{Applied: &logpb.AppliedResponse{Index: v.index, Term: ra.CurrentTerm()}}}, nil
	}
	return nil, &store.Error{Code: store.Invalid, Msg: "the peer call asks nothing this release knows"}
}
