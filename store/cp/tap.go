package cp

import (
	"context"
	"hash/fnv"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store"
)

// Peek returns the item of a key in the latest state, or none. Unlike an eventual read it does not wait,
// and does not make the replica renew its proof of freshness.
func (r *Replica) Peek(key string) ([]store.Item, error) {
	if !r.readers.enter() {
		return nil, r.stopping()
	}
	defer r.readers.leave()
	for {
		v := r.machine.views.Load()
		if v == nil {
			return nil, r.stopping()
		}
		if v.Retain() {
			items, err := v.get(store.Query{Key: key})
			v.Close()
			return items, err
		}
	}
}

// entryID identifies an entry by its data, because its index is not known when it is proposed.
func entryID(data []byte) tap.WriteID {
	h := fnv.New64a()
	_, _ = h.Write(data) // never fails
	return tap.WriteID{Number: h.Sum64()}
}

// tapProposal reports the entry that is proposed for a batch.
func (r *Replica) tapProposal(batch []*pending, data []byte) {
	if !r.cfg.Tap.Active() {
		return
	}
	e := tap.Entry{ID: entryID(data), Acked: true}
	var origins []*tracing.Origin
	for _, p := range batch {
		origins = append(origins, p.origin)
		e.Write = e.Write || p.command.Key != "" || p.command.Txn != nil
	}
	r.cfg.Tap.Append(e, origins...)
}

// tapRound returns the context of a read-index round for the requests.
func (r *Replica) tapRound(ctx context.Context, requests []*indexRequest) context.Context {
	if !r.cfg.Tap.Active() {
		return ctx
	}
	var origins []*tracing.Origin
	for _, request := range requests {
		origins = append(origins, request.origin)
	}
	return r.cfg.Tap.Round(ctx, origins...)
}

// tappedEntries are the entries of an append. They are nil if nobody observes the replica.
type tappedEntries []tap.WriteID

func (t transport) tapped(args *raft.AppendEntriesRequest) (ids tappedEntries) {
	if t.r.cfg.Tap.Active() {
		for _, e := range args.Entries {
			ids = append(ids, entryID(e.Data))
		}
	}
	return ids
}

func (ids tappedEntries) contain(id tap.WriteID) bool { return slices.Contains(ids, id) }

// sendAppend makes one attempt to send an append, and reports it and its acknowledgement.
func (t transport) sendAppend(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	entries := t.tapped(args)
	t.r.cfg.Tap.SendEntries(string(id), entries)
	err := t.network.AppendEntries(id, target, args, resp)
	if entries != nil && err == nil && resp.Success {
		t.r.cfg.Tap.ReceiveAck(string(id), entries.contain)
	}
	return err
}

// receive processes a request of another member. It reports an append and its acknowledgement.
func (t transport) receive(rpc raft.RPC) (raft.RPCResponse, bool) {
	args, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	if !isAppend || !t.r.cfg.Tap.Active() {
		return t.process(rpc)
	}
	leader, entries := string(args.ID), t.tapped(args)
	t.r.cfg.Tap.ReceiveEntries(leader, entries)
	resp, ok := t.process(rpc)
	if answer, _ := resp.Response.(*raft.AppendEntriesResponse); answer != nil && answer.Success {
		t.r.cfg.Tap.SendAck(leader, entries.contain)
	}
	return resp, ok
}
