package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// Read is the general form of a read; options override the query. With a Limit or Count it reads
// one page of a range in one group: the only one, that of InGroup, or that of a prefix with a
// {tag}. With a Page it reads the next page from the node that has the view. The session already
// covers the page, and its Context is for WithContext.
func (k *Keyspace) Read(ctx context.Context, q store.Query, opts ...Option) (page store.Page, err error) {
	ctx, traced := k.begin(ctx, opOf(&q))
	defer func() { tracing.End(traced, err) }()
	o, err := k.readOptions(ctx, opts)
	if err != nil {
		return store.Page{}, err
	}
	return k.read(ctx, q, o)
}

// read is readInto for a query.
func (k *Keyspace) read(ctx context.Context, q store.Query, o options) (store.Page, error) {
	r := &groupRead{options: o, query: q}
	err := k.readInto(ctx, r)
	return r.page, err
}

// readInto checks the query of r and reads from the keyspace that currently has the name.
func (k *Keyspace) readInto(ctx context.Context, r *groupRead) (err error) {
	q, o := &r.query, &r.options
	k.setLevel(q, o)
	defer k.describeRead(&err, q)
	if err := cmp.Or(contract.CheckQuery(*q), checkBounds(q.Key, q.To, q.Prefix, q.Page)); err != nil {
		return err
	}
	if o.shard != nil && !q.Scan() {
		return invalidWith(hint.GoCall, "a read of one key goes to the group of the key", "client.InGroup with a range")
	}
	timed := k.c.timeout.limit(ctx, o.timeout)
	defer timed.Free()
	if k.leavesGroupToNode() && !q.Scan() {
		r.keyspace = &shard.Keyspace{Name: k.name}
		return k.readGroup(timed, r, o.session)
	}
	return k.routed(timed, func(ks *shard.Keyspace) error {
		r.keyspace = ks
		err := r.findGroup(o.shard)
		if err == nil {
			err = k.readGroup(timed, r, o.session)
		}
		if err != nil && misfitsMigrated(r.keyspace, err) {
			if _, malformed := token.ParsePage(q.Page); malformed == nil {
				return protocol.OldPosition()
			}
		}
		return err
	})
}

// findGroup sets the group to that of the key, or of only.
func (r *groupRead) findGroup(only *uint32) (err error) {
	r.group.Keyspace = r.keyspace.ID
	r.group.Shard, err = oneShard(r.keyspace, &r.query, only)
	return err
}

// readPage reads from the group of the key, or from that of o.shard.
func (k *Keyspace) readPage(ctx context.Context, ks *shard.Keyspace, q store.Query, o options) (store.Page, error) {
	r := &groupRead{keyspace: ks, query: q}
	err := r.findGroup(o.shard)
	if err == nil {
		err = k.readGroup(ctx, r, o.session)
	}
	return r.page, err
}

// readGroup reads from the group of r, and records the answer in the session.
func (k *Keyspace) readGroup(ctx context.Context, r *groupRead, s *Session) (err error) {
	if k.recorder != nil {
		return k.readRecorded(ctx, r, s)
	}
	q, page := &r.query, &r.page
	a := access{group: r.group, keys: []needs.Span{needs.SpanOf(*q)}, level: q.Level}
	if q.Page != "" {
		a.level = store.Eventual // the first page has covered the session
	} else if q.Scan() && !q.LastPage {
		q.Reader = cmp.Or(q.Reader, k.c.reader) // a node's own client passes that of its caller on
	}
	var sampledAt time.Time
	if k.c.samples(q) {
		sampledAt = time.Now()
	}
	unordered, err := k.withSession(ctx, s, &a, func(s *Session, wait time.Duration) error {
		r.wait = wait
		return k.c.dispatch.read(ctx, r, s)
	})
	if err != nil {
		*page = store.Page{}
		return transport.AsRead(err)
	}
	page.Proof.Unordered = unordered
	if !sampledAt.IsZero() && !k.internal {
		k.startSample(q.Key, sampledAt, page)
	}
	if s.own != nil && !q.Leases {
		s.own.note(cmp.Or(r.group, page.Proof.Group), a.keys, readNeed(q, page))
	}
	keep := uint64(0)
	if r.isResumable() {
		keep = r.keyspace.ID
	}
	k.c.compactIfDue(ctx, s, keep)
	return nil
}

// isResumable reports whether a watch may continue after the session's entries of the read: see Since.
func (r *groupRead) isResumable() bool { return r.keyspace.Mode == store.AP && r.query.Scan() }

// shards returns the shards of a range: only, if it is not nil, the one of the prefix's {tag}, or
// all.
func shards(ks *shard.Keyspace, prefix string, only *uint32) ([]uint32, error) {
	switch {
	case only != nil && *only >= ks.Groups:
		return nil, invalid(fmt.Sprintf("the last group of keyspace %q has the number %d; there is no group %d", ks.Name, ks.Groups-1, *only), "")
	case only != nil && shard.Tagged(prefix) && ks.Shard(prefix) != *only:
		return nil, invalid(fmt.Sprintf("the keys with prefix %.60q are in group %d, not %d", prefix, ks.Shard(prefix), *only), "")
	case only != nil:
		return []uint32{*only}, nil
	}
	return ks.Shards(prefix), nil
}

// oneShard returns the shard of a query for a key or for one page of a range.
func oneShard(ks *shard.Keyspace, q *store.Query, only *uint32) (uint32, error) {
	if !q.Scan() {
		return ks.Shard(q.Key), nil
	}
	list, err := shards(ks, q.Prefix, only)
	if err == nil && len(list) > 1 {
		err = &store.Error{
			Code: store.Unsupported, Op: "scan", Msg: fmt.Sprintf("a page covers one group, but the keyspace has %d", ks.Groups),
			Try: "Scan, which merges them, InGroup, or a prefix with a {tag}",
		}
	}
	if err != nil {
		return 0, err
	}
	return list[0], nil
}

// parallel runs f for 0 to n-1 at the same time, and returns the first error.
func parallel(n int, f func(i int) error) error {
	if n == 1 {
		return f(0)
	}
	var all errgroup.Group
	for i := range n {
		all.Go(func() error { return f(i) })
	}
	return all.Wait()
}
