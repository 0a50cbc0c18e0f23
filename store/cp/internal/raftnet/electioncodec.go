package raftnet

import (
	"errors"
	"math"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// noShard is the shard in a message that carries a request of an election. Nodes of 0.9.0 need the real one in
// logpb.Election.
const noShard = math.MaxUint32

var errUnknownElection = errors.New("cp: a request of an unknown kind")

// toElection converts a request for a pre-vote, a request for a vote, or TimeoutNow. It leaves out the deprecated
// field Candidate. Raft reads it only if the header has no address.
func toElection(group store.GroupID, lineage uint64, args raft.WithRPCHeader) *logpb.Append {
	a := &logpb.Append{
		Keyspace: group.Keyspace, Shard: noShard, Lineage: lineage, Header: toHeader(args.GetRPCHeader()),
		Election: &logpb.Election{Shard: group.Shard},
	}
	switch args := args.(type) {
	case *raft.RequestPreVoteRequest:
		a.Election.Kind = logpb.Election_KIND_PRE_VOTE
		a.Term, a.PrevIndex, a.PrevTerm = args.Term, args.LastLogIndex, args.LastLogTerm
	case *raft.RequestVoteRequest:
		a.Election.Kind = logpb.Election_KIND_VOTE
		if args.LeadershipTransfer {
			a.Election.Kind = logpb.Election_KIND_TRANSFER_VOTE
		}
		a.Term, a.PrevIndex, a.PrevTerm = args.Term, args.LastLogIndex, args.LastLogTerm
	case *raft.TimeoutNowRequest:
		a.Election.Kind = logpb.Election_KIND_TIMEOUT_NOW
	}
	return a
}

// fromElection is the inverse of toElection. It returns nil for a kind that this release does not know.
func fromElection(a *logpb.Append) any {
	header := fromHeader(a.Header)
	switch kind := a.Election.Kind; kind {
	case logpb.Election_KIND_PRE_VOTE:
		return &raft.RequestPreVoteRequest{RPCHeader: header, Term: a.Term, LastLogIndex: a.PrevIndex, LastLogTerm: a.PrevTerm}
	case logpb.Election_KIND_VOTE, logpb.Election_KIND_TRANSFER_VOTE:
		return &raft.RequestVoteRequest{
			RPCHeader: header, Term: a.Term, LastLogIndex: a.PrevIndex, LastLogTerm: a.PrevTerm,
			LeadershipTransfer: kind == logpb.Election_KIND_TRANSFER_VOTE,
		}
	case logpb.Election_KIND_TIMEOUT_NOW:
		return &raft.TimeoutNowRequest{RPCHeader: header}
	}
	return nil
}
