package client

import (
	"cmp"
	"context"
	"time"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/store"
)

// Read is the general form of a read; options override the query. With a Limit or Count it reads
// one page of a range in one group: the only one, that of InGroup, or that of a prefix with a
// {tag}. With a Page it reads the next page from the node that has the view. The session already
// covers the page, and its Context is for WithContext.
func (k *Keyspace) Read(ctx context.Context, q store.Query, opts ...Option) (page store.Page, err error) {
	ctx, traced := k.begin(ctx, opOf(q))
	defer func() { tracing.End(traced, err) }()
	o, err := k.c.readOptions(ctx, opts)
	if err != nil {
		return store.Page{}, err
	}
	return k.read(ctx, q, o)
}

// read checks a query and reads from the keyspace that currently has the name.
func (k *Keyspace) read(ctx context.Context, q store.Query, o options) (page store.Page, err error) {
	if o.level != store.LevelDefault {
		q.Level, q.Bound = o.level, o.bound
	}
	if err := cmp.Or(q.Check(), checkBounds(q.Key, q.To, q.Prefix, q.Page)); err != nil {
		return page, err
	}
	if o.shard != nil && !q.Scan() {
		return page, invalid("a read of one key goes to the group of the key", "client.InGroup with a range")
	}
	timed := withTimeout(ctx, o.timeout, k.c.cfg.Timeout)
	defer timed.Free()
	if k.c.dispatch.findsGroups() && !q.Scan() {
		return k.readGroup(timed, shard.Keyspace{Name: k.name}, store.GroupID{}, q, o.session)
	}
	err = k.routed(timed, func(ks shard.Keyspace) error {
		page, err = k.readPage(timed, ks, q, o)
		return err
	})
	return page, err
}

// readPage reads from the group of the key, or from that of o.shard.
func (k *Keyspace) readPage(ctx context.Context, ks shard.Keyspace, q store.Query, o options) (page store.Page, err error) {
	shard, err := oneShard(ks, q, o.shard)
	if err != nil {
		return page, err
	}
	return k.readGroup(ctx, ks, store.GroupID{Keyspace: ks.ID, Shard: shard}, q, o.session)
}

// readGroup reads from a group, and records the answer in the session.
func (k *Keyspace) readGroup(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session) (page store.Page, err error) {
	a := access{group: group, keys: []needs.Span{needs.SpanOf(q)}, level: q.Level}
	if q.Page != "" {
		a.level = store.Eventual // the first page has covered the session
	}
	unordered, err := k.withSession(ctx, s, a, func(s *Session, wait time.Duration) (err error) {
		page, err = k.c.dispatch.read(ctx, ks, group, q, s, wait)
		return err
	})
	if err != nil {
		return store.Page{}, transport.AsRead(err)
	}
	page.Proof.Unordered = unordered
	if s.own != nil && !q.Leases {
		s.own.note(cmp.Or(group, page.Proof.Group), a.keys, readNeed(q, &page))
	}
	keep := uint64(0)
	if isResumable(ks, q) {
		keep = ks.ID
	}
	k.c.compactIfDue(ctx, s, keep)
	return page, nil
}

// isResumable reports whether a watch may continue after the session's entries of the read: see Since.
func isResumable(ks shard.Keyspace, q store.Query) bool { return q.Scan() && ks.Mode == store.AP }
