package watch

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// feedLinger is how long a feed stays open without subscriptions.
const feedLinger = 10 * time.Second

// errFeedOver ends a feed whose subscribers, if it has any, continue on their own.
var errFeedOver = &store.Error{Code: store.Canceled, Msg: "the feed is over"}

// errNoRoom ends a feed that was rejected as Overloaded. Its subscribers continue on their own, because no node may have
// room for all of them.
var errNoRoom = &store.Error{Code: store.Canceled, Msg: "no node has room for the feed"}

// errStranded ends a feed whose position no reachable replica covers. Each subscriber continues at its checkpoint.
var errStranded = &store.Error{Code: store.Canceled, Msg: "no reachable replica covers the position of the feed"}

// feed is one stream for the watchers of a group that keep up. They have one position, so they share each
// change, each progress notice, and the move to another node.
type feed struct {
	cfg    *Config
	ks     *shard.Keyspace
	group  store.GroupID
	stream atomic.Pointer[transport.FeedStream] // the latest; nil before the first

	mu            sync.Mutex
	down          bool                          // it has lost its stream or is ending, and takes no subscriptions
	subscriptions map[uint64]*subscription      // pending and joined
	byKey         keyindex.Index[*subscription] // joined
	bytes         int                           // the sum of the sizes of the subscriptions
	lastID        uint64
	lastUsed      time.Time           // when a subscription was last removed
	requests      []*kvpb.FeedRequest // that were not sent yet
	hasRequests   chan struct{}       // wakes sendRequests

	// These belong to the goroutine of the feed, which changes them under mu.
	position *Update // the last update that was delivered to all subscribers; nil before the first
	deps     groupDeps
	matched  []*subscription // have events in the change that is being delivered
	toSignal []*subscription // have changes in the message that is being delivered
}

// groupDeps holds the dependencies of a group at the position of a feed. The node sends only how they have changed,
// but a subscriber needs all of them with its next change.
type groupDeps struct {
	all     token.Deps
	encoded store.Deps
	version int // counts the changes of all
}

// takeFrom moves the dependencies of an update to d.
func (d *groupDeps) takeFrom(u *Update) error {
	if len(u.Deps) == 0 && !u.allDeps {
		return nil
	}
	if u.allDeps && !mutant.KeepStreamDependencies {
		d.all = token.Deps{}
	}
	added, err := token.DecodeDeps(u.Deps)
	u.Deps = nil
	d.all = d.all.Join(added)
	d.encoded = d.all.Encode()
	d.version++
	return err
}

func newFeed(cfg *Config, ks *shard.Keyspace, group store.GroupID) *feed {
	return &feed{cfg: cfg, ks: ks, group: group, subscriptions: make(map[uint64]*subscription), hasRequests: make(chan struct{}, 1)}
}

// run serves the subscribers from one node after the other, until there are none or an error ends the feed.
func (f *feed) run(life context.Context) {
	var stream *transport.FeedStream
	var node string
	connect := func(ctx context.Context) error {
		open, err := f.openRequest()
		if err != nil {
			return err
		}
		stream, node, err = f.cfg.Client.OpenFeed(life, ctx, f.ks, open, node)
		switch {
		case errors.Is(err, store.Overloaded):
			return errNoRoom
		case isStranded(f.ks, err):
			return errStranded
		}
		return err
	}
	ctx, cancel := deadline.WithSoft(life, f.cfg.Timeout)
	err := connect(ctx)
	cancel()
	retry := reconnector{cfg: f.cfg, keyspace: f.ks.Name, group: f.group, report: f.setOutage}
	for err == nil {
		err = f.readStream(stream, node, &retry)
		node = cmp.Or(node, store.AsError(err).Node) // only the error names the member of a relayed feed
		f.setDown()
		err = retry.reconnect(life, err, connect)
	}
	if err == errFeedOver {
		err = nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = true
	for _, s := range f.subscriptions {
		f.evict(s, err)
	}
}

// delays reports whether a request that began at the given time waits for a transfer on the feed's connection.
func (f *feed) delays(began time.Time) bool {
	s := f.stream.Load()
	return s != nil && s.Conn.Transfers.Delays(began)
}

// openRequest returns the first request of a stream: the position of the feed, and the joined subscriptions.
func (f *feed) openRequest() (*kvpb.FeedOpen, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down && len(f.subscriptions) == 0 {
		return nil, errFeedOver
	}
	at := cursor{cfg: f.cfg, keyspace: f.ks.Name, group: f.group, seen: f.cfg.Client.NewSession()}
	if f.position != nil {
		if f.ks.Mode == store.AP {
			at.since = f.cfg.Client.NewSession()
		}
		if err := at.advance(f.position.withEvents(nil)); err != nil {
			return nil, err
		}
	}
	position, err := at.request(store.WatchQuery{All: true}, f.down)
	open := &kvpb.FeedOpen{Position: position}
	for _, s := range f.subscriptions {
		switch {
		case !s.joined: // its join is in f.requests
		case s.keys.Prefix:
			open.Watches = append(open.Watches, &kvpb.FeedWatch{Id: s.id, Prefix: s.keys.Text})
		default:
			open.Watches = append(open.Watches, &kvpb.FeedWatch{Id: s.id, Key: s.keys.Text})
		}
	}
	return open, err
}

// setDown refuses the pending subscriptions after a stream has ended. The next stream begins with the others.
func (f *feed) setDown() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down = true
	for _, s := range f.subscriptions {
		if !s.joined {
			f.evict(s, nil)
		}
	}
	f.requests = nil
	f.deps = groupDeps{version: f.deps.version}
}

// setOutage calls setOutage of all inboxes.
func (f *feed) setOutage(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.subscriptions {
		s.inbox.setOutage(err)
	}
}

// enqueue queues a request for the node. The caller holds mu.
func (f *feed) enqueue(r *kvpb.FeedRequest) {
	f.requests = append(f.requests, r)
	wake.Notify(f.hasRequests)
}

// sendRequests sends the queued requests until the stream has ended. readStream returns the reason.
func (f *feed) sendRequests(stream *transport.FeedStream) {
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
		case <-f.hasRequests:
		case <-stream.Context().Done():
			return
		}
	}
}

// readStream delivers the messages of a stream, which it closes, and runs sendRequests meanwhile. It returns the
// error that has ended the stream.
func (f *feed) readStream(stream *transport.FeedStream, node string, retry *reconnector) error {
	f.stream.Store(stream)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer stream.Close()
	sending.Go(func() { f.sendRequests(stream) })
	for {
		r, err := stream.Receive()
		switch {
		case err != nil:
			return transport.AsRead(err)
		case r.GetDisband():
			retry.reset()
			return errFeedOver
		case r.GetError() != nil:
			return protocol.FromError(r.GetError())
		}
		retry.reset()
		if err := f.deliver(r); err != nil {
			return err
		}
		if err := f.cfg.checkLag(stream.Context(), f.ks, f.group, node, lagOf(r)); err != nil {
			return err
		}
	}
}

// deliver puts the updates of a message into the inboxes. It never waits for a subscriber. It returns errFeedOver
// if the feed has been without subscriptions for feedLinger.
func (f *feed) deliver(r *kvpb.FeedResponse) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.signalSubscribers()
	for _, change := range r.GetChanges() {
		u, err := decodeUpdate(f.group, change)
		if err != nil {
			return err
		}
		if err := f.deps.takeFrom(u); err != nil {
			return err
		}
		if u.isNotice() {
			f.deliverNotice(u)
		} else {
			f.deliverChange(u)
		}
		f.position = u
	}
	if r.GetJoined() != nil {
		if err := f.completeJoin(r.GetJoined()); err != nil {
			return err
		}
	}
	f.down = len(f.subscriptions) == 0 && time.Since(f.lastUsed) >= feedLinger
	if f.down {
		return errFeedOver
	}
	return nil
}

// deliverNotice gives a progress notice to all joined subscribers. The caller holds mu.
func (f *feed) deliverNotice(u *Update) {
	for _, s := range f.subscriptions {
		if s.joined {
			s.inbox.putNotice(u)
			s.checkpoint.note(u)
		}
	}
}

// deliverChange gives each event of a change to the subscribers of its key. It evicts a subscriber whose inbox is
// full. The position is still before u then, so the subscriber gets u from its next stream. The caller holds mu.
func (f *feed) deliverChange(u *Update) {
	for i, e := range u.Events {
		for s := range f.byKey.Match(e.Key) {
			if s.events == nil {
				f.matched = append(f.matched, s)
				s.events = u.Events[i : i+1 : i+1] // no copy for a single event
			} else {
				s.events = append(s.events, e)
			}
		}
	}
	for _, s := range f.matched {
		own := u
		needsDeps := s.depsVersion != f.deps.version
		if needsDeps || len(s.events) < len(u.Events) {
			own = u.withEvents(s.events)
		}
		if needsDeps {
			own.Deps, s.depsVersion = f.deps.encoded, f.deps.version
		}
		s.events = nil
		if s.inbox.offer(own) {
			s.checkpoint.note(u)
		} else {
			f.evict(s, nil)
		}
		if !s.needsSignal {
			s.needsSignal = true
			f.toSignal = append(f.toSignal, s)
		}
	}
	clear(f.matched)
	f.matched = f.matched[:0]
}

// signalSubscribers wakes each subscriber once for all changes of a message. The caller holds mu.
func (f *feed) signalSubscribers() {
	for _, s := range f.toSignal {
		s.needsSignal = false
		s.inbox.signal()
	}
	clear(f.toSignal)
	f.toSignal = f.toSignal[:0]
}
