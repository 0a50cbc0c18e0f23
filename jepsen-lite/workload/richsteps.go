package workload

import (
	"context"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// leaseRef names a lease. Each group numbers its own leases, and a migration changes the group of a key.
type leaseRef struct {
	id    uint64
	shard uint32
}

// itemsRead returns the keys that the gets of a transaction have found.
func itemsRead(t *store.Txn, r store.Result) (items []history.Item) {
	branch := t.Else
	if r.Held {
		branch = t.Then
	}
	for i, done := range r.Steps {
		if i < len(branch) && branch[i].Op == store.Get && done.Found {
			items = append(items, history.Item{Key: branch[i].Key, Value: string(done.Value), Revision: done.Revision})
		}
	}
	return items
}

// scan reads or counts a range page by page, all pages of one view. If a page fails, the scan has failed.
func (s step) scan(ctx context.Context, k keyspace, opts []client.Option) (history.Answer, observation) {
	var a history.Answer
	saw := observation{known: true}
	ap := s.space.Mode == store.AP
	q := store.Query{Prefix: s.key, Limit: s.page, Level: s.level, Bound: s.bound, Siblings: ap, Reverse: s.reverse}
	if s.kind == history.Count {
		q.Count, q.CountStep, q.Limit, q.Siblings = true, uint32(s.page), 0, false
	}
	for first := true; first || q.Page != ""; first = false {
		page, err := k.Read(ctx, q, opts...)
		if err != nil {
			return answer(page.Proof, err), observation{}
		}
		if first {
			a = answer(page.Proof, nil)
		}
		switch {
		case ap:
			a.Vectors = append(a.Vectors, page.Proof.Vector)
		default:
			a.Pages = append(a.Pages, page.Revision)
			a.Revision = &a.Pages[0]
		}
		for _, item := range page.Items {
			a.Items = append(a.Items, itemOf(item))
		}
		a.Count += page.Count
		q.Page = page.Next
	}
	saw.items = a.Items
	return a, saw
}

// deletePrefixOnAP deletes a prefix key by key. The result names neither nodes nor dots.
func (s step) deletePrefixOnAP(ctx context.Context, k *client.Keyspace, opts []client.Option) history.Answer {
	r, err := k.DeletePrefix(ctx, s.key, opts...)
	a := answer(store.Proof{}, err)
	a.Count, a.Group = uint64(r.Deleted), groupName(s.space, s.space.Shard(s.key))
	return a
}

func itemOf(item store.Item) history.Item {
	out := history.Item{Key: item.Key, Revision: item.Revision, Siblings: siblings(item.Siblings)}
	if len(item.Values) == 1 {
		out.Value = string(item.Values[0])
	}
	return out
}

// lock acquires a lock, or fails within the operation's timeout.
func (s step) lock(ctx context.Context, k *client.Keyspace, opts []client.Option) (history.Answer, observation) {
	l, err := k.Lock(ctx, s.key, s.ttl, opts...)
	a := answer(store.Proof{}, err)
	if err != nil {
		return a, observation{}
	}
	a.Fence, a.Group = l.Fence().Revision, groupName(s.space, s.space.Shard(s.key))
	if s.migrates { // only a response names the current group
		page, err := k.Read(ctx, store.Query{Key: l.Fence().Key, Level: store.Eventual}, opts...)
		if a.Group = page.Proof.Group.String(); err != nil {
			a = history.Answer{Outcome: store.Unclear, Code: store.Unknown}
		}
	}
	return a, observation{lock: l}
}

// readAt reads the replica of one node directly. Every replica can serve a strong read.
func (s step) readAt(ctx context.Context) (store.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	kv, err := s.direct.KV(s.at)
	if err != nil {
		return store.Page{}, &store.Error{Code: store.Unavailable, Cause: err}
	}
	request := protocol.ToQuery(s.query())
	request.KeyspaceId, request.Shard = s.group.Keyspace, s.group.Shard
	response, err := kv.Read(ctx, request)
	if err != nil {
		return store.Page{}, protocol.FromStatus(err)
	}
	return protocol.FromPage(response)
}
