package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/frontend/webui"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/telemetry"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/budget"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Node is one member of a cluster.
type Node struct {
	cfg          Config
	engine       *engine.Engine
	memory       memory
	disk         engine.Pace // of a node that takes faults
	diskFailures engine.Trouble
	certs        *certs.Files                       // nil: nothing is encrypted
	gossipKeys   atomic.Pointer[catalog.GossipKeys] // in use; nil if there are none yet
	skew         atomic.Int64                       // of its wall clock, in nanoseconds, on a node that takes faults
	endpoint     *link.Endpoint
	http         *gateway.HTTP    // or nil
	web          *gateway.HTTP    // or nil
	api          *gateway.HTTP    // or nil
	redis        *gateway.HTTP    // or nil
	files        *link.ConnBudget // for the connections of clients at all addresses
	buffers      *budget.Budget   // for large requests and unread answers at all addresses
	logins       *webui.Logins    // of the page; nil: it is open to everybody
	book         *book

	metrics  *metrics
	tracing  *telemetry.Tracing
	traffic  rpc.Traffic
	circuits circuits

	id identity // Run completes it, before anything else starts

	*parts
	*life
	groups   *groups
	deps     *deps
	sessions *sessions
	held     storedGroups
	runs     *runs
	topology atomic.Pointer[shard.Topology]

	refreshing sync.Mutex // of topology
}

// life is the progress of a node from its start to its end.
type life struct {
	joined   atomic.Bool   // parts is set
	alone    atomic.Bool   // it has started its cluster, and no other node has joined
	ready    chan struct{} // closed when it serves for the first time
	once     sync.Once     // of ready
	known    atomic.Bool   // the catalog's majority has its record
	heard    chan struct{} // closed when its copy of the catalog is known to be fresh
	ending   atomic.Bool   // it is being stopped
	draining atomic.Bool   // it leads nothing any more
	drain    chan struct{} // closed when draining is set
	stuck    firstError    // a replica cannot be ended, and so neither can the node
}

func newLife() *life {
	return &life{ready: make(chan struct{}), heard: make(chan struct{}), drain: make(chan struct{})}
}

// drained returns a channel that is closed when the drain of the node begins, or nil if it has
// begun.
func (l *life) drained() <-chan struct{} {
	if l.draining.Load() {
		return nil
	}
	return l.drain
}

// parts are the components that exist once the cluster of the node is known.
type parts struct {
	mux     *cp.Mux
	pool    *rpc.Pool
	own     *client.Client // the node's own way into the cluster, from where it stands
	system  *cp.Replica    // of the catalog's group
	catalog *catalog.Catalog
	members *membership.Members
	server  *rpc.Server
}

// Open opens the node's storage and sockets. It returns an error for a bad configuration, and for a
// directory or a port in use, before it writes anything. If the disk is full it may wait for space,
// and logs that.
func Open(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, book: newBook(), life: newLife(), memory: newMemory(), files: link.NewClientBudget(link.MaxFiles())}
	n.buffers = budget.New(cfg.Network.Buffers, stallTime)
	n.metrics = &metrics{Metrics: telemetry.NewMetrics(n.collect), requests: telemetry.NewRequests()}
	n.tracing = telemetry.NewTracing(cfg.Node, cfg.Spans)
	n.groups = &groups{node: n, open: make(map[store.GroupID]*group)}
	n.deps, n.sessions = newDeps(), newSessions(n)
	n.topology.Store(&shard.Topology{Node: cfg.Node})
	var err error
	if err = n.openCerts(); err != nil {
		return nil, err
	}
	if n.certs != nil {
		n.logins = webui.NewLogins(cfg.Node)
	}
	if err = n.openListeners(); err != nil {
		return nil, err
	}
	n.book.met = n.endpoint.Met
	answered := func() {}
	n.engine, err = engine.Open(engine.Config{
		Dir: cfg.Data, FS: n.storage(), MemTable: cfg.Storage.MemTable, Cache: cfg.Storage.Cache,
		OnFull: func(err error) {
			answered = n.answerFull()
			cfg.Logger.Warn("the disk is full: free space, and the start goes on", "node", cfg.Node, "data", cfg.Data, "error", err)
		},
	})
	answered()
	if err != nil {
		return nil, errors.Join(err, n.closeListeners())
	}
	n.held, n.runs = openStoredGroups(n.engine), openRuns(n.engine)
	if n.id, err = loadIdentity(n.engine, cfg.Node); err != nil {
		return nil, errors.Join(err, n.engine.Close(), n.closeListeners())
	}
	n.id.Start = startAfter(n.id.Start, cfg.Clock())
	n.introduce()
	return n, nil
}

// answerFull serves health over HTTP while the node waits for space, until the returned function is
// called.
func (n *Node) answerFull() (stop func()) {
	if n.http == nil {
		return func() {}
	}
	h := gateway.Health{
		Node: n.cfg.Node, Groups: []gateway.GroupHealth{},
		Reasons: []string{"the disk is full: free space at " + n.cfg.Data + ", and the start goes on"},
	}
	return n.http.Answer(gateway.Watched{Health: func() gateway.Health { return h }}.Handler())
}

// introduce tells the link which process of which node this is. A member calls it when its
// directory has the number of the start: see appear.
func (n *Node) introduce() {
	if n.id.Cluster != "" && !n.id.saved {
		return
	}
	n.endpoint.Introduce(link.Introduction{
		Cluster: n.id.Cluster, Start: n.id.Start, Resolve: n.book.resolve,
		Follows: n.id.follows, Remember: n.remember,
		DuplicateNode: func(t link.DuplicateNode) {
			n.cfg.Logger.Warn("two processes of one node were met, and the later one is refused",
				"node", t.Node, "kept", t.KeptAddr, "refused", t.RefusedAddr)
		},
		OtherCluster: n.reportOtherCluster,
	})
}

// storage returns the file system of the node's engine. With AllowFaults it can be made slow and
// failing, and a real disk can lose what was not synced.
func (n *Node) storage() vfs.FS {
	if n.cfg.AllowFaults {
		return engine.Slow(engine.Failing(cmp.Or(n.cfg.Storage.FS, engine.Volatile(n.cfg.Data)), &n.diskFailures), &n.disk)
	}
	return n.cfg.Storage.FS
}

func (n *Node) openListeners() (err error) {
	if n.endpoint, err = n.openListener(); err != nil {
		return err
	}
	if n.cfg.Network.Admin != "" {
		n.http, err = n.listenHTTP("--admin", n.cfg.Network.Admin, tls.RequestClientCert)
	}
	if n.cfg.Network.Web != "" && err == nil {
		n.web, err = n.listenHTTP("--web", n.cfg.Network.Web, tls.NoClientCert)
	}
	if n.cfg.Network.API != "" && err == nil {
		n.api, err = n.listenHTTP("--api", n.cfg.Network.API, tls.RequestClientCert)
	}
	if n.cfg.Network.Redis != "" && err == nil {
		n.redis, err = n.listenHTTP("--redis", n.cfg.Network.Redis, tls.RequestClientCert)
	}
	if err != nil {
		return errors.Join(err, n.closeListeners())
	}
	return nil
}

// limited counts a connection that was closed or refused because of a limit.
func (n *Node) limited(limit, remote string) {
	if count := n.metrics.limited.Count(limit); count > 0 {
		n.cfg.Logger.Warn("too many connections: the longest silent are closed, or new ones refused",
			"node", n.cfg.Node, "limit", limit, "connections", count, "last", remote)
	}
}

func (n *Node) closeListeners() error {
	err := n.endpoint.Close()
	for _, h := range []*gateway.HTTP{n.http, n.web, n.api, n.redis} {
		if h != nil {
			err = errors.Join(err, h.Close())
		}
	}
	return err
}

func (n *Node) openListener() (*link.Endpoint, error) {
	if n.cfg.Network.Endpoint != nil {
		return n.cfg.Network.Endpoint, nil
	}
	endpoint, err := link.Listen(link.Config{
		Node: n.cfg.Node, Listen: n.cfg.Network.Listen, Gossip: n.cfg.Network.Gossip,
		Advertise: n.cfg.Network.Advertise, AdvertiseGossipPort: n.cfg.Network.AdvertiseGossipPort,
		Resolve: n.book.resolve, TLS: n.tls(), AcceptPlain: n.cfg.Network.AcceptPlain == AcceptPlainAll, Faults: n.cfg.AllowFaults, Hold: true,
		Expelled: n.expelled, Budget: n.files,
		Events: link.Events{
			Refused: func(remote string, err error) {
				n.cfg.Logger.Debug("connection refused", "remote", remote, "error", err)
			},
			Limited: n.limited,
		},
	})
	if err == nil {
		n.logAdvertised(endpoint.Addr())
	}
	return endpoint, err
}

// logAdvertised logs the address that others get if the node listens at every address of its
// machine.
func (n *Node) logAdvertised(addr string) {
	host, _, _ := net.SplitHostPort(n.cfg.Network.Listen) // it was bound
	ip, err := netip.ParseAddr(host)
	if n.cfg.Network.Advertise == "" && (host == "" || err == nil && ip.IsUnspecified()) {
		n.cfg.Logger.Warn("the node listens at every address of this machine; --advertise chooses the one that others are told", "node", n.cfg.Node, "told", addr)
	}
}

// Ready returns a channel that is closed when the node first serves: it knows the catalog and as
// many nodes as it expects, and all its replicas have caught up.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Addr returns the address at which others reach the node.
func (n *Node) Addr() string { return n.endpoint.Addr() }

// Run runs the node until ctx ends, and then returns nil, or until the node cannot go on. It closes
// everything that Open has opened, except after cp.ErrStuck: then a disk or Raft does not respond,
// and the process should exit.
func (n *Node) Run(ctx context.Context) error {
	watched := start(context.WithoutCancel(ctx), new(firstError), n.serveHTTP, n.servePage, n.serveAPI)
	defer watched.cancel()
	commands := start(context.WithoutCancel(ctx), new(firstError), n.serveRedis)
	defer commands.cancel()
	err := n.enterCluster(ctx)
	if err == nil {
		n.parts, err = n.assemble(ctx)
	}
	if err == nil {
		n.joined.Store(true)
		err = n.serve(ctx)
	}
	if errors.Is(err, cp.ErrStuck) {
		return err
	}
	commands.stop()
	if n.parts != nil {
		err = errors.Join(err, n.own.Close(), n.pool.Close())
	}
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil
	}
	watched.stop()
	closed := n.endpoint.Close()
	n.runs.close()
	return errors.Join(n.explainDamage(err), closed, n.memory.close(), n.engine.Close())
}

// explainDamage returns err or, if the node ended because its disk is full or damaged, an error
// that says so.
func (n *Node) explainDamage(err error) error {
	if err != nil && (engine.IsFull(err) || engine.IsFull(n.engine.Err())) {
		return &store.Error{
			Code: store.Unavailable, Node: n.cfg.Node, Cause: err, Msg: "the disk of " + n.cfg.Data + " is full",
			Try: "free space there and start the node again; nothing that it acknowledged is lost",
		}
	}
	found := errors.Is(err, engine.ErrCorrupt) || errors.Is(n.engine.Err(), engine.ErrCorrupt)
	if err == nil || !found || errors.Is(err, store.Corrupt) {
		return err
	}
	return &store.Error{
		Code: store.Corrupt, Node: n.cfg.Node, Cause: err,
		Msg: "the data directory " + n.cfg.Data + " does not read as it was written", Try: engine.TryAnew,
	}
}

// assemble creates the parts of the node without running them. The catalog's replica comes last,
// because only its Run closes it.
func (n *Node) assemble(ctx context.Context) (p *parts, err error) {
	p = &parts{mux: cp.NewMux(n.endpoint)}
	dial := func(ctx context.Context, name string) (net.Conn, error) { return n.endpoint.Dial(ctx, name, link.RPC) }
	calls := func(ctx context.Context, name string) (net.Conn, error) {
		return n.endpoint.Dial(ctx, name, link.Calls)
	}
	p.pool = rpc.NewPool(ctx, rpc.Dials{Server: dial, Calls: calls}, n.cfg.Node, n.id.Cluster)
	p.pool.Tap = n.tapPort()
	p.server = rpc.NewServer(n.services())
	local := p.server.Local(ctx, n.endpoint.Listener(link.RPC).Addr())
	p.own, err = client.Open(tap.WithPort(protocol.WithLocal(ctx, local), n.tapPort()), client.Config{
		Seeds: []string{n.cfg.Node}, Near: n.cfg.Node, Zone: n.cfg.Zone,
		TracerProvider: tracing.OnlyBelow(n.tracing.Provider()), Observe: client.Observer{Breaker: n.circuits.changed},
		Dial: func(ctx context.Context, name, _ string) (net.Conn, error) {
			if name == "" {
				name = n.cfg.Node
			}
			return dial(ctx, name)
		},
	})
	if err != nil {
		return nil, errors.Join(err, p.pool.Close())
	}
	defer func() {
		if err != nil {
			p, err = nil, errors.Join(err, p.own.Close(), p.pool.Close())
		}
	}()
	p.members, err = membership.Open(membership.Config{
		Cluster: n.id.Cluster, Endpoint: n.endpoint, Peers: n.book.names, Profile: n.cfg.Timing.Membership,
		Keys: n.firstGossipKeys(), Plain: n.withoutTLS(),
		Meta: nodeMeta{start: n.id.Start, written: n.id.Start}.encode(), Events: membership.Events{Joined: n.noteMember},
	})
	if err != nil {
		return p, err
	}
	var founders []string
	if n.id.Founder {
		founders = []string{n.cfg.Node}
	}
	if p.system, err = n.openCP(p, store.CatalogGroup, founders); err != nil {
		return p, err
	}
	p.catalog = catalog.New(p.system, majority{p.own, p.own.Keyspace(store.CatalogName)})
	kvpb.RegisterFrontServer(p.server, gateway.New(p.own, n.tracing.Begin))
	return p, nil
}

// serve runs the parts and finally stops them in order: the replicas first, so that requests in
// progress are answered; then the catalog, the servers and the rest.
func (n *Node) serve(ctx context.Context) error {
	base := context.WithoutCancel(ctx)
	var failed firstError
	servers := start(base, &failed,
		func(ctx context.Context) error { return n.mux.Run(ctx) },
		func(context.Context) error { return n.serveRPC() },
		func(ctx context.Context) error {
			return rpc.ServeCalls(ctx, n.endpoint.Listener(link.Calls), n.services())
		},
	)
	system := start(base, &failed, n.system.Run)
	work := start(base, &failed,
		n.catalog.Follow,
		n.followCatalog,
		n.gossip,
		n.groups.follow,
		n.manageCatalog,
		n.announce,
		n.findSeeds,
		n.awaitCurrentCatalog,
		n.balance,
		n.dropSettled,
		n.sessions.jobs.run,
		n.sessions.tidy,
		n.closeActors,
		n.renewStart,
		n.watchCerts,
	)
	select {
	case <-ctx.Done():
	case <-failed.happened():
	case <-n.engine.Failed():
		failed.set(n.engine.Err())
	case <-n.stuck.happened():
		failed.set(n.stuck.err())
	case <-n.endpoint.Expelled():
	}
	if errors.Is(failed.err(), cp.ErrStuck) {
		return failed.err() // what hangs cannot be stopped
	}
	n.ending.Store(true)
	n.cfg.Logger.Info("stopping", "node", n.cfg.Node)
	work.stop()
	system.stop()
	n.server.Stop()
	servers.stop()
	if err := n.endpoint.Err(); err != nil {
		return err // whatever else failed did so because the endpoint is closed
	}
	return failed.err()
}

// serveHTTP serves health and metrics over HTTP until ctx ends. The node goes on if that fails.
func (n *Node) serveHTTP(ctx context.Context) error {
	if n.http == nil {
		return nil
	}
	w := gateway.Watched{Health: n.Health, Metrics: n.forCertified(n.metrics.Handler())}
	if err := n.http.Serve(ctx, w.Handler(), slog.NewLogLogger(n.cfg.Logger.Handler(), slog.LevelError)); err != nil {
		n.cfg.Logger.Error("the admin address is not served any more", "node", n.cfg.Node, "error", err)
	}
	return nil
}

func (n *Node) services() rpc.Config {
	return rpc.Config{
		Node: n, Admin: n, Sessions: n.sessions, Traffic: &n.traffic, Limits: n.cfg.Limits, Memory: n.buffers, Access: n.rights(), Expelled: n.expelled,
		AcceptPlain: n.cfg.Network.AcceptPlain != "", Audit: n.audit,
		Served: func(s rpc.Served) {
			n.metrics.requests.Served(s.Keyspace, s.Op, s.Level, s.Err, string(s.Limit), s.Took)
		},
		Begin: n.tracing.Begin, Tap: n.tapPort(),
		Panicked: func(ctx context.Context, value any, stack []byte) {
			n.metrics.panics.Add(1)
			n.cfg.Logger.ErrorContext(ctx, "a handler panicked", "value", value, "stack", string(stack))
		},
	}
}

func (n *Node) serveRPC() error {
	if err := n.server.Serve(n.endpoint.Listener(link.RPC)); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("node: serve: %w", err)
	}
	return nil
}
