package workload

import (
	"cmp"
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

// describe adds the fields of scans, txns, leases and locks to the call.
func (s step) describe(c *history.Call) {
	c.Delta, c.TTL, c.Lease = s.delta, s.ttl.Milliseconds(), s.lease.id
	switch s.kind {
	case history.Scan, history.Count, history.DeletePrefix:
		c.Key, c.Prefix, c.Reverse = "", cmp.Or(s.widePrefix, s.key), s.reverse
	case history.Txn:
		c.Key = ""
		if c.Atomic.Then = s.lists; s.txn != nil {
			c.Atomic = atomicOf(s.txn)
		}
	case history.KeepAlive, history.Revoke:
		c.Key = ""
	}
	if s.guard != nil {
		c.Lock, c.Guard = s.guard.lock, s.guard.fence.Revision
	}
}

func atomicOf(t *store.Txn) history.Atomic {
	var a history.Atomic
	for _, x := range t.If {
		a.If = append(a.If, history.Compare{Key: x.Key, Target: x.Target.String(), Relation: x.Relation.String(), Value: string(x.Value), Number: x.Number})
	}
	branch := func(steps []store.Step) (out []history.Step) {
		for _, s := range steps {
			out = append(out, history.Step{Kind: history.Kind(s.Op.String()), Key: s.Key, Value: string(s.Value), Delta: s.Delta})
		}
		return out
	}
	a.Then, a.Else = branch(t.Then), branch(t.Else)
	return a
}

// added completes the answer to a cp write that is more than a put or a delete.
func (s step) added(a history.Answer, r store.Result) (history.Answer, observation) {
	switch s.kind {
	case history.Incr:
		a.Value = string(r.Value)
	case history.DeletePrefix:
		a.Replaced, a.Count = nil, r.Deleted
	case history.Put:
		return a, observation{lease: leaseRef{r.Lease, r.Proof.Group.Shard}}
	case history.Txn:
		a.Replaced, a.Held = nil, &r.Held
		saw := observation{known: true}
		branch := s.txn.Else
		if r.Held {
			branch = s.txn.Then
		}
		for i, done := range r.Steps {
			a.Steps = append(a.Steps, history.StepSeen{Found: done.Found, Value: string(done.Value), Revision: done.Revision, Replaced: done.Replaced})
			if i < len(branch) && branch[i].Op == store.Get && done.Found {
				saw.items = append(saw.items, history.Item{Key: branch[i].Key, Value: string(done.Value), Revision: done.Revision})
			}
		}
		return a, saw
	}
	return a, observation{}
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
