package raftnet

import (
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// sizeOf returns about how many bytes the entries of an append take.
func sizeOf(args *raft.AppendEntriesRequest) (size int) {
	const overhead = 40 // of an entry
	for _, e := range args.Entries {
		size += len(e.Data) + len(e.Extensions) + overhead
	}
	return size
}

func toHeader(h raft.RPCHeader) *logpb.AppendHeader {
	return &logpb.AppendHeader{Protocol: int64(h.ProtocolVersion), Id: h.ID, Address: h.Addr}
}

func fromHeader(h *logpb.AppendHeader) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(h.GetProtocol()), ID: h.GetId(), Addr: h.GetAddress()}
}

// toAppend leaves out the deprecated field Leader. Raft reads it only if the header has no address.
func toAppend(group store.GroupID, lineage uint64, args *raft.AppendEntriesRequest) *logpb.Append {
	a := &logpb.Append{
		Keyspace: group.Keyspace, Shard: group.Shard, Lineage: lineage, Header: toHeader(args.RPCHeader),
		Term: args.Term, PrevIndex: args.PrevLogEntry, PrevTerm: args.PrevLogTerm, Commit: args.LeaderCommitIndex,
	}
	for _, e := range args.Entries {
		a.Entries = append(a.Entries, &logpb.AppendEntry{
			Index: e.Index, Term: e.Term, Type: uint32(e.Type), Data: e.Data, Extensions: e.Extensions, AppendedNs: e.AppendedAt.UnixNano(),
		})
	}
	return a
}

func fromAppend(a *logpb.Append) *raft.AppendEntriesRequest {
	args := &raft.AppendEntriesRequest{
		RPCHeader: fromHeader(a.Header), Term: a.Term, PrevLogEntry: a.PrevIndex, PrevLogTerm: a.PrevTerm, LeaderCommitIndex: a.Commit,
	}
	for _, e := range a.Entries {
		args.Entries = append(args.Entries, &raft.Log{
			Index: e.Index, Term: e.Term, Type: raft.LogType(e.Type), Data: e.Data, Extensions: e.Extensions, AppendedAt: time.Unix(0, e.AppendedNs),
		})
	}
	return args
}

func toAnswer(number uint64, rpc raft.RPCResponse, processed bool) *logpb.AppendAnswer {
	if !processed {
		return &logpb.AppendAnswer{Number: number, Refused: true}
	}
	if rpc.Error != nil {
		return &logpb.AppendAnswer{Number: number, Error: strings.ToValidUTF8(rpc.Error.Error(), "?")}
	}
	a := &logpb.AppendAnswer{Number: number, Header: toHeader(rpc.Response.(raft.WithRPCHeader).GetRPCHeader())}
	switch resp := rpc.Response.(type) {
	case *raft.AppendEntriesResponse:
		a.Term, a.LastIndex, a.Success, a.NoRetryBackoff = resp.Term, resp.LastLog, resp.Success, resp.NoRetryBackoff
	case *raft.RequestPreVoteResponse:
		a.Term, a.Success = resp.Term, resp.Granted
	case *raft.RequestVoteResponse:
		a.Term, a.Success = resp.Term, resp.Granted
	}
	return a
}

// fromAnswer fills in resp, which points to one of Raft's responses, or returns the error that the answer names.
func fromAnswer(a *logpb.AppendAnswer, resp any) error {
	switch {
	case a.Refused:
		return errNoMember
	case a.Error != "":
		return remoteError(a.Error)
	}
	header := fromHeader(a.Header)
	switch resp := resp.(type) {
	case *raft.AppendEntriesResponse:
		*resp = raft.AppendEntriesResponse{RPCHeader: header, Term: a.Term, LastLog: a.LastIndex, Success: a.Success, NoRetryBackoff: a.NoRetryBackoff}
	case *raft.RequestPreVoteResponse:
		*resp = raft.RequestPreVoteResponse{RPCHeader: header, Term: a.Term, Granted: a.Success}
	case *raft.RequestVoteResponse:
		*resp = raft.RequestVoteResponse{RPCHeader: header, Term: a.Term, Granted: a.Success}
	case *raft.TimeoutNowResponse:
		resp.RPCHeader = header
	}
	return nil
}
