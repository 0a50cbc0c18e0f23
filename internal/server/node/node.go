package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/telemetry"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/server/node/internal/admin"
	"github.com/dialkv/dialkv/internal/server/node/internal/datadir"
	"github.com/dialkv/dialkv/internal/server/node/internal/frontends"
	"github.com/dialkv/dialkv/internal/server/node/internal/join"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/stage"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// Node is one member of a cluster.
type Node struct {
	cfg Config

	// Open sets these.
	certs     *certs.Files // nil: nothing is encrypted
	endpoint  *link.Endpoint
	frontends *frontends.Servers
	version   *clusterversion.Local
	engine    *engine.Engine
	member    *join.Member
	book      *peers.Book
	files     *link.ConnBudget // for the connections of clients at all addresses
	buffers   *budget.Budget   // for large requests and unread answers at all addresses
	faults    admin.Faults
	handlers  handlers

	metrics  *metrics
	tracing  *telemetry.Tracing
	traffic  rpc.Traffic
	circuits circuits

	*parts // Run sets it

	joined atomic.Bool   // parts is set
	ready  chan struct{} // closed when the node serves for the first time
	once   sync.Once     // of ready
	ending atomic.Bool   // the node is being stopped

	catchUp, apCatchUp catchUpGate // of Health and of APHealth
}

// Open opens the node's storage and sockets. It returns an error for a bad configuration, and for a
// directory or a port in use, before it writes anything. It refuses a directory that has lost data: see
// datadir.Open. If the disk is full it may wait for space, and logs that.
func Open(cfg Config) (*Node, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	n := &Node{cfg: cfg, book: peers.NewBook(), ready: make(chan struct{}), files: link.NewClientBudget(link.MaxFiles())}
	n.cfg.Clock = n.faults.Clock(cfg.Clock)
	n.buffers = budget.New(cfg.Network.Buffers, stallTime)
	n.metrics = &metrics{requests: telemetry.NewRequests()}
	n.tracing = telemetry.NewTracing(cfg.Node, cfg.Spans)
	err := n.openCerts()
	if err != nil {
		return nil, err
	}
	if n.endpoint, err = n.openListener(); err != nil {
		return nil, err
	}
	n.book.Met, n.book.NamesOnly = n.endpoint.Met, cfg.Trial
	n.frontends, err = frontends.Listen(frontends.Config{
		Node: cfg.Node, Admin: cfg.Network.Admin, Web: cfg.Network.Web, API: cfg.Network.API, Redis: cfg.Network.Redis,
		RedisKeyspace: cfg.Network.RedisKeyspace, PlainHTTP: cfg.Network.PlainHTTP, AllowFaults: cfg.AllowFaults, PageJudge: cfg.PageJudge,
		Hosts: cfg.Network.HTTPHosts, Endpoint: n.endpoint, Certs: n.certs, RPC: n.services(), Files: n.files, Buffers: n.buffers,
		Memory: cfg.Memory, Health: n.Health, APHealth: n.APHealth, Metrics: n.Metrics(), Profiles: cfg.Profiles,
		Limited: n.limited, Failed: n.logOverload, Clock: n.cfg.Clock, Logger: cfg.Logger,
	})
	if err != nil {
		return nil, errors.Join(err, n.endpoint.Close())
	}
	var id datadir.Identity
	if n.engine, id, err = n.openDirectory(); err != nil {
		return nil, errors.Join(err, n.endpoint.Close(), n.frontends.Close())
	}
	n.version = clusterversion.NewLocal(clusterversion.Oldest)
	n.member = join.New(join.Config{
		Node: cfg.Node, Zone: cfg.Zone, Data: cfg.Data, Seeds: cfg.Join, NewCluster: cfg.NewCluster, DialSeed: n.cfg.Network.DialSeed,
		AdminAddr: n.AdminAddr, Engine: n.engine, Identity: id, Endpoint: n.endpoint, Certs: n.certs, Book: n.book, Clock: n.cfg.Clock, Logger: cfg.Logger,
		Version: n.version, OldFormat: cfg.OldFormat, Trial: cfg.Trial, Moved: n.refresh, Recorded: n.checkReady,
	})
	return n, nil
}

// openDirectory opens the node's storage. With AllowFaults it can be made slow and failing, and a real disk
// can lose what was not synced.
func (n *Node) openDirectory() (*engine.Engine, datadir.Identity, error) {
	cfg, fs := n.cfg, n.cfg.Storage.FS
	if cfg.AllowFaults {
		fs = n.faults.Disk(cmp.Or(fs, engine.Volatile(cfg.Data)))
	}
	answered := func() {}
	defer func() { answered() }()
	e, id, err := datadir.Open(engine.Config{
		Dir: cfg.Data, FS: fs, MemTable: cfg.Storage.MemTable, Cache: cfg.Storage.Cache,
		CheckCaches: cfg.Storage.CheckCaches,
		OpenFiles:   link.MaxFiles() / 16 * 3, // see link.NewClientBudget
		OnFull: func(err error) {
			if cfg.Storage.FS == nil {
				err = errors.Join(err, datadir.TrimLogs(cfg.Data))
			}
			answered = n.frontends.AnswerFull(cfg.Data)
			cfg.Logger.Warn("the disk is full: free space, and startup will continue", "node", cfg.Node, "data", cfg.Data, "error", err)
		},
	}, cfg.Node)
	if id.Restored {
		cfg.Logger.Warn("identity.json is missing or damaged, and is written again from its copy in the database", "node", cfg.Node, "data", cfg.Data)
	}
	return e, id, err
}

func (n *Node) openListener() (*link.Endpoint, error) {
	if n.cfg.Network.Endpoint != nil {
		return n.cfg.Network.Endpoint, nil
	}
	endpoint, err := link.Listen(link.Config{
		Node: n.cfg.Node, Listen: n.cfg.Network.Listen, Gossip: n.cfg.Network.Gossip,
		Advertise: n.cfg.Network.Advertise, AdvertiseGossipPort: n.cfg.Network.AdvertiseGossipPort,
		Resolve: n.book.Resolve, TLS: n.tls(), AcceptPlain: n.cfg.Network.AcceptPlain == AcceptPlainAll, Faults: n.cfg.AllowFaults, Hold: true,
		PlainClients: n.cfg.Network.AcceptPlain != "", NoForwarding: n.cfg.Network.NoForwarding,
		Expelled: n.expelled, MayBeDead: n.mayBeDead, Budget: n.files,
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

// limited counts a connection that was closed or refused because of a limit.
func (n *Node) limited(limit, remote string) {
	if count := n.metrics.limited.Count(limit); count > 0 {
		n.cfg.Logger.Warn("too many connections: the longest silent are closed, or new ones refused",
			"node", n.cfg.Node, "limit", limit, "connections", count, "last", remote)
	}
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

// AdminAddr returns the address for health and metrics, or "". It begins with https:// if the server
// uses TLS.
func (n *Node) AdminAddr() string { return n.frontends.AdminAddr() }

// Metrics returns a handler that serves the metrics of the node.
func (n *Node) Metrics() http.Handler { return telemetry.MetricsHandler(n.collect) }

// WebAddr returns the address of the page, or "".
func (n *Node) WebAddr() string { return n.frontends.WebAddr() }

// APIAddr returns the address of the HTTP API, or "".
func (n *Node) APIAddr() string { return n.frontends.APIAddr() }

// RedisAddr returns the address for clients of Redis, or "".
func (n *Node) RedisAddr() string { return n.frontends.RedisAddr() }

// Run runs the node until ctx ends, and then returns nil, or until the node cannot go on. It closes
// everything that Open has opened, except after cp.ErrStuck: then a disk or Raft does not respond,
// and the process should exit.
func (n *Node) Run(ctx context.Context) error {
	watched := stage.Start(context.WithoutCancel(ctx), nil, n.frontends.ServeAdmin, n.frontends.ServePage, n.frontends.ServeAPI)
	defer watched.Cancel()
	commands := stage.Start(context.WithoutCancel(ctx), nil, n.frontends.ServeRedis)
	defer commands.Cancel()
	seedKeys, err := n.member.Enter(ctx)
	if err == nil {
		n.parts, err = n.assemble(ctx, seedKeys)
	}
	if err == nil {
		n.joined.Store(true)
		n.frontends.Attach(frontends.Backend{Client: n.own, Pool: n.pool, Catalog: n.catalog})
		err = n.serve(ctx)
	}
	if errors.Is(err, cp.ErrStuck) {
		return err
	}
	commands.Stop()
	if n.parts != nil {
		err = errors.Join(err, n.own.Close(), n.pool.Close())
	}
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		err = nil
	}
	watched.Stop()
	closed := errors.Join(n.endpoint.Close(), n.member.Close())
	if n.parts != nil {
		closed = errors.Join(closed, n.replicas.Close())
	}
	return errors.Join(n.explainDamage(err), closed, n.engine.Close())
}

// serve runs the parts. Finally it hands over the leaderships and stops the parts in order: the replicas
// first, so that requests in progress are answered; then the catalog, the servers and the rest.
func (n *Node) serve(ctx context.Context) error {
	base := context.WithoutCancel(ctx)
	failed := stage.NewFirstError()
	servers := stage.Start(base, failed,
		n.mux.Run,
		n.serveRPC,
		func(ctx context.Context) error {
			return rpc.ServeCalls(ctx, n.endpoint.Listener(link.Calls), n.services())
		},
	)
	system := stage.Start(base, failed, n.replicas.System().Run)
	work := stage.Start(base, failed,
		n.catalog.Follow,
		n.topology.Follow,
		func(ctx context.Context) error { return n.gossipKeys.Gossip(ctx, n.members, n.catalog) },
		n.followPlacement,
		n.placement.ManageCatalog,
		func(ctx context.Context) error { return n.member.Announce(ctx, n.catalog) },
		n.member.FindSeeds,
		n.catalog.SyncOnce,
		n.pollReady,
		n.placement.SteerLeaders,
		n.balancer.Run,
		n.sessions.Run,
		n.placement.CloseActors,
		func(ctx context.Context) error { return n.member.RenewIdentity(ctx, n.catalog, n.members) },
		n.watchCerts,
		n.watchDisk,
		n.links.Watch,
		n.quotas.Run,
		n.migrations.AbortOrphans,
		n.engine.WatchFiles,
	)
	select {
	case <-ctx.Done():
	case <-failed.Done():
	case <-n.engine.Failed():
		failed.Set(n.engine.Err())
	case <-n.replicas.Fatal().Done():
		failed.Set(n.replicas.Fatal().Err())
	case <-n.endpoint.Expelled():
	}
	if errors.Is(failed.Err(), cp.ErrStuck) {
		return failed.Err() // what hangs cannot be stopped
	}
	n.ending.Store(true)
	n.cfg.Logger.Info("stopping", "node", n.cfg.Node)
	if failed.Err() == nil && n.endpoint.Err() == nil {
		n.placement.Resign(base)
	}
	work.Stop()
	system.Stop()
	n.server.Stop()
	servers.Stop()
	if err := n.endpoint.Err(); err != nil {
		return err // whatever else failed did so because the endpoint is closed
	}
	return failed.Err()
}

// followPlacement passes each change of the catalog to the parts, until ctx ends or the cluster refuses
// this node. Then it stops the replicas.
func (n *Node) followPlacement(ctx context.Context) error {
	defer n.replicas.StopAll()
	synced := n.catalog.Synced()
	for {
		next := n.catalog.Next()
		if err := n.catalog.Refused(n.cfg.Node); err != nil {
			return err
		}
		t := n.catalog.Topology()
		if n.rejectsUsers() && n.catalog.HasUsers() { // a replica that was behind at the start learns of them only now
			return n.needsCerts()
		}
		n.sessions.NoteKeyspaces(t)
		n.front.NoteKeyspaces(t)
		n.book.Learn(t.Nodes)
		n.book.Forget(n.catalog.Removed)
		if err := n.replicas.Reconcile(ctx, t); err != nil {
			return err
		}
		n.topology.Refresh()
		select {
		case <-next:
		case <-synced:
			synced = nil
			if err := n.replicas.Sweep(n.catalog.Topology()); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// serveRPC serves the main port. The node's own client needs it too, so no frontend serves before it does.
func (n *Node) serveRPC(ctx context.Context) error {
	if n.rejectsUsers() {
		hasUsers, err := n.catalog.StoresUsers(ctx)
		if err != nil {
			return err
		}
		if hasUsers {
			return n.needsCerts()
		}
	}
	if err := n.server.Serve(n.endpoint.Listener(link.RPC)); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("node: serve: %w", err)
	}
	return nil
}

// explainDamage returns err or, if the node ended because its disk is full or damaged, an error
// that says so.
func (n *Node) explainDamage(err error) error {
	if err != nil && (engine.IsFull(err) || engine.IsFull(n.engine.Err())) {
		try := advice.Room(n.cfg.Node).Before(advice.BringBack(n.cfg.Node)).As("free space there and start the node again; nothing that it acknowledged is lost")
		return try.On(&store.Error{
			Code: store.Unavailable, Node: n.cfg.Node, Cause: err, Msg: "the disk of " + n.cfg.Data + " is full",
		})
	}
	if errors.Is(n.engine.Err(), engine.ErrCorrupt) {
		err = n.engine.Err() // it names the file, and whatever else failed did so because of it
	}
	if !errors.Is(err, engine.ErrCorrupt) || errors.Is(err, store.Corrupt) {
		return err
	}
	refusal := engine.Refusal(n.cfg.Data, err)
	refusal.Node = n.cfg.Node
	return refusal
}
