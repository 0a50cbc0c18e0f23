package watch

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/client/internal/background"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/store"
)

// Client is the part of a client that watches use.
type Client interface {
	// OpenStream opens the stream of one watcher, if possible at another node than last. It returns the node
	// that it has asked last. ctx limits the opening, and life the stream.
	OpenStream(life, ctx context.Context, ks *shard.Keyspace, r *kvpb.WatchRequest, last string) (*transport.WatchStream, string, error)
	// OpenFeed is OpenStream for a feed. If a node relays the feed, it returns a node only with an error.
	OpenFeed(life, ctx context.Context, ks *shard.Keyspace, r *kvpb.FeedOpen, last string) (*transport.FeedStream, string, error)
	// ShouldLeave reports whether a stream should move away from a node that has reported a lag.
	ShouldLeave(ctx context.Context, ks *shard.Keyspace, group store.GroupID, node string, lag time.Duration) bool
	// Backoff returns the wait before the next attempt to connect. last is the previous wait, or 0.
	Backoff(last time.Duration) time.Duration
	// Pause waits for d. It returns an error if ctx ends or the client is closed before.
	Pause(ctx context.Context, d time.Duration) error
	// JoinTimeout returns how long to wait for a feed, so that ctx leaves time to open a stream afterwards.
	JoinTimeout(ctx context.Context) time.Duration
	// TraceJoin starts the span of an attempt to join a feed, and returns it with the trace context for the
	// node. The span is nil if the call is not traced.
	TraceJoin(ctx context.Context, group store.GroupID) (trace.Span, *kvpb.Trace)
	// NewSession returns a session that has seen nothing.
	NewSession() Session
}

// Config configures a Manager.
type Config struct {
	Client  Client
	Router  *route.Router
	Tasks   *background.Group // runs the goroutines of watchers and feeds
	Timeout time.Duration     // of an attempt to connect
	Relayed bool              // all streams go through one node, which chooses the members
}

// Manager creates the watchers of a client, and holds the feeds that they share. It is safe for concurrent use.
type Manager struct {
	cfg     Config
	sharing sharing

	mu    sync.Mutex          // is locked before the mutex of a feed
	feeds map[feedKey][]*feed // a key has several if one is full, or was down when a watcher came
}

// feedKey identifies the watchers that may share a feed.
type feedKey struct {
	group store.GroupID
	user  string // for whom the client of a node asks
	// leader is set for watches that prefer the leader. A feed stays at its node, so a new leader needs another.
	leader string
}

// NewManager returns a manager. Its feeds end when cfg.Tasks is closed.
func NewManager(cfg Config) *Manager {
	return &Manager{cfg: cfg, feeds: make(map[feedKey][]*feed)}
}

// usesFeeds reports whether a watcher of the group should try to join a feed. A relayed feed costs its node twice the
// memory of a single watch, which the node's own client shares with those of other clients. So it needs two watchers.
func (m *Manager) usesFeeds(group store.GroupID) bool {
	return !m.cfg.Relayed || m.sharing.hasSeveral(group)
}

// subscribe subscribes an inbox to a feed, for the keys and from the position of r. It fails if the node
// refuses, or does not answer before ctx ends.
func (m *Manager) subscribe(ctx context.Context, ks *shard.Keyspace, r *kvpb.WatchRequest, in *inbox, p *checkpoint) (*subscription, error) {
	r.User = protocol.UserOf(ctx)
	key := feedKey{group: store.GroupID{Keyspace: ks.ID, Shard: r.GetShard()}, user: r.GetUser()}
	if route.LeaderPreferred(ctx) && !m.cfg.Relayed {
		key.leader = m.cfg.Router.Leader(key.group)
	}
	span, traceContext := m.cfg.Client.TraceJoin(ctx, key.group)
	defer tracing.End(span, nil)

	s := newSubscription(keyindex.RangeOf(protocol.FromWatch(r)), in, p)
	f := m.addToFeed(ks, key, s, &kvpb.FeedJoin{Watch: r, Trace: traceContext})
	defer deadline.ExtendWhile(ctx, f.delays)() // the response has the changes that the watch has missed
	select {
	case <-ctx.Done():
	case <-m.cfg.Tasks.Context().Done():
	case <-s.answered:
	}
	if err := s.confirm(); err != nil {
		return nil, err
	}
	return s, nil
}

// addToFeed adds a pending subscription to a feed with the key, and returns it. It starts a feed if none takes it.
func (m *Manager) addToFeed(ks *shard.Keyspace, key feedKey, s *subscription, join *kvpb.FeedJoin) *feed {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.feeds[key] {
		if f.add(s, join) {
			return f
		}
	}
	f := newFeed(&m.cfg, ks, key.group)
	f.add(s, join)
	m.feeds[key] = append(m.feeds[key], f)
	m.cfg.Tasks.GoLoop(new(sync.WaitGroup), func() {
		defer m.removeFeed(key, f)
		life := protocol.WithUser(m.cfg.Tasks.Context(), key.user)
		if key.leader != "" {
			life = route.PreferLeader(life)
		}
		f.run(life)
	})
	return f
}

func (m *Manager) removeFeed(key feedKey, f *feed) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.feeds[key] = slices.DeleteFunc(m.feeds[key], func(other *feed) bool { return other == f })
	if len(m.feeds[key]) == 0 {
		delete(m.feeds, key)
	}
}
