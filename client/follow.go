package client

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/client/internal/needs"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// watchOutage is how long a follower may be without a working stream before Next says so. Elections
// and restarts take less time.
const watchOutage = 10 * time.Second

// follower receives the changes of one group, from one node after the other, and passes on each
// change exactly once. It belongs to one goroutine.
type follower struct {
	k     *Keyspace
	ks    shard.Keyspace
	group store.GroupID
	q     store.WatchQuery
	seen  *Session // the caller's session when the watch began, and everything since

	begin  uint64   // the revision after which it began
	next   uint64   // the first revision that was not passed on
	since  *Session // ap: covers all changes of the group that were passed on or skipped
	node   string   // of the current stream, or of the last
	stream *transport.WatchStream
	wait   time.Duration // before the next attempt to connect; 0 after a stream has worked

	outages   chan error // of the Watch
	downSince time.Time  // when the last working stream ended, or the outage was last reported; zero while one works
}

// follow establishes a watch of one group. ctx limits that, and life how long the watch goes on.
func (k *Keyspace) follow(life, ctx context.Context, ks shard.Keyspace, n uint32, q store.WatchQuery, o options) (*follower, error) {
	if ks.Mode == store.CP && o.since != nil {
		return nil, invalid("a watch of a cp keyspace goes on at a revision", "the one behind the last that was seen, as From")
	}
	f := &follower{k: k, ks: ks, group: store.GroupID{Keyspace: ks.ID, Shard: n}, q: q, next: q.From}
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
	switch {
	case err != nil:
		return nil, err
	case ks.Mode == store.AP:
		if err := f.place(o.since); err != nil {
			return nil, err
		}
	default:
		f.next = cmp.Or(q.From, page.Revision+1)
		f.begin = f.next - 1
	}
	return f, f.connect(life, ctx)
}

// position returns a query whose answer says where a watch that begins now starts. It asks for keys of
// the watch, because the user may have no right to others.
func position(q store.WatchQuery) store.Query {
	return store.Query{Prefix: cmp.Or(q.Key, q.Prefix), Limit: 1, KeysOnly: true, Level: store.Causal}
}

// place sets what a watch of an ap keyspace begins after.
func (f *follower) place(since *string) (err error) {
	from := f.seen
	switch {
	case since != nil:
		from, err = f.k.c.resumePosition(*since, f.ks.ID)
	case f.q.From == 1:
		from = &Session{}
	case f.q.From > 1:
		err = invalid(fmt.Sprintf("the watch begins at revision %d, and an ap keyspace has no revisions", f.q.From), "client.Since, or 1")
	}
	if err == nil {
		f.since, err = from.forGroup(f.group)
	}
	if err != nil {
		return err
	}
	// The node counts the writes that the session covers. A session with both a number of closed
	// actors and one of these actors would count its writes twice.
	f.begin, err = f.since.progress(f.group)
	f.next = 1
	return err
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
func (f *follower) run(life context.Context, out chan<- update) {
	begin := update{Change: Change{Group: f.group, Revision: f.begin}}
	for err := f.hand(life, out, begin); life.Err() == nil; err = f.relay(life, out) {
		if err == nil {
			continue // the first stream is open already
		}
		if err = f.reconnect(life, err); err != nil {
			_ = f.hand(life, out, update{err: f.k.explain(f.k.c.forCaller(life, err))})
			return
		}
	}
}

// reconnect opens a new stream after an error, at another node if possible. It returns an error
// that ends the watch.
func (f *follower) reconnect(life context.Context, why error) error {
	for store.AsError(why).Retryable() {
		f.noteOutage(why)
		if err := f.k.c.pause(life, max(f.wait, store.AsError(why).RetryAfter)); err != nil {
			return err
		}
		f.wait = backoff(f.wait)
		ctx, cancel := context.WithTimeout(life, f.k.c.cfg.Timeout)
		why = f.connect(life, ctx)
		cancel()
		if why == nil {
			return nil
		}
	}
	return why
}

// noteOutage reports an outage to the Watch once every watchOutage. It does not wait for a call of Next.
func (f *follower) noteOutage(why error) {
	if f.downSince.IsZero() {
		f.downSince = time.Now()
	}
	if time.Since(f.downSince) < watchOutage {
		return
	}
	f.downSince = time.Now()
	select {
	case f.outages <- &store.Error{
		Code: store.Unavailable, Op: "watch", Keyspace: f.ks.Name, Group: f.group, Cause: why,
		Msg: fmt.Sprintf("no node has served the watch for %v; it keeps trying", watchOutage), Try: "to go on waiting: no change is lost",
	}:
	default:
	}
}

// endOutage notes that the stream works, and withdraws a report that Next has not returned.
func (f *follower) endOutage() {
	if !f.downSince.IsZero() {
		select {
		case <-f.outages: //nolint:errcheck // the report is out of date
		default:
		}
	}
	f.wait, f.downSince = 0, time.Time{}
}

// relay passes on the changes of the stream until that ends.
func (f *follower) relay(life context.Context, out chan<- update) error {
	defer f.stream.Close()
	for {
		r, err := f.stream.Receive()
		if err != nil {
			return transport.AsRead(err)
		}
		c, err := protocol.FromChange(r)
		if err != nil {
			return err
		}
		if f.endOutage(); c.Revision < f.next && (len(c.Events) > 0 || c.Revision+1 < f.next) {
			continue // it was passed on before
		}
		u := update{
			Change: Change{Group: f.group, Revision: c.Revision, Events: c.Events}, entry: c.Entry, deps: c.Deps,
			token: r.GetToken(), since: r.GetSince(),
		}
		if err := f.hand(life, out, u); err != nil {
			return err
		}
		f.next = c.Revision + 1
		if err := f.seen.saw(f.k.c, u); err != nil {
			return err
		}
		if f.since == nil {
			continue
		}
		if err := f.since.passed(f.k.c, u); err != nil {
			return err
		}
	}
}

func (f *follower) hand(life context.Context, out chan<- update, u update) error {
	select {
	case out <- u:
		return nil
	case <-life.Done():
		return store.Expired(life, "somebody to take the change")
	}
}

// connect opens a stream that begins at f.next.
func (f *follower) connect(life, ctx context.Context) error {
	tok, err := f.seen.encodeFor(f.group)
	if err == nil {
		f.stream, f.node, err = f.k.c.dispatch.watch(life, ctx, f.ks, f.request(tok), f.node)
	}
	return err
}

func (f *follower) request(tok []byte) *kvpb.WatchRequest {
	r := protocol.ToWatch(f.q)
	r.Cluster, r.Keyspace, r.KeyspaceId, r.Shard, r.Token = f.k.c.router.Cluster(), f.ks.Name, f.group.Keyspace, f.group.Shard, tok
	r.From = f.next
	if f.since != nil {
		r.From, r.Since = 0, proto.String(f.since.Token())
	}
	if mutant.M26 && f.node != "" {
		r.From, r.Since = 0, nil
	}
	return r
}

// passed adds a change to what the watch has passed, which covers everything that it has read of the
// group.
func (s *Session) passed(c *Client, u update) error {
	if u.since != "" {
		return s.Join(u.since)
	}
	before, err := s.encode()
	if err != nil {
		return err
	}
	return s.read(c.router.Topology(), answer{group: u.Group, entry: u.entry, token: before})
}

// saw adds a change to the session.
func (s *Session) saw(c *Client, u update) error {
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
