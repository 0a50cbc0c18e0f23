package raftnet

import (
	"hash/fnv"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/observe/tap"
)

// EntryID identifies an entry by its data, because its index is not known when it is proposed.
func EntryID(data []byte) tap.WriteID {
	h := fnv.New64a()
	_, _ = h.Write(data) // never fails
	return tap.WriteID{Number: h.Sum64()}
}

// tappedEntries are the entries of an append. They are nil if nobody observes the replica.
type tappedEntries []tap.WriteID

func (t *Transport) tapped(args *raft.AppendEntriesRequest) (ids tappedEntries) {
	if t.cfg.Tap.Active() {
		for _, e := range args.Entries {
			ids = append(ids, EntryID(e.Data))
		}
	}
	return ids
}

func (ids tappedEntries) contain(id tap.WriteID) bool { return slices.Contains(ids, id) }

// sendAppend makes one attempt to send an append, and reports it and its acknowledgement.
func (t *Transport) sendAppend(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	entries := t.tapped(args)
	t.cfg.Tap.SendEntries(string(id), entries)
	err := t.network.AppendEntries(id, target, args, resp)
	if entries != nil && err == nil && resp.Success {
		t.cfg.Tap.ReceiveAck(string(id), entries.contain)
	}
	return err
}

// receive processes a request of another member. It reports an append and its acknowledgement.
func (t *Transport) receive(rpc raft.RPC) (raft.RPCResponse, bool) {
	args, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	if !isAppend || !t.cfg.Tap.Active() {
		return t.cfg.Process(rpc)
	}
	leader, entries := string(args.ID), t.tapped(args)
	t.cfg.Tap.ReceiveEntries(leader, entries)
	resp, ok := t.cfg.Process(rpc)
	if answer, _ := resp.Response.(*raft.AppendEntriesResponse); answer != nil && answer.Success {
		t.cfg.Tap.SendAck(leader, entries.contain)
	}
	return resp, ok
}
