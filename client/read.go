package client

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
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
	if k.c.cfg.At != "" && !q.Scan() {
		return k.readGroup(timed, shard.Keyspace{}, store.GroupID{}, q, o.session) // that node's client finds the group
	}
	err = k.routed(timed, func(ks shard.Keyspace) error {
		page, err = k.readPage(timed, ks, q, o)
		return err
	})
	return page, err
}

// groupRead is a read of one group.
type groupRead struct {
	c        *Client
	keyspace shard.Keyspace
	group    store.GroupID
	query    store.Query
	token    []byte        // what the answer must cover
	hosts    *hosts        // see operation
	wait     time.Duration // see operation.sessionWait
	mayHedge bool          // send a second read if the answer is late
	hedge    bool          // another call reads the same
	page     store.Page    // the answer, once the read has succeeded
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
	a := access{group: group, keys: []span{spanOf(q)}, level: q.Level}
	if q.Page != "" {
		a.level = store.Eventual // the first page has covered the session
	}
	unordered, err := k.withSession(ctx, s, a, func(s *Session, wait time.Duration) (err error) {
		if k.c.cfg.At != "" {
			page, err = k.readAt(ctx, q, group, s, wait)
		} else {
			page, err = k.c.readIn(ctx, ks, group, q, s, wait)
		}
		return err
	})
	if err != nil {
		return store.Page{}, asRead(store.AsError(err))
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

// readIn makes the call of a read in a session.
func (c *Client) readIn(ctx context.Context, ks shard.Keyspace, group store.GroupID, q store.Query, s *Session, wait time.Duration) (page store.Page, err error) {
	r := &groupRead{c: c, keyspace: ks, group: group, query: q, hosts: c.hostsOf(q, s), wait: wait, mayHedge: c.hedges != nil && !q.Scan()}
	if r.token, err = s.encodeFor(group); err != nil {
		return page, err
	}
	if q.Page != "" {
		// What the session has seen was asked for with the first page. The view stays
		// as it was, whatever the session has written since.
		r.token = nil
	}
	if c.shared(q) {
		err = r.join(ctx, s)
	} else {
		err = r.run(ctx)
	}
	if err != nil {
		s.noteError(err)
		return store.Page{}, err
	}
	t, _ := c.router.currentTopology()
	return r.page, s.read(t, answer{r.group, r.page.Entry, r.page.Deps, r.token, q.Level, isResumable(ks, q)})
}

// hostsOf returns the nodes that are known to serve such reads. For bounded reads all sessions
// share them.
func (c *Client) hostsOf(q store.Query, s *Session) *hosts {
	switch q.Level {
	case store.Bounded:
		return &c.router.hosts
	case store.Eventual:
		return nil // every node serves it
	}
	return &s.hosts
}

// readCall is a call with the messages of a read. They are reused, because they are most of what a read
// would allocate.
type readCall struct {
	call
	read   kvpb.ReadRequest
	answer protocol.ReadAnswer
}

var readCalls = sync.Pool{New: func() any { return new(readCall) }}

func (k *readCall) free() {
	if k.request == &k.read { // otherwise an abandoned attempt may still use it: see askLocal
		*k = readCall{}
		readCalls.Put(k)
	}
}

// run makes the call and sets page.
func (r *groupRead) run(ctx context.Context) (err error) {
	if r.mayHedge {
		return r.runHedged(ctx)
	}
	c, level := r.c, r.query.Level.Or(r.keyspace.Mode)
	c.noteLevel(ctx, level)
	k := readCalls.Get().(*readCall)
	defer k.free()
	k.operation = operation{
		c: c, op: opOf(r.query), keyspace: r.keyspace, group: r.group, level: level,
		hosts: r.hosts, prefersLeader: ledBest(level, r.keyspace.Mode), hedge: r.hedge, sessionWait: r.wait,
	}
	if r.hedge {
		k.pick = func(route []string) []string { return route[min(1, len(route)):] } // the other read is at the first
	}
	if r.query.Page != "" {
		if k.pick, err = c.pageRoute(ctx, r.query.Page); err != nil {
			return err
		}
	}
	request := &k.read
	protocol.SetQuery(request, &r.query)
	request.Cluster, request.Keyspace, request.KeyspaceId, request.Shard = c.router.cluster(), r.keyspace.Name, r.group.Keyspace, r.group.Shard
	request.Token, request.SessionWaitNs = r.token, int64(k.waitAtNode())
	k.request, k.response = request, &k.answer
	if err = k.run(ctx); err == nil {
		r.page = k.response.(*protocol.ReadAnswer).Page
	}
	return err
}
