package cp

import (
	"errors"
	"fmt"
	"math"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// A request may arrive long after its sender gave it up, because TCP delivers what was written
// before a connection was closed. Raft checks the term of a request, but not whether the follower
// has advanced within that term. The functions in this file add those checks.

// dispatch passes a request of another member to Raft and returns the response. It returns false
// if the replica ends.
func (t transport) dispatch(rpc raft.RPC) (raft.RPCResponse, bool) {
	switch args := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		if !isHeartbeat(args) {
			return t.changeLog(func() (raft.RPCResponse, bool) {
				trimAppend(args, t.r.snaps.Newest())
				return t.deliver(rpc)
			})
		}
	case *raft.InstallSnapshotRequest:
		return t.changeLog(func() (raft.RPCResponse, bool) { return t.receiveSnapshot(rpc, args) })
	case *raft.TimeoutNowRequest:
		// The request has no term. It would make the next leader's follower, or that leader itself,
		// begin an election that ignores the leader.
		if ra := t.r.raft.Load(); ra != nil && leaderOf(ra) != "" && leaderOf(ra) != string(args.ID) {
			return raft.RPCResponse{Response: new(raft.TimeoutNowResponse), Error: raft.ErrNotLeader}, true
		}
	}
	return t.deliver(rpc)
}

// isHeartbeat reports whether an append says nothing about the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// changeLog runs a request that may change the log, after all earlier ones. So the log does not
// change between the checks of a request and its processing by Raft. If process returns false, the
// replica is ending, and no further request is run.
func (t transport) changeLog(process func() (raft.RPCResponse, bool)) (raft.RPCResponse, bool) {
	select {
	case t.changing <- struct{}{}:
		resp, ok := process()
		if ok {
			<-t.changing
		}
		return resp, ok
	case <-t.layer.ctx.Done():
		return raft.RPCResponse{}, false
	}
}

// trimAppend adapts an append to a follower whose newest snapshot ends at the index covered.
//
// It limits the commit index to the entries that the append confirms (Ongaro, figure 3.1). Raft
// would commit up to the end of the follower's log, which may have entries of an earlier term.
//
// It removes the entries that the snapshot contains, and the check of the entry before them. These
// are committed, so they match those of every current leader. Raft would refuse the append if it
// cannot find them in the log, or store them again in front of a gap.
func trimAppend(args *raft.AppendEntriesRequest, covered uint64) {
	count := uint64(len(args.Entries))
	args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry+count)
	if args.PrevLogEntry <= covered && !mutant.InstallLateSnapshot {
		args.Entries = args.Entries[min(covered-args.PrevLogEntry, count):]
		args.PrevLogEntry, args.PrevLogTerm = 0, 0
	}
}

// receiveSnapshot lets Raft install a snapshot, unless the follower has its entries already. Raft
// would then empty the log, with entries after the snapshot that the follower has acknowledged. The
// follower keeps its log instead and reports success (Ongaro, figure 5.3).
func (t transport) receiveSnapshot(rpc raft.RPC, args *raft.InstallSnapshotRequest) (raft.RPCResponse, bool) {
	if mutant.InstallLateSnapshot {
		t.rewind(args, math.MaxUint64, raft.Log{})
		return t.deliver(rpc)
	}
	has, err := t.r.hasEntry(args.LastLogIndex, args.LastLogTerm)
	if err != nil {
		t.r.fail(err)
		return raft.RPCResponse{}, false
	}
	// Raft gets a heartbeat first, and so checks the term and notes the leader. If this replica has
	// led until now, its log stops growing.
	resp, ok := t.appendFrom(args)
	if !has && resp.Success {
		if resp, ok = t.dropTail(args); resp.Success {
			return t.installSnapshot(rpc, args.LastLogIndex)
		}
	}
	return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{RPCHeader: resp.RPCHeader, Term: resp.Term, Success: resp.Success}}, ok
}

// appendFrom passes an append to Raft in the name of a snapshot's sender. It returns false if the
// replica ends.
func (t transport) appendFrom(sender *raft.InstallSnapshotRequest, entries ...*raft.Log) (raft.AppendEntriesResponse, bool) {
	resp, ok := t.deliver(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: sender.RPCHeader, Term: sender.Term, Entries: entries}})
	if !ok || resp.Error != nil {
		return raft.AppendEntriesResponse{}, false
	}
	return *resp.Response.(*raft.AppendEntriesResponse), true
}

// dropTail removes the entries from a snapshot's index on, before the snapshot is installed. The
// first of them differs from a committed entry, so none of them can ever be committed.
//
// Raft empties the log after the installation, but remembers its last entry (hashicorp/raft#697).
// That is harmless only if the entry precedes the snapshot. Otherwise the member refuses the entries
// after the snapshot, is sent one snapshot after the other, and votes by an entry that is gone.
func (t transport) dropTail(args *raft.InstallSnapshotRequest) (raft.AppendEntriesResponse, bool) {
	last, err := t.r.log.LastIndex()
	if err == nil && last < args.LastLogIndex {
		return raft.AppendEntriesResponse{Success: true}, true
	}
	var before raft.Log // stays zero if the log becomes empty, as after a restart
	if err == nil {
		err = t.r.log.Log.GetLog(args.LastLogIndex-1, &before)
	}
	if !errors.Is(err, raft.ErrLogNotFound) && t.r.log.checked(err) != nil {
		return raft.AppendEntriesResponse{}, false
	}
	return t.rewind(args, args.LastLogIndex, before)
}

// rewind makes Raft remove the entries from an index on, and take last as its last entry. Raft
// removes entries only if an append conflicts with them. So it gets an append of two placeholders,
// which the log does not store: the first conflicts with every entry, and the second stands for last.
func (t transport) rewind(sender *raft.InstallSnapshotRequest, from uint64, last raft.Log) (raft.AppendEntriesResponse, bool) {
	conflict := &raft.Log{Index: from, Type: raft.LogNoop} // no entry has term 0
	t.r.placeholder.Store(conflict)
	return t.appendFrom(sender, conflict, &raft.Log{Index: last.Index, Term: last.Term, Type: raft.LogNoop})
}

// installSnapshot passes a snapshot to Raft. If Raft stores it and then fails to restore it, the log and
// the state are behind the newest snapshot. The replica then ends, and restores it at its next start.
func (t transport) installSnapshot(rpc raft.RPC, index uint64) (raft.RPCResponse, bool) {
	resp, ok := t.deliver(rpc)
	if resp.Error != nil && t.r.snaps.Newest() >= index {
		t.r.fail(fmt.Errorf("cp: install the snapshot at entry %d: %w", index, resp.Error))
		return resp, false
	}
	return resp, ok
}

// hasEntry reports whether the log or a snapshot contains the committed entry with that index and
// term. It returns Corrupt if the state has applied another entry at that index.
func (r *Replica) hasEntry(index, term uint64) (bool, error) {
	var entry raft.Log
	err := r.log.Log.GetLog(index, &entry)
	switch {
	case err != nil && !errors.Is(err, raft.ErrLogNotFound):
		return false, fmt.Errorf("cp: raft log: %w", err)
	case err == nil && entry.Term == term:
		return true, nil
	case index <= r.snaps.Newest(): // read after the log, which is cut after a snapshot is complete
		return true, nil
	}
	return false, r.checkRemoval(index, index)
}

// checkRemoval returns Corrupt if the state has applied one of the entries from lo to hi that no
// snapshot contains. Only entries that were never committed may be replaced. If a leader has others,
// a member has lost entries that it had acknowledged, and the replicas differ.
func (r *Replica) checkRemoval(lo, hi uint64) error {
	v := r.machine.views.Load()
	if v == nil || mutant.Name() != "" { // the checkers have to notice planted bugs by themselves
		return nil
	}
	if lo, hi = max(lo, r.snaps.Newest()+1), min(hi, v.index); lo > hi {
		return nil
	}
	return r.corrupt(fmt.Sprintf("the leader replaces the log entries from %d on, and this replica has applied those up to %d: a member has lost acknowledged entries", lo, v.index), nil)
}
