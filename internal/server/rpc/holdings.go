package rpc

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// holder is a replica that can compare its state with the entry of a session.
type holder interface {
	// Holds reports whether the replica holds what the entry names.
	Holds(e store.Entry) bool
	// Await waits until it does. It returns SessionUnreachable if ctx ends first.
	Await(ctx context.Context, e store.Entry) error
	// Holding returns false if the replica does not serve.
	Holding(e store.Entry) (token.Holding, bool)
}

// Holdings describes the replicas of one node. It has only the groups that the node serves.
type Holdings map[store.GroupID]token.Holding

// Holdings compares the replicas of a node with the entries in d, in one call. The error is Unsupported
// if the node is of a release without this call.
func (p *Pool) Holdings(ctx context.Context, to string, d token.Deps) (Holdings, error) {
	list := new(kvpb.Holdings)
	for group, entry := range d.All() {
		list.Groups = append(list.Groups, &kvpb.Holding{KeyspaceId: group.Keyspace, Shard: group.Shard, Entry: entry})
	}
	payload, err := proto.Marshal(list)
	if err == nil {
		payload, err = Peers{pool: p, holdings: true}.Call(ctx, to, payload)
	}
	if errors.Is(err, store.Unavailable) && store.AsError(err).Node == to { // it has no replica of group 0/0
		return nil, &store.Error{Code: store.Unsupported, Op: "peer", Node: to, Msg: "the node is of an earlier release"}
	}
	if err != nil {
		return nil, err
	}
	if err := proto.Unmarshal(payload, list); err != nil {
		return nil, &store.Error{Code: store.Unknown, Op: "peer", Node: to, Msg: "the answer cannot be read", Cause: err}
	}
	held := make(Holdings, len(list.Groups))
	for _, h := range list.Groups {
		held[store.GroupID{Keyspace: h.KeyspaceId, Shard: h.Shard}] = token.Holding{Current: h.Entry, Lacks: h.Lacks, Lost: h.Lost}
	}
	return held, nil
}

// serveHoldings answers Pool.Holdings.
func (c *callServer) serveHoldings(r *kvpb.CallRequest) ([]byte, error) {
	if err := c.peer.checkAddress(c.caller, r); err != nil {
		return nil, err
	}
	var asked, answer kvpb.Holdings
	if err := proto.Unmarshal(r.GetPayload(), &asked); err != nil {
		return nil, undecoded(err)
	}
	for _, g := range asked.Groups {
		replica, _ := c.cfg.Node.Replica(store.GroupID{Keyspace: g.KeyspaceId, Shard: g.Shard})
		if replica, ok := replica.(holder); ok {
			if h, serves := replica.Holding(g.Entry); serves {
				g.Entry, g.Lacks, g.Lost = h.Current, h.Lacks, h.Lost
				answer.Groups = append(answer.Groups, g)
			}
		}
	}
	return proto.Marshal(&answer)
}
