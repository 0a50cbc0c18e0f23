package client

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

const (
	feedLinger = 10 * time.Second // that a feed stays open without members
	feedBytes  = 2 << 20          // of the ranges of a feed, which must fit into one message
	rangeBytes = 32               // that a range costs beside its text
)

// feeds has the feeds of a client. A group has several if one is full, or was down when a watch began.
type feeds struct {
	mu   sync.Mutex
	open map[feedKey][]*feed
}

type feedKey struct {
	group store.GroupID
	user  string // for whom the client of a node asks
	// leader is set for watches that prefer the leader. A feed stays at its node, so a new leader needs another.
	leader string
}

// feed is one stream for the watches of a group that keep up. They have one position, so they share each
// change, each progress notice, and the move to another node. A watch joins with a position of its own, and
// gets the changes in between. It leaves, with the position of the feed, if its inbox is full.
type feed struct {
	d   *direct
	ks  shard.Keyspace
	key feedKey

	mu       sync.Mutex
	down     bool               // it has no stream, and takes no members
	members  map[uint64]*member // also those that wait for the answer to their join
	joined   keyindex.Index[*member]
	bytes    int // see feedBytes
	lastID   uint64
	used     time.Time           // when it last had a member
	requests []*kvpb.FeedRequest // that were not sent yet
	unsent   chan struct{}       // has room for one; receives when there are requests

	// These belong to the goroutine of the feed, which changes them under mu.
	at      *update    // the last change or notice; nil before the first
	deps    token.Deps // of the group, at the last change
	encoded store.Deps
	version int // of deps
	matched []*member
	toWake  []*member // have got changes of the message that is being delivered
}

// member is the place of a watch in a feed.
type member struct {
	feed     *feed
	id       uint64
	keys     keyindex.Range
	inbox    *inbox
	accepted chan bool   // receives the answer to the join
	removed  chan ending // receives when the feed has removed the member

	// These are guarded by the mutex of the feed.
	joined  bool
	waking  bool          // it is in toWake
	version int           // of the dependencies that it has got
	events  []store.Event // of the change that is being delivered
}

// ending says why a member was removed. Without an error it continues after a position.
type ending struct {
	after *update
	err   error
}

// join adds a watch to a feed of its group, which it starts if necessary. It returns nil if the node refuses
// the watch, or does not answer before ctx ends.
func (d *direct) join(ctx context.Context, ks shard.Keyspace, r *kvpb.WatchRequest, in *inbox) *member {
	r.User = protocol.UserOf(ctx)
	m := &member{keys: keyindex.RangeOf(protocol.FromWatch(r)), inbox: in, accepted: make(chan bool, 1), removed: make(chan ending, 1)}
	key := feedKey{group: store.GroupID{Keyspace: ks.ID, Shard: r.GetShard()}, user: r.GetUser()}
	if leaderPreferred(ctx) {
		key.leader = d.c.router.Leader(key.group)
	}
	ctx, span := d.c.childSpan(ctx, "kv.attempt")
	defer tracing.End(span, nil)
	if span != nil {
		span.SetAttributes(tracing.Op.String("watch"), tracing.Group.String(key.group.String()))
	}
	d.feeds.add(d, ks, key, m, &kvpb.FeedJoin{Watch: r, Trace: d.c.traceContext(ctx)})
	select {
	case <-ctx.Done():
	case <-d.c.tasks.Context().Done():
	case <-m.accepted:
	}
	m.feed.mu.Lock()
	defer m.feed.mu.Unlock()
	if !m.joined {
		m.feed.remove(m)
		return nil
	}
	return m
}

// add asks a feed to take the member.
func (fs *feeds) add(d *direct, ks shard.Keyspace, key feedKey, m *member, join *kvpb.FeedJoin) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, f := range fs.open[key] {
		if f.add(m, join) {
			return
		}
	}
	f := &feed{d: d, ks: ks, key: key, members: make(map[uint64]*member), unsent: make(chan struct{}, 1)}
	f.add(m, join)
	if fs.open == nil {
		fs.open = make(map[feedKey][]*feed)
	}
	fs.open[key] = append(fs.open[key], f)
	d.c.tasks.GoLoop(new(sync.WaitGroup), func() {
		defer fs.remove(f)
		life := protocol.WithUser(d.c.tasks.Context(), key.user)
		if key.leader != "" {
			life = preferLeader(life)
		}
		f.run(life)
	})
}

func (fs *feeds) remove(f *feed) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.open[f.key] = slices.DeleteFunc(fs.open[f.key], func(other *feed) bool { return other == f })
	if len(fs.open[f.key]) == 0 {
		delete(fs.open, f.key)
	}
}

// add sends the join of a member, unless the feed is down or full.
func (f *feed) add(m *member, join *kvpb.FeedJoin) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down || f.bytes >= feedBytes {
		return false
	}
	f.lastID++
	m.feed, m.id, join.Id = f, f.lastID, f.lastID
	f.members[m.id], f.bytes = m, f.bytes+rangeBytes+len(m.keys.Text)
	f.request(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Join{Join: join}})
	return true
}

// leave removes the member from its feed.
func (m *member) leave() {
	m.feed.mu.Lock()
	defer m.feed.mu.Unlock()
	m.feed.remove(m)
}

// remove removes a member, unless that has happened. The caller holds mu.
func (f *feed) remove(m *member) {
	if f.members[m.id] == nil {
		return
	}
	delete(f.members, m.id)
	f.joined.Remove(m.keys, m)
	f.bytes, f.used = f.bytes-rangeBytes-len(m.keys.Text), time.Now()
	f.request(&kvpb.FeedRequest{Request: &kvpb.FeedRequest_Leave{Leave: m.id}})
}

// dismiss removes a member and tells it so. The caller holds mu.
func (f *feed) dismiss(m *member, err error) {
	f.remove(m)
	if m.joined {
		m.removed <- ending{f.at, err}
	} else {
		m.accepted <- false
	}
}

// request queues a request. The caller holds mu.
func (f *feed) request(r *kvpb.FeedRequest) {
	f.requests = append(f.requests, r)
	wake.Notify(f.unsent)
}

// errFeedOver ends a feed whose members, if it has any, continue on their own.
var errFeedOver = &store.Error{Code: store.Canceled, Msg: "the feed is over"}

// run serves the members from one node after the other, until there are none or an error ends the feed.
func (f *feed) run(life context.Context) {
	var stream *transport.FeedStream
	var node string
	connect := func(ctx context.Context) error {
		open, err := f.opening()
		if err != nil {
			return err
		}
		node, err = f.d.openStream(ctx, f.ks, f.key.group.Shard, node, func(ctx context.Context, cc *transport.Conn) (came transport.Reach, err error) {
			stream, came, err = cc.OpenFeed(life, ctx, open)
			return came, err
		})
		if errors.Is(err, store.Overloaded) { // no node may have room for all members
			return errFeedOver
		}
		return err
	}
	ctx, cancel := f.d.c.bounded(life, 0)
	err := connect(ctx)
	cancel()
	retry := reconnector{c: f.d.c, keyspace: f.ks.Name, group: f.key.group, report: f.setOutage}
	for err == nil {
		err = f.relay(stream, &retry)
		f.setDown()
		err = retry.reconnect(life, err, connect)
	}
	if err == errFeedOver {
		err = nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = true
	for _, m := range f.members {
		f.dismiss(m, err)
	}
}

// opening returns the first request of a stream: the position of the feed, and the members that have joined.
func (f *feed) opening() (*kvpb.FeedOpen, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	at := cursor{c: f.d.c, ks: f.ks, group: f.key.group, seen: &Session{isBranch: true}}
	if f.down && len(f.members) == 0 {
		return nil, errFeedOver
	}
	if f.at != nil {
		if f.ks.Mode == store.AP {
			at.since = &Session{}
		}
		if err := at.advance(&update{Change: f.at.Change, entry: f.at.entry}); err != nil {
			return nil, err
		}
	}
	position, err := at.request(store.WatchQuery{All: true}, f.down)
	open := &kvpb.FeedOpen{Position: position}
	for _, m := range f.members {
		switch {
		case !m.joined:
		case m.keys.Prefix:
			open.Watches = append(open.Watches, &kvpb.FeedWatch{Id: m.id, Prefix: m.keys.Text})
		default:
			open.Watches = append(open.Watches, &kvpb.FeedWatch{Id: m.id, Key: m.keys.Text})
		}
	}
	return open, err
}

// setDown refuses the members that have not joined yet. The next stream begins with the others.
func (f *feed) setDown() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = true
	for _, m := range f.members {
		if !m.joined {
			f.dismiss(m, nil)
		}
	}
	f.requests, f.deps, f.encoded = nil, token.Deps{}, nil
}

func (f *feed) setOutage(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, m := range f.members {
		m.inbox.setOutage(err)
	}
}

// relay sends the requests and delivers the changes of a stream until that ends.
func (f *feed) relay(stream *transport.FeedStream, retry *reconnector) error {
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stream.Close()
	sending.Go(func() { f.send(stream) })
	for {
		r, err := stream.Receive()
		switch {
		case err != nil:
			return transport.AsRead(err)
		case r.GetDisband():
			retry.worked()
			return errFeedOver
		case r.GetError() != nil:
			return protocol.FromError(r.GetError())
		}
		retry.worked()
		if err := f.deliver(r); err != nil {
			return err
		}
	}
}

// send sends requests until the stream has ended. Receive returns the reason.
func (f *feed) send(stream *transport.FeedStream) {
	for {
		f.mu.Lock()
		requests := f.requests
		f.requests = nil
		f.mu.Unlock()
		for _, r := range requests {
			if stream.SendMsg(r) != nil {
				return
			}
		}
		select {
		case <-f.unsent:
		case <-stream.Context().Done():
			return
		}
	}
}

// deliver puts the changes of a message into the inboxes. It never waits for a member.
func (f *feed) deliver(r *kvpb.FeedResponse) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.wakeMembers()
	for _, change := range r.GetChanges() {
		u, err := updateOf(f.key.group, change)
		if err == nil {
			err = f.deliverUpdate(u)
		}
		if err != nil {
			return err
		}
		f.at = u
	}
	if r.GetJoined() != nil {
		if err := f.accept(r.GetJoined()); err != nil {
			return err
		}
	}
	f.down = len(f.members) == 0 && time.Since(f.used) >= feedLinger
	if f.down {
		return errFeedOver
	}
	return nil
}

// deliverUpdate gives a notice to all members, and each event of a change to the members of its key.
func (f *feed) deliverUpdate(u *update) error {
	if err := f.takeDeps(u); err != nil {
		return err
	}
	if len(u.Events) == 0 {
		for _, m := range f.members {
			if m.joined {
				m.inbox.notice(u)
			}
		}
		return nil
	}
	for i, e := range u.Events {
		for m := range f.joined.Match(e.Key) {
			if m.events == nil {
				f.matched, m.events = append(f.matched, m), u.Events[i:i+1:i+1]
			} else {
				m.events = append(m.events, e)
			}
		}
	}
	for _, m := range f.matched {
		own := u
		if len(m.events) < len(u.Events) || m.version != f.version {
			own = u.withEvents(m.events)
		}
		if m.version != f.version {
			own.deps, m.version = f.encoded, f.version
		}
		if m.events = nil; !m.inbox.offer(own) {
			f.dismiss(m, nil)
		}
		if !m.waking {
			m.waking, f.toWake = true, append(f.toWake, m)
		}
	}
	clear(f.matched)
	f.matched = f.matched[:0]
	return nil
}

// wakeMembers wakes each member once for all changes of a message. The caller holds mu.
func (f *feed) wakeMembers() {
	for _, m := range f.toWake {
		m.waking = false
		m.inbox.signal()
	}
	clear(f.toWake)
	f.toWake = f.toWake[:0]
}

// takeDeps moves the dependencies of a change to the feed. The node tells only how they have changed, and
// each member needs all of them with its next change.
func (f *feed) takeDeps(u *update) error {
	if len(u.deps) == 0 && !u.allDeps {
		return nil
	}
	if u.allDeps && !mutant.KeepStreamDependencies {
		f.deps = token.Deps{}
	}
	news, err := token.DecodeDeps(u.deps)
	f.deps, u.deps = f.deps.Join(news), nil
	f.encoded, f.version = f.deps.Encode(), f.version+1
	return err
}

// accept applies the answer to a join.
func (f *feed) accept(answer *kvpb.FeedJoined) error {
	m := f.members[answer.GetId()]
	if m == nil || m.joined {
		return nil // it has left meanwhile
	}
	if answer.GetPosition() == nil {
		f.dismiss(m, nil)
		return nil
	}
	var updates []*update
	for _, change := range append(answer.GetChanges(), answer.GetPosition()) {
		u, err := updateOf(f.key.group, change)
		if err != nil {
			return err
		}
		updates = append(updates, u)
	}
	f.at = updates[len(updates)-1]
	for _, u := range updates[:len(updates)-1] {
		m.inbox.put(u)
	}
	f.joined.Add(m.keys, m)
	m.joined = true
	m.accepted <- true
	return nil
}
