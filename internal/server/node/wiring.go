package node

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/admin"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
	"github.com/dialkv/dialkv/internal/server/node/internal/gossipkeys"
	"github.com/dialkv/dialkv/internal/server/node/internal/migration"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/server/node/internal/placement"
	"github.com/dialkv/dialkv/internal/server/node/internal/quota"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/server/node/internal/sessions"
	"github.com/dialkv/dialkv/internal/server/node/internal/topology"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/recent"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
	"github.com/dialkv/dialkv/store/cp"
)

// parts are the components that exist once the cluster of the node is known.
type parts struct {
	mux        *cp.Mux
	pool       *rpc.Pool
	server     *rpc.Server
	own        *client.Client // the node's own way into the cluster, from where it stands
	ownFeeds   protocol.FeedOpener
	gossipKeys *gossipkeys.Ring
	members    *membership.Members
	links      *peers.Links
	replicas   *replicas.Host
	catalog    *catalog.Catalog
	topology   *topology.View
	placement  *placement.Controller
	balancer   *placement.Balancer
	sessions   *sessions.Service
	quotas     *quota.Checker
	front      *gateway.Service
	migrations *migration.Service
}

// manage runs beside a replica, and makes its members and its gate those of the catalog.
func (p *parts) manage(ctx context.Context, id store.GroupID, r replicas.Replica) {
	var following sync.WaitGroup
	following.Go(func() { p.migrations.FollowGate(ctx, id, r) })
	p.placement.Manage(ctx, id, r)
	following.Wait()
}

func (p *parts) gate(keyspace uint64) logpb.Gate {
	gate, _, _ := p.catalog.Gate(keyspace)
	return gate
}

// handlers lets the RPC server exist before the administration that it calls. That needs the node's own client,
// which needs the server. The field is set before the server serves.
type handlers struct{ rpc.Admin }

// assemble creates the parts of the node without running them. The catalog's replica comes last,
// because only its Run closes it.
func (n *Node) assemble(ctx context.Context, seedKeys *kvpb.GossipKeys) (p *parts, err error) {
	id, port := n.member.Identity(), n.cfg.Tap.Port(n.cfg.Node)
	p = &parts{mux: cp.NewMux(n.endpoint)}
	dial := func(ctx context.Context, name string) (net.Conn, error) { return n.endpoint.Dial(ctx, name, link.RPC) }
	calls := func(ctx context.Context, name string) (net.Conn, error) {
		return n.endpoint.Dial(ctx, name, link.Calls)
	}
	p.pool = rpc.NewPool(ctx, rpc.Dials{Server: dial, Calls: calls}, n.cfg.Node, id.Cluster)
	p.pool.Tap = port
	p.server = rpc.NewServer(n.services())
	local := p.server.Local(ctx, n.endpoint.Listener(link.RPC).Addr())
	p.own, err = client.Open(tap.WithPort(protocol.WithLocal(protocol.WithFeedOpener(ctx, &p.ownFeeds), local), port), client.Config{
		Seeds: []string{n.cfg.Node}, Near: n.cfg.Node, Zone: n.cfg.Zone,
		TracerProvider: tracing.OnlyBelow(n.tracing.Provider()), Observe: client.Observer{Breaker: n.circuits.changed},
		Dial: func(ctx context.Context, name, _ string) (net.Conn, error) {
			return dial(ctx, cmp.Or(name, n.cfg.Node))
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
	p.gossipKeys = gossipkeys.New(gossipkeys.Config{
		Node: n.cfg.Node, Certs: n.certs, Founder: id.Founder, FirstStart: n.member.FirstStart(),
		Book: n.book, Admin: p.pool.Admin, Logger: n.cfg.Logger,
	}, seedKeys)
	p.members, err = membership.Open(membership.Config{
		Cluster: id.Cluster, Endpoint: n.endpoint, Peers: n.book.Names, Profile: n.cfg.Timing.Membership,
		Keys: p.gossipKeys.Initial(), Plain: n.withoutTLS(),
		Meta: peers.Meta{Start: id.Start, Written: id.Start}.Encode(), Events: membership.Events{Joined: n.member.NoteGossip},
	})
	if err != nil {
		return p, err
	}
	p.replicas, err = replicas.Open(replicas.Config{
		Node: n.cfg.Node, Founder: id.Founder, Engine: n.engine, Version: n.version, Mux: p.mux, Pool: p.pool,
		OpenLog: n.cfg.logFor, Timing: n.cfg.Timing.Raft, Compaction: n.cfg.Storage.Compaction,
		MemTable: n.cfg.Storage.MemTable, CausalLog: n.cfg.Storage.CausalLog, Clock: n.cfg.Clock,
		Recent: recent.NewBudget(n.cfg.Storage.KeyCaches), MemoryLogs: &ap.LogBudget{Bytes: n.cfg.Storage.MemoryLogs},
		Windows: &ap.WindowBudget{Bytes: n.cfg.Storage.Windows},
		Manage:  p.manage, Gate: p.gate, Alive: p.members.Has,
		Changed: n.refresh, Counters: &n.metrics.replicas, Tap: n.cfg.Tap, Logger: n.cfg.Logger,
	})
	if err != nil {
		return p, err
	}
	n.assembleServices(p, id.Cluster)
	return p, nil
}

// assembleServices creates the parts that work with the catalog. None of them opens anything.
func (n *Node) assembleServices(p *parts, cluster string) {
	self, log := n.cfg.Node, n.cfg.Logger
	others := peers.Client{Node: self, Local: n.status, Admin: p.pool.Admin}
	p.catalog = catalog.New(p.replicas.System(), majority{p.own, p.own.Keyspace(contract.CatalogName)})
	p.catalog.Clock = n.cfg.Clock
	p.topology = topology.New(topology.Config{
		Node: self, Cluster: cluster, Epoch: n.member.Identity().Incarnation().Epoch,
		Catalog: p.catalog, Version: n.version, Replicas: p.replicas, Book: n.book, Refreshed: n.checkReady,
	})
	placing := placement.Config{
		Node: self, Catalog: p.catalog, Replicas: p.replicas, Topology: p.topology, Peers: others,
		RoundTrip: p.mux.RoundTrip, SyncTimes: n.engine.SyncTimes,
		FaultRules: n.endpoint.Rules().List, GossipChanged: p.members.Changed, Woken: n.checkReady, Logger: log,
	}
	p.placement, p.balancer = placement.New(placing), placement.NewBalancer(placing)
	p.sessions = sessions.New(sessions.Config{
		Node: self, Catalog: p.catalog, Replicas: p.replicas, Topology: p.topology, Members: p.members, Pool: p.pool, Clock: n.cfg.Clock, Logger: log,
		Distant: p.mux.Distant,
	})
	patient := others
	patient.Slack = peers.Timeout // for distant nodes
	p.quotas = quota.New(quota.Config{Node: self, Topology: p.catalog.Topology, Changed: p.catalog.Next, Size: p.replicas.Size, Admin: p.pool.Admin})
	p.links = peers.NewLinks(peers.LinksConfig{
		Node: self, Logger: log, ProbeLarge: n.endpoint.ProbeLarge, Alive: p.members.Has,
		Names: func() []string { return slices.DeleteFunc(n.book.Names(), p.catalog.Removed) },
		Probe: func(ctx context.Context, name string, limit time.Duration) (link.Broken, bool) {
			return n.endpoint.Probe(ctx, name, limit, func() bool { return !p.members.IgnoresPings(ctx, name) })
		},
	})
	p.migrations = migration.New(migration.Config{
		Node: self, Catalog: p.catalog, Replicas: p.replicas, Topology: p.topology, Sessions: p.sessions,
		Client: p.own, Peers: patient, Dial: p.pool.Migration, Transfers: p.pool.Transfers, Sync: n.engine.Sync, Logger: log,
	})
	administration := admin.New(admin.Config{
		Node: self, Cluster: cluster, Encrypted: n.certs != nil, AllowFaults: n.cfg.AllowFaults, Migrations: p.migrations,
		Catalog: p.catalog, Replicas: p.replicas, Topology: p.topology, Placement: p.placement, Member: n.member,
		GossipKeys: p.gossipKeys, Book: n.book, Peers: others, Links: p.links, Endpoint: n.endpoint, Faults: &n.faults,
		OpenPage: n.frontends.OpenPage, Counters: &n.metrics.admin, Clock: n.cfg.Clock, Logger: log,
	})
	n.handlers = handlers{Admin: administration}
	kvpb.RegisterBackupServer(p.server, administration.Backup())
	kvpb.RegisterMigrationServer(p.server, p.migrations)
	kvpb.RegisterScriptsServer(p.server, n.frontends.Scripts())
	p.front = gateway.New(p.own, p.ownFeeds, n.tracing.Begin)
	kvpb.RegisterFrontServer(p.server, p.front)
}

// refresh updates the topology for clients, once the node has one.
func (n *Node) refresh() {
	if n.joined.Load() {
		n.topology.Refresh()
	}
}

// services returns the configuration of the RPC servers.
func (n *Node) services() rpc.Config {
	return rpc.Config{
		Node: n, Admin: &n.handlers, Traffic: &n.traffic, Limits: n.cfg.Limits, Memory: n.buffers, Access: n.rights(), Expelled: n.expelled,
		AcceptPlain: n.cfg.Network.AcceptPlain != "", Audit: n.audit, RunsOlder: n.endpoint.RefusedAsOlder,
		CheckQuota: func(k shard.Keyspace) error { return n.quotas.Check(k) },
		Served: func(s rpc.Served) {
			n.metrics.requests.Served(s.Keyspace, s.Op, s.Level, s.Err, string(s.Limit), s.Took)
			if s.Err != nil {
				n.logOverload("grpc", s.Err)
				n.logFullQuota(s.Err)
			}
		},
		Begin: n.tracing.Begin, Tap: n.cfg.Tap.Port(n.cfg.Node),
		Panicked: func(ctx context.Context, value any, stack []byte) {
			n.metrics.panics.Add(1)
			n.cfg.Logger.ErrorContext(ctx, "a handler panicked", "value", value, "stack", string(stack))
		},
	}
}

var _ rpc.Node = (*Node)(nil)

// Topology returns what the node knows of the cluster.
func (n *Node) Topology() shard.Topology {
	if !n.joined.Load() {
		return shard.Topology{Node: n.cfg.Node}
	}
	return n.topology.Get()
}

// Keyspace returns a keyspace by its ID or name.
func (n *Node) Keyspace(ctx context.Context, id uint64, name string) (*shard.Keyspace, error) {
	return n.topology.Keyspace(ctx, id, name)
}

// Replica returns the node's own replica of a group, if clients may use it.
func (n *Node) Replica(id store.GroupID) (rpc.Replica, bool) { return n.replicas.Serving(id) }

// Peer returns the same replica for requests of its peers.
func (n *Node) Peer(id store.GroupID) (rpc.PeerReplica, bool) { return n.replicas.Find(id) }

// Sessions returns the node's part of causal sessions.
func (n *Node) Sessions() rpc.Sessions { return n.sessions }

// majority is a catalog.Store that uses the node's own client.
type majority struct {
	own      *client.Client
	keyspace *client.Keyspace
}

func (m majority) Get(ctx context.Context, key string) ([]byte, uint64, error) {
	item, err := m.keyspace.Get(protocol.WithoutUser(ctx), key, client.At(store.Strong)) // the call of any user may need it
	if err != nil || !item.Found {
		return nil, 0, catalogError(err)
	}
	return item.Value, item.Revision, nil
}

func (m majority) Put(ctx context.Context, key string, value []byte, cond store.Condition) error {
	_, err := m.keyspace.Write(ctx, store.Command{Op: store.Put, Key: key, Value: value, If: cond})
	return catalogError(err)
}

func (m majority) Delete(ctx context.Context, key string, revision uint64) error {
	_, err := m.keyspace.Delete(ctx, key, client.IfRevision(revision))
	return catalogError(err)
}

func (m majority) Write(ctx context.Context, c store.Command) (store.Result, error) {
	session, err := m.own.ResumeSession("")
	if err != nil {
		return store.Result{}, err
	}
	result, err := m.keyspace.Write(ctx, c, client.In(session))
	return result, catalogError(err)
}

// catalogError rewords the error of a call that the catalog's majority did not serve. Its receiver has asked for
// something else, such as a new keyspace, and cannot choose the consistency level of that call.
func catalogError(err error) error {
	if !errors.Is(err, store.Unavailable) {
		return err
	}
	e := storeerr.Copy(err)
	e.Op, e.Msg, e.Try = "", "the catalog is unavailable: "+e.Msg, "kvctl doctor"
	return e
}
