package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// A watch with a stream of its own tries to join a feed at growing intervals.
const minRejoin, maxRejoin = time.Second, time.Minute

// follower gets the changes of one group into the inbox of a watch, each exactly once. While the watch keeps
// up, it is a member of a feed. Otherwise it has a stream of its own, which waits for the application. It
// belongs to one goroutine.
type follower struct {
	cursor
	k     *Keyspace
	q     store.WatchQuery
	inbox *inbox
	retry reconnector

	member *member                // nil while it has a stream
	stream *transport.WatchStream // nil while it is a member
	node   string                 // of the current stream, or of the last
	rejoin time.Duration          // see minRejoin
}

// follow establishes a watch of one group. ctx limits that, and life how long the watch goes on.
func (k *Keyspace) follow(life, ctx context.Context, ks shard.Keyspace, n uint32, q store.WatchQuery, o options, in *inbox) (*follower, error) {
	if ks.Mode == store.CP && o.since != nil {
		return nil, invalid("a watch of a cp keyspace goes on at a revision", "the one behind the last that was seen, as From")
	}
	group := store.GroupID{Keyspace: ks.ID, Shard: n}
	f := &follower{
		cursor: cursor{c: k.c, ks: ks, group: group, next: q.From}, k: k, q: q, inbox: in, rejoin: minRejoin,
		retry: reconnector{c: k.c, keyspace: ks.Name, group: group, report: in.setOutage},
	}
	a := access{group: f.group, keys: []needs.Span{needs.SpanOf(position(q))}, level: store.Causal}
	if q.Key != "" {
		a.keys[0] = needs.Span{From: q.Key}
	}
	var page store.Page
	_, err := k.withSession(ctx, o.session, a, func(s *Session, wait time.Duration) (err error) {
		f.seen = s.branchFor(f.group)
		// The beginning must be known, or a stream that breaks before its first message could not be resumed
		// without a gap. The read also finds out whether the client's own session can be reached.
		if q.From == 0 && o.since == nil || wait > 0 {
			page, err = k.readPage(protocol.WithSessionWait(ctx, wait), ks, position(q), options{shard: &n, session: f.seen})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	f.next = cmp.Or(q.From, page.Revision+1)
	begin := f.next - 1
	if ks.Mode == store.AP {
		if begin, err = f.place(o.since); err != nil {
			return nil, err
		}
	}
	in.put(&update{Change: Change{Group: group, Revision: begin}})
	return f, f.connect(life, ctx)
}

// position returns a query whose answer says where a watch that begins now starts. It asks for keys of
// the watch, because the user may have no right to others.
func position(q store.WatchQuery) store.Query {
	return store.Query{Prefix: cmp.Or(q.Key, q.Prefix), Limit: 1, LastPage: true, KeysOnly: true, Level: store.Causal}
}

// place sets what a watch of an ap keyspace begins after, and returns the number of these writes.
func (f *follower) place(since *string) (begin uint64, err error) {
	from := f.seen
	switch {
	case since != nil:
		from, err = f.c.resumePosition(*since, f.ks.ID)
	case f.q.From == 1:
		from = &Session{}
	case f.q.From > 1:
		err = invalid(fmt.Sprintf("the watch begins at revision %d, and an ap keyspace has no revisions", f.q.From), "client.Since, or 1")
	}
	if err == nil {
		f.since, err = from.forGroup(f.group)
	}
	if err != nil {
		return 0, err
	}
	f.next = 1
	// The node counts the writes that the session covers. A session with both a number of closed
	// actors and one of these actors would count its writes twice.
	return f.since.progress(f.group)
}

// resumePosition returns the session of a token after which a watch of an ap keyspace continues. It returns
// Compacted if the token has read nothing of that keyspace, but of an earlier one that was deleted. That one may
// have had the same name, and the watch would not report that its keys are gone.
func (c *Client) resumePosition(since string, keyspaceID uint64) (*Session, error) {
	s, err := c.ResumeSession(since)
	if err != nil {
		return nil, err
	}
	topology, deleted := c.router.Topology(), false
	for group := range s.tok.All().All() {
		if group.Keyspace == keyspaceID {
			return s, nil
		}
		if group.Keyspace != store.CatalogKeyspace && group.Keyspace < keyspaceID && !listed(topology, group.Keyspace) {
			deleted = true
		}
	}
	if deleted {
		return nil, &store.Error{
			Code: store.Compacted, Op: "watch", Msg: "the watch continues after a position in a keyspace that was deleted",
			Try: "scan in a new session, and watch since its token",
		}
	}
	return s, nil
}

// run passes on changes until life ends, or an error ends the watch.
func (f *follower) run(life context.Context) {
	connect := func(ctx context.Context) error { return f.connect(life, ctx) }
	for life.Err() == nil {
		var err error
		if f.member != nil {
			err = f.stay(life)
		} else {
			err = f.relay(life)
		}
		if err != nil {
			err = f.retry.reconnect(life, err, connect)
		}
		if err != nil {
			f.inbox.put(&update{err: f.k.explain(f.c.forCaller(life, err))})
			break
		}
	}
	f.close()
}

// close leaves the feed, or closes the stream.
func (f *follower) close() {
	if f.member != nil {
		f.member.leave()
	}
	if f.stream != nil {
		f.stream.Close()
	}
	f.member, f.stream = nil, nil
}

// errLeftFeed makes a follower connect again.
var errLeftFeed = &store.Error{Code: store.Unavailable, Msg: "the watch has left its feed"}

// stay waits while the feed delivers the changes, and then until the application has taken enough of them.
func (f *follower) stay(life context.Context) error {
	defer f.close()
	select {
	case <-life.Done():
		return store.Expired(life, "a change")
	case end := <-f.member.removed:
		if end.err != nil {
			return end.err
		}
		f.retry.worked()
		return cmp.Or(f.advance(end.after), f.inbox.awaitRoom(life), error(errLeftFeed))
	}
}

// relay passes on the changes of the stream until that ends. It returns nil if the watch has joined a feed.
func (f *follower) relay(life context.Context) error {
	stream := f.stream
	defer stream.Close()
	f.stream = nil
	for tried := time.Now(); ; {
		r, err := stream.Receive()
		if err != nil {
			return transport.AsRead(err)
		}
		u, err := updateOf(f.group, r)
		if err != nil {
			return err
		}
		f.retry.worked()
		if u.Revision < f.next && (len(u.Events) > 0 || u.Revision+1 < f.next) {
			continue // it was passed on before
		}
		if err := f.inbox.awaitRoom(life); err != nil {
			return err
		}
		f.inbox.put(u)
		if err := f.advance(u); err != nil {
			return err
		}
		if time.Since(tried) >= f.rejoin && f.inbox.keepsUp() {
			if f.join(life) {
				return nil
			}
			tried, f.rejoin = time.Now(), min(2*f.rejoin, maxRejoin)
		}
	}
}

// connect joins a feed, or else opens a stream.
func (f *follower) connect(life, ctx context.Context) error {
	if f.join(ctx) {
		f.retry.worked()
		return nil
	}
	r, err := f.request(f.q, f.node != "")
	if err == nil {
		f.stream, f.node, err = f.c.dispatch.watch(life, ctx, f.ks, r, f.node)
	}
	return err
}

// join tries to join a feed. It leaves half of the time of ctx for opening a stream.
func (f *follower) join(ctx context.Context) bool {
	r, err := f.request(f.q, f.node != "")
	if err != nil || !f.c.router.Topology().Version.Allows(clusterversion.SharedWatches) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, f.c.halfOfCall(ctx))
	defer cancel()
	f.member = f.c.dispatch.join(ctx, f.ks, r, f.inbox)
	if f.member != nil {
		f.rejoin = minRejoin
	}
	return f.member != nil
}

// updateOf returns the change in a message, or the error that ends the watch.
func updateOf(group store.GroupID, r *kvpb.WatchResponse) (*update, error) {
	c, err := protocol.FromChange(r)
	return &update{
		Change: Change{Group: group, Revision: c.Revision, Events: c.Events}, entry: c.Entry, deps: c.Deps, allDeps: c.AllDeps,
		token: r.GetToken(), since: r.GetSince(), size: keyindex.Size(c.Events),
	}, err
}

// cursor is the position of a watch or a feed in a group, from which any member can continue.
type cursor struct {
	c     *Client
	ks    shard.Keyspace
	group store.GroupID
	seen  *Session // the caller's session when the watch began, and everything since
	next  uint64   // the first revision that was not passed on
	since *Session // ap: covers all changes of the group that were passed on or skipped
}

// advance moves the cursor behind a change or a notice.
func (c *cursor) advance(u *update) error {
	c.next = u.Revision + 1
	if err := c.seen.saw(c.c, u); err != nil || c.since == nil {
		return err
	}
	return c.since.passed(c.c, u)
}

// request returns a watch that begins at the cursor. again reports that it replaces a stream.
func (c *cursor) request(q store.WatchQuery, again bool) (r *kvpb.WatchRequest, err error) {
	r = protocol.ToWatch(q)
	r.Cluster, r.Keyspace, r.KeyspaceId, r.Shard = c.c.router.Cluster(), c.ks.Name, c.group.Keyspace, c.group.Shard
	r.From = c.next
	if c.since != nil {
		r.From, r.Since = 0, proto.String(c.since.Token())
	}
	if mutant.M26 && again {
		r.From, r.Since = 0, nil
	}
	if r.Token, err = c.seen.encodeFor(c.group); err != nil && c.since != nil {
		// seen keeps the actors of hundreds of restarts. since has their closures in their place.
		r.Token, err = c.since.encodeFor(c.group)
	}
	return r, err
}

// passed adds a change to what the watch has passed, which covers everything that it has read of the
// group.
func (s *Session) passed(c *Client, u *update) error {
	if u.since != "" {
		return s.Join(u.since)
	}
	before, err := s.encodeFor(u.Group)
	if err != nil {
		return err
	}
	return s.read(c.router.Topology(), answer{group: u.Group, entry: u.entry, token: before})
}

// resumeAfter is passed, and returns the token from which another watch continues.
func (s *Session) resumeAfter(c *Client, u *update) (string, error) {
	if err := s.passed(c, u); err != nil {
		return "", err
	}
	_, err := s.encodeFor(u.Group) // fails if no node would take it
	return s.Token(), err
}

// saw adds a change to the session.
func (s *Session) saw(c *Client, u *update) error {
	if s.own != nil {
		for _, e := range u.Events {
			s.own.note(u.Group, []needs.Span{{From: e.Key}}, needs.Need{Read: u.entry})
		}
	}
	if len(u.token) > 0 {
		return s.merge(u.token, nil)
	}
	return s.read(c.router.Topology(), answer{group: u.Group, entry: u.entry, deps: u.deps})
}

// watchOutage is how long a watch may be without a working stream before Next says so. Elections
// and restarts take less time.
const watchOutage = 10 * time.Second

// reconnector replaces the stream of a watch or a feed, and reports outages. It belongs to one goroutine.
type reconnector struct {
	c        *Client
	keyspace string
	group    store.GroupID
	report   func(error) // is called with an outage, and with nil when it is over; it must not wait

	wait      time.Duration // before the next attempt to connect; 0 after a stream has worked
	downSince time.Time     // when the last working stream ended, or the outage was last reported; zero while one works
}

// reconnect calls connect until it succeeds. It returns why, or a later error, if another attempt cannot help
// or life has ended.
func (r *reconnector) reconnect(life context.Context, why error, connect func(context.Context) error) error {
	for why != nil && store.AsError(why).Retryable() && life.Err() == nil {
		r.noteOutage(why)
		if err := r.c.pause(life, max(r.wait, store.AsError(why).RetryAfter)); err != nil {
			return err
		}
		r.wait = backoff(r.wait)
		ctx, cancel := context.WithTimeout(life, r.c.cfg.Timeout)
		why = connect(ctx)
		cancel()
	}
	return why
}

// noteOutage reports an outage once every watchOutage.
func (r *reconnector) noteOutage(why error) {
	if r.downSince.IsZero() {
		r.downSince = time.Now()
	}
	if time.Since(r.downSince) < watchOutage {
		return
	}
	r.downSince = time.Now()
	r.report(&store.Error{
		Code: store.Unavailable, Op: "watch", Keyspace: r.keyspace, Group: r.group, Cause: why,
		Msg: fmt.Sprintf("no node has served the watch for %v; it keeps trying", watchOutage), Try: "to go on waiting: no change is lost",
	})
}

// worked notes that the stream works, and withdraws a report that Next has not returned.
func (r *reconnector) worked() {
	if !r.downSince.IsZero() {
		r.report(nil)
	}
	r.wait, r.downSince = 0, time.Time{}
}
