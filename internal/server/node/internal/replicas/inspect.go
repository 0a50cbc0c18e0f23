package replicas

import (
	"slices"

	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Inspect describes the node's replica of the group of a key. The response is empty if the node is no member
// of that group. Inspect returns Unavailable if the replica does not run. It does not wait.
func (h *Host) Inspect(k shard.Keyspace, key string) (*kvpb.InspectResponse, error) {
	id := k.Group(key)
	r, open := h.Find(id)
	switch {
	case open:
		return r.inspect(id, key)
	case slices.Contains(k.Members(id.Shard), h.cfg.Node):
		return nil, &store.Error{Code: store.Unavailable, Op: "inspect", Node: h.cfg.Node, Group: id, Msg: "the replica is not open"}
	}
	return &kvpb.InspectResponse{}, nil
}

func (c CP) inspect(id store.GroupID, _ string) (*kvpb.InspectResponse, error) {
	r, err := c.Inspect()
	if err != nil {
		return nil, err
	}
	out := &kvpb.InspectResponse{Group: id.String(), Mode: r.Mode, Role: r.Role, PreVote: r.PreVote, Term: r.Term, VotedFor: r.VotedFor, Commit: r.Commit}
	for _, e := range r.Log {
		out.Log = append(out.Log, &kvpb.InspectedEntry{Index: e.Index, Term: e.Term, Op: e.Op, Key: e.Key, Value: e.Value, More: uint32(e.More)})
	}
	return out, nil
}

func (c AP) inspect(id store.GroupID, key string) (*kvpb.InspectResponse, error) {
	items, err := c.Peek(key)
	if err != nil {
		return nil, err
	}
	s := c.Status() // after Peek, so that the vector includes every dot
	out := &kvpb.InspectResponse{Group: id.String(), Mode: store.AP.String(), Actor: s.Actor, Vector: s.Vector}
	for _, item := range items {
		shown := item.Siblings[:min(len(item.Siblings), inside.MaxSiblings)]
		for _, sibling := range shown {
			out.Siblings = append(out.Siblings, &kvpb.InspectedSibling{Dot: sibling.Dot, Value: valueOf(sibling)})
		}
		out.MoreSiblings = uint32(len(item.Siblings) - len(shown))
	}
	return out, nil
}

// valueOf returns the value of a sibling, the member of a set, or FIELD=VALUE of a map.
func valueOf(s store.Sibling) string {
	if s.Field != "" && len(s.Value) > 0 {
		return inside.Shorten(s.Field + "=" + inside.Shorten(s.Value))
	}
	return inside.Shorten(s.Field) + inside.Shorten(s.Value)
}
