package watch

import (
	"context"
	"errors"
	"time"

	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// A watcher with a stream of its own tries to join a feed at intervals that grow from minRejoin to maxRejoin.
const minRejoin, maxRejoin = time.Second, time.Minute

// errUnsubscribed is retryable, so that a watcher connects again after its feed has removed it.
var errUnsubscribed = &store.Error{Code: store.Unavailable, Msg: "the watch has left its feed"}

// errMakesRoom is retryable, so that a watcher connects again after it has closed its stream in favor of a feed.
var errMakesRoom = &store.Error{Code: store.Unavailable, RetryAfter: releaseTime, Msg: "the watch has closed its stream in favor of a feed"}

// groupWatcher gets the changes of one group into the inbox of a Watcher. While it is connected, it has either a
// subscription or a stream. It belongs to one goroutine.
type groupWatcher struct {
	manager *Manager
	ks      *shard.Keyspace
	query   store.WatchQuery
	inbox   *inbox
	cursor  cursor // stands still during a subscription
	retry   reconnector

	memory protocol.WatchMemory // may be nil
	credit int64                // bytes of it for the next change
	lacks  int64                // bytes for which charge has found no room

	checkpoint *checkpoint
	stranded   bool // ap: the reachable replicas lack writes that the cursor covers

	subscription *subscription
	stream       *transport.WatchStream
	node         string        // of the current stream, or of the last
	rejoinAfter  time.Duration // see minRejoin
}

// newGroupWatcher returns a watcher that is not connected. The caller must run it or close it.
func newGroupWatcher(m *Manager, opts Options, start Start, in *inbox) *groupWatcher {
	m.sharing.count(start.Group, 1)
	ks, next := opts.Keyspace, start.Revision+1
	var first *checkpoint
	if ks.Mode == store.AP {
		first = &checkpoint{seen: start.Seen.Token(), since: start.Since.Token()}
		next = 1 // the node skips the writes that start.Since covers
	}
	return &groupWatcher{
		manager: m, ks: ks, query: opts.Query, inbox: in, rejoinAfter: minRejoin, checkpoint: first, memory: opts.Memory,
		cursor: cursor{cfg: &m.cfg, keyspace: ks.Name, group: start.Group, seen: start.Seen, next: next, since: start.Since},
		retry:  reconnector{cfg: &m.cfg, keyspace: ks.Name, group: start.Group, report: in.setOutage},
	}
}

// run keeps a connected watcher connected until life ends, or an error ends the watch.
func (g *groupWatcher) run(life context.Context) {
	defer g.close()
	connect := func(ctx context.Context) error { return g.connect(life, ctx) }
	for life.Err() == nil {
		var err error
		if g.subscription != nil {
			g.dropCredit()
			err = g.awaitRemoval(life)
		} else {
			err = g.readStream(life)
		}
		if err == errPaused {
			err = g.awaitMemory(life)
		}
		if err != nil {
			err = g.retry.reconnect(life, err, connect)
		}
		if err != nil {
			g.inbox.put(&Update{Err: err})
			return
		}
	}
}

// connect subscribes to a feed, or else opens a stream. ctx limits that, and life the stream.
func (g *groupWatcher) connect(life, ctx context.Context) error {
	switch {
	case g.stranded: // it avoids feeds, where its wait would delay the joins of others
		earlier, err := g.checkpoint.rewind(g.cursor)
		if err == nil {
			err = g.openStream(life, ctx, earlier)
		}
		if err == nil {
			g.inbox.put(&Update{Group: earlier.group, rewound: true})
		}
		if err == nil || store.AsError(err).Retryable() {
			return err
		}
	case g.subscribe(ctx) == nil:
		g.retry.reset()
		return nil
	}
	return g.openStream(life, ctx, g.cursor)
}

// request returns the request for a stream that starts at a position. A migrated ap keyspace takes an empty
// position for one of its earlier groups, so the request asks for the first write instead.
func (g *groupWatcher) request(at cursor) (*kvpb.WatchRequest, error) {
	r, err := at.request(g.query, g.node != "")
	if err != nil || g.ks.OriginID == 0 || r.Since == nil {
		return r, err
	}
	since, err := token.Parse(r.GetSince())
	if err == nil && since.For(at.group, store.Monotonic) == nil {
		r.From, r.Since = 1, nil
	}
	return r, err
}

// openStream opens a stream at a position. If it succeeds, it moves the cursor there.
func (g *groupWatcher) openStream(life, ctx context.Context, at cursor) error {
	r, err := g.request(at)
	if err != nil {
		return err
	}
	if wait := g.manager.sharing.reservedFor(); wait > 0 {
		if err := g.manager.cfg.Client.Pause(ctx, wait); err != nil {
			return err
		}
	}
	g.stream, g.node, err = g.manager.cfg.Client.OpenStream(life, ctx, g.ks, r, g.node)
	if err == nil {
		g.cursor, g.stranded = at, false
	}
	g.stranded = g.stranded || isStranded(g.ks, err)
	return err
}

// isStranded reports whether a stream was rejected because ap replicas lack writes before its start.
func isStranded(ks *shard.Keyspace, err error) bool {
	return ks.Mode == store.AP && errors.Is(err, store.SessionUnreachable)
}

// subscribe tries to subscribe to a feed at the cursor. After any error the watcher needs a stream of its own.
func (g *groupWatcher) subscribe(ctx context.Context) error {
	if !g.manager.usesFeeds(g.cursor.group) {
		return errNotJoined
	}
	r, err := g.request(g.cursor)
	if err != nil {
		return err
	}
	ctx, cancel := deadline.WithSoft(ctx, g.manager.cfg.Client.JoinTimeout(ctx))
	defer cancel()
	g.subscription, err = g.manager.subscribe(ctx, g.ks, r, g.inbox, g.checkpoint)
	if err == nil {
		g.rejoinAfter = minRejoin
	}
	return err
}

// close disconnects the watcher permanently.
func (g *groupWatcher) close() {
	g.disconnect()
	g.manager.sharing.count(g.cursor.group, -1)
}

// disconnect cancels the subscription, or closes the stream.
func (g *groupWatcher) disconnect() {
	if g.subscription != nil {
		g.subscription.cancel()
	}
	if g.stream != nil {
		g.stream.Close()
	}
	g.subscription, g.stream = nil, nil
}

// awaitRemoval waits while the feed fills the inbox. When the feed has removed the subscription, it moves the
// cursor to the position of the feed, and waits for room in the inbox. It always returns an error.
func (g *groupWatcher) awaitRemoval(life context.Context) error {
	defer g.disconnect()
	var removed removal
	select {
	case <-life.Done():
		return contract.Expired(life, "a change")
	case removed = <-g.subscription.removed:
	}
	g.stranded = removed.err == errStranded
	if removed.err != nil && removed.err != errNoRoom && !g.stranded {
		return removed.err
	}
	g.retry.reset()
	if err := g.cursor.advance(removed.position); err != nil {
		return err
	}
	if err := g.inbox.awaitRoom(life); err != nil {
		return err
	}
	return errUnsubscribed
}

// readStream fills the inbox from the stream, which it closes. It returns nil if the watcher has subscribed to a
// feed, and otherwise the error that has ended the stream.
func (g *groupWatcher) readStream(life context.Context) error {
	stream := g.stream
	defer stream.Close()
	g.stream = nil
	lastJoin := time.Now()
	for {
		r, err := stream.Receive()
		if err != nil {
			return transport.AsRead(err)
		}
		u, err := decodeUpdate(g.cursor.group, r)
		if err != nil {
			return err
		}
		g.retry.reset()
		if err := g.manager.cfg.checkLag(life, g.ks, g.cursor.group, g.node, time.Duration(r.GetLagNs())); err != nil {
			return err
		}
		if g.cursor.hasPassed(u) {
			continue
		}
		if !g.charge(u) {
			return errPaused
		}
		if err := g.inbox.awaitRoom(life); err != nil {
			return err
		}
		g.inbox.put(u)
		g.checkpoint.note(u)
		if err := g.cursor.advance(u); err != nil {
			return err
		}
		if time.Since(lastJoin) >= g.rejoinAfter && g.inbox.hasRoom() && g.manager.usesFeeds(g.cursor.group) {
			if err := g.rejoin(life); err != nil || g.subscription != nil {
				return err
			}
			lastJoin = time.Now()
		}
	}
}

// rejoin tries to replace the stream by a subscription. It returns errMakesRoom if the stream must be closed for that:
// the streams of this client may have filled the node, and would otherwise never become a feed.
func (g *groupWatcher) rejoin(life context.Context) error {
	g.rejoinAfter = min(2*g.rejoinAfter, maxRejoin)
	if g.subscribe(life) == errNoRoom && g.manager.sharing.hasSeveral(g.cursor.group) {
		g.manager.sharing.reserveRoom()
		return errMakesRoom
	}
	return nil
}
