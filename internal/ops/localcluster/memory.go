package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/server/rpc"
	"github.com/dialkv/dialkv/internal/storeerr"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// MemoryConfig configures a cluster in this process.
type MemoryConfig struct {
	Nodes int // default 5
	Seed  uint64
	// Latency and Jitter apply to every link. In virtual time they must not be zero: operations
	// that take no time are all concurrent, and no read can be stale.
	Latency, Jitter time.Duration
	// Timing is the timing of each node; the default is node.Classroom.
	Timing node.Timing
	// Storage configures the storage of each node, except for FS. MemTable is 256 KiB if zero, so
	// that tables are written, and Cache is 1 MiB if zero. If KeyCaches is zero, the nodes with even numbers get
	// 4 KiB, so that replicas with and without a cached answer meet. CheckCaches is always set.
	Storage node.Storage
	Limits  rpc.Limits // of the client requests at each node
	// Memory is the --memory of each node, which sets its buffers and the defaults of Limits. Zero leaves them large.
	Memory int64
	// Zone returns the zone of the named node; if it is nil, nodes have no zones.
	Zone func(name string) string
	// Clock returns the wall clock of the named node; nil is time.Now.
	Clock  func(name string) func() time.Time
	Logger *slog.Logger
	// Spans receives the spans of all nodes; nil drops them.
	Spans sdktrace.SpanProcessor
	// Certs gives the cluster certificates, which it needs to have users. Clients then use TLS. The
	// certificates are in a temporary directory, which Close removes.
	Certs bool
	// OldFormat starts the cluster at clusterversion.Oldest, with an upgrade to finish.
	OldFormat bool
	// Ports gives each node a port on 127.0.0.1, at which clients in other processes reach it. Outside returns
	// these addresses as the seeds. It does not work in virtual time.
	Ports bool
}

// Memory is a cluster in this process, with an in-memory network and in-memory disks. When a node
// is killed, its disk loses what was not synced.
type Memory struct {
	cfg     MemoryConfig
	net     *link.Network
	clients *link.Rules  // for the links between clients and nodes
	certs   *memoryCerts // nil without MemoryConfig.Certs
	ports   *memoryPorts // nil without MemoryConfig.Ports
	tap     tap.Tap

	wrongCache, unexpectedExit atomic.Pointer[error]
	// damaging is held while Damage uses a disk. That may sleep, and virtual time stops while a mutex is awaited.
	damaging chan struct{}

	mu      sync.Mutex
	names   []string
	added   []string // names of the nodes that Add has started
	removed []string // names of removed nodes
	nodes   map[string]*running
	disks   map[string]*vfs.MemFS  // of nodes that are down
	faults  map[string]*diskFaults // of all nodes
	clones  []*running

	unmounted map[string]*vfs.MemFS // original disks that Unmount or MountBackup replaced
	backups   map[string]*vfs.MemFS // disks that Backup copied
}

// running is a node that runs in this process.
type running struct {
	node     Node
	endpoint *link.Endpoint
	disk     *vfs.MemFS
	stop     context.CancelFunc
	done     chan struct{} // closed when node.Run has returned err
	err      error
	admin    *grpc.ClientConn
	killed   atomic.Bool
}

// ended reports whether the node has ended.
func (r *running) ended() bool { return wake.Closed(r.done) }

var _ Cluster = (*Memory)(nil)

// NewMemory starts the cluster and returns when every node is ready.
func NewMemory(ctx context.Context, cfg MemoryConfig) (*Memory, error) {
	cfg.Nodes = cmp.Or(cfg.Nodes, 5)
	cfg.Timing = cmp.Or(cfg.Timing, node.Classroom)
	cfg.Storage.MemTable = cmp.Or(cfg.Storage.MemTable, 256<<10)
	cfg.Storage.Cache = cmp.Or(cfg.Storage.Cache, 1<<20)
	cfg.Storage.CheckCaches = true
	if cfg.Clock == nil {
		cfg.Clock = machineClock
	}
	m := &Memory{
		cfg:     cfg,
		clients: new(link.Rules), damaging: make(chan struct{}, 1),
		nodes: make(map[string]*running), disks: make(map[string]*vfs.MemFS), faults: make(map[string]*diskFaults),
		unmounted: make(map[string]*vfs.MemFS), backups: make(map[string]*vfs.MemFS),
	}
	network := link.NetworkConfig{Seed: cfg.Seed, Latency: cfg.Latency, Jitter: cfg.Jitter}
	if cfg.Certs {
		var err error
		if m.certs, err = newMemoryCerts(); err != nil {
			return nil, err
		}
		network.ClientTLS = m.certs.nodeConfig
	}
	m.net = link.NewNetwork(network)
	if cfg.Ports {
		m.ports = newMemoryPorts(ctx, m.net)
	}
	for i := range cfg.Nodes {
		m.names = append(m.names, fmt.Sprintf("n%d", i+1))
	}
	for _, name := range m.Nodes() {
		if err := m.start(ctx, name, vfs.NewCrashableMem(), m.seeds(name)); err != nil {
			return nil, errors.Join(err, m.Close())
		}
	}
	for _, name := range m.Nodes() {
		if err := m.awaitReady(ctx, name); err != nil {
			return nil, errors.Join(err, m.Close())
		}
	}
	return m, nil
}

// machineClock is the default of MemoryConfig.Clock.
func machineClock(string) func() time.Time { return time.Now }

// maxSeeds limits the seeds of a node, because it connects to each of them at its start.
const maxSeeds = 8

// seeds returns the nodes that a node is to join: the first others, or none if no node runs yet, because
// the first one starts the cluster. A node that was added never does.
func (m *Memory) seeds(name string) []string {
	m.mu.Lock()
	mayFound := len(m.nodes) == 0 && !slices.Contains(m.added, name)
	m.mu.Unlock()
	if mayFound {
		return nil
	}
	others := slices.DeleteFunc(m.Nodes(), func(other string) bool { return other == name })
	return others[:min(len(others), maxSeeds)]
}

// start runs a node on a disk. The node runs until it is stopped, not until ctx ends.
func (m *Memory) start(ctx context.Context, name string, disk *vfs.MemFS, seeds []string) error {
	m.damaging <- struct{}{} // waits for Damage
	<-m.damaging
	if m.certs != nil {
		if err := m.certs.addNode(name); err != nil {
			return err
		}
	}
	if m.ports != nil {
		if err := m.ports.open(name); err != nil {
			return err
		}
	}
	endpoint, err := m.net.Endpoint(name)
	if err != nil {
		return err
	}
	r, err := m.open(ctx, name, disk, endpoint, seeds)
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.nodes[name] = r
	delete(m.disks, name)
	m.mu.Unlock()
	m.tap.Changed()
	return nil
}

// dataOf returns the data directory of a node on its disk.
func dataOf(name string) string { return "/" + name }

// tinyKeyCaches overflow with a few keys.
const tinyKeyCaches = 4 << 10

// open opens a node on a disk, with an endpoint of the network, and runs it.
func (m *Memory) open(ctx context.Context, name string, disk *vfs.MemFS, endpoint *link.Endpoint, seeds []string) (*running, error) {
	cfg := node.Config{
		Node: name, Data: dataOf(name), Expect: m.cfg.Nodes, AllowFaults: true, Join: seeds, OldFormat: m.cfg.OldFormat,
		Network: node.Network{Endpoint: endpoint, DialSeed: m.net.DialClient},
		Storage: m.cfg.Storage, Limits: m.cfg.Limits, Memory: m.cfg.Memory,
		Timing: m.cfg.Timing, Clock: m.cfg.Clock(name), Logger: m.cfg.Logger, Spans: m.cfg.Spans, Tap: &m.tap,
	}
	if m.cfg.Zone != nil {
		cfg.Zone = m.cfg.Zone(name)
	}
	if name[len(name)-1]%2 == 0 {
		cfg.Storage.KeyCaches = cmp.Or(cfg.Storage.KeyCaches, tinyKeyCaches)
	}
	faults := m.diskFaultsOf(name)
	cfg.Storage.FS = engine.Slow(engine.Failing(newSizedDisk(disk, &faults.capacity), &faults.trouble), &faults.pace)
	if m.certs != nil {
		cfg.Network.Certs = m.certs.nodeDir(name)
	}
	diskErrors := func() uint64 { return faults.trouble.Met() + m.DiskOverflows(name) }
	before := diskErrors()
	n, err := node.Open(cfg)
	if err != nil {
		return nil, errors.Join(err, endpoint.Close())
	}
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	r := &running{node: n, endpoint: endpoint, disk: disk, stop: stop, done: make(chan struct{})}
	addr := endpoint.Addr()
	r.admin, err = protocol.Dial(name, func(ctx context.Context, _ string) (net.Conn, error) { return m.dialAsAdmin(ctx, addr) })
	if err != nil {
		stop()
		return nil, err
	}
	go func() {
		defer close(r.done)
		switch r.err = n.Run(life); {
		case errors.Is(r.err, engine.ErrWrongCache):
			m.wrongCache.CompareAndSwap(nil, new(fmt.Errorf("%s: %w", name, r.err)))
		case r.err == nil, life.Err() != nil, r.killed.Load(), diskErrors() > before:
		case !exitIsIntended(r.err, faults):
			m.unexpectedExit.CompareAndSwap(nil, new(fmt.Errorf("%s: %w", name, r.err)))
		}
	}()
	return r, nil
}

// WrongCache returns the error of the first node that has ended because a cache differed from its storage, or nil.
func (m *Memory) WrongCache() error {
	return *cmp.Or(m.wrongCache.Load(), new(error))
}

// UnexpectedExit returns the error of the first node that has exited although it was not stopped, its disk was
// intact, and the cluster had not rejected it. It returns nil if there is none.
func (m *Memory) UnexpectedExit() error {
	return *cmp.Or(m.unexpectedExit.Load(), new(error))
}

// exitIsIntended reports whether a node has exited as docs/disaster-recovery.md describes: it was removed, a
// recovery has left it behind, or the error matches a fault that was injected into its own disk.
func exitIsIntended(err error, disk *diskFaults) bool {
	mayBeDenied := disk.damaged.Load() || disk.copied.Load() || errors.Is(err, storeerr.NodeRemoved)
	return errors.Is(err, store.Denied) && mayBeDenied || errors.Is(err, store.Corrupt) && disk.damaged.Load() ||
		errors.Is(err, storeerr.Superseded)
}

func (m *Memory) awaitReady(ctx context.Context, name string) error {
	r, err := m.get(name)
	if err != nil {
		return err
	}
	select {
	case <-r.node.Ready():
		return nil
	case <-r.done:
		if r.err != nil {
			return r.err
		}
		return &store.Error{Code: store.Unavailable, Node: name, Msg: "the node stopped before it was ready"}
	case <-ctx.Done():
		e := contract.Expired(ctx, name+" to be ready")
		e.Msg += ": " + m.lacks(context.WithoutCancel(ctx), name)
		return e
	}
}

// lacks returns why the node is not ready.
func (m *Memory) lacks(ctx context.Context, name string) string {
	s, err := clusterstate.Status(ctx, m, name, askWait)
	if err != nil {
		return "its status cannot be read: " + err.Error()
	}
	return strings.Join(s.GetReasons(), ", ")
}

func (m *Memory) get(name string) (*running, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.nodes[name]; r != nil {
		return r, nil
	}
	if !slices.Contains(m.names, name) {
		return nil, &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("there is no node %q", name), Try: fmt.Sprintf("one of %v", m.names)}
	}
	return nil, advice.BringBack(name).As("node restart " + name).On(&store.Error{Code: store.Unavailable, Node: name, Msg: "the node is down"})
}

// Nodes returns the names of the nodes.
func (m *Memory) Nodes() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.names)
}

// Client returns a client outside of the nodes' network.
func (m *Memory) Client(ctx context.Context, at string) (*client.Client, error) {
	return m.ClientAs(ctx, at, "")
}

// ClientAs is Client for the user with a token. A token needs MemoryConfig.Certs.
func (m *Memory) ClientAs(ctx context.Context, at, token string) (*client.Client, error) {
	if at != "" && !slices.Contains(m.Nodes(), at) {
		_, err := m.get(at)
		return nil, err
	}
	cfg, err := m.Outside()
	if err != nil {
		return nil, err
	}
	cfg.At, cfg.Token = at, token
	if tracing.ProviderOf(ctx) == nil { // the tap needs a client that passes trace contexts on
		cfg.TracerProvider = tracing.OnlyBelow(noop.NewTracerProvider())
	}
	return client.Open(ctx, cfg)
}

// Knock connects to a node as a client does, but no link rule applies to the connection.
func (m *Memory) Knock(ctx context.Context, name string) (net.Conn, error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	return m.dialAsAdmin(ctx, r.endpoint.Addr())
}

// Outside returns the configuration for a client outside of the nodes' network.
func (m *Memory) Outside() (client.Config, error) { return m.OutsideUnder(m.clients) }

// OutsideUnder is Outside for a client whose links have rules of their own, in which its name is link.Client.
func (m *Memory) OutsideUnder(rules *link.Rules) (client.Config, error) {
	cfg := client.Config{
		Seeds: m.Nodes(),
		Dial: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return m.net.DialClientUnder(ctx, rules, addr)
		},
	}
	for i, name := range cfg.Seeds {
		cfg.Seeds[i] = m.net.Advertised(name)
	}
	if m.certs != nil {
		cfg.Certs = m.certs.adminDir()
	}
	return cfg, nil
}

// Latency returns the longest one-way delay that a link has without faults.
func (m *Memory) Latency() time.Duration { return m.cfg.Latency + m.cfg.Jitter }

// Admin returns the admin API of a running node.
func (m *Memory) Admin(name string) (kvpb.AdminClient, error) {
	r, err := m.get(name)
	if err != nil {
		return nil, err
	}
	return kvpb.NewAdminClient(r.admin), nil
}

// SetFaults replaces the link rules of the network, which all nodes share. They also apply to nodes
// that are restarted later.
func (m *Memory) SetFaults(_ context.Context, rules []link.Rule) error {
	defer m.tap.Changed()
	return m.net.Rules().Set(rules)
}

// Kill ends a node like a crash. It cuts the node's links first, so that the node sends nothing
// more. Then it copies the disk without what was not synced. Whatever the ending node still writes
// is lost.
func (m *Memory) Kill(_ context.Context, name string) error {
	r, err := m.get(name)
	if err != nil {
		return err
	}
	r.killed.Store(true)
	r.endpoint.Kill()
	disk := r.disk.CrashClone(vfs.CrashCloneCfg{})
	m.markDown(name, r, disk)
	r.stop()
	<-r.done // its error does not matter after a crash
	return r.admin.Close()
}

// markDown records that a node is down, with its disk. It does nothing if another call has ended or removed r.
func (m *Memory) markDown(name string, r *running, disk *vfs.MemFS) {
	defer m.tap.Changed()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.nodes[name] == r {
		delete(m.nodes, name)
		m.disks[name] = disk
	}
}

// Stop ends a node as SIGTERM does: the node transfers its leaderships and answers its requests.
// Its disk keeps everything.
func (m *Memory) Stop(_ context.Context, name string) error {
	r, err := m.get(name)
	if err != nil {
		return err
	}
	r.stop()
	<-r.done
	m.markDown(name, r, r.disk)
	return errors.Join(r.err, r.admin.Close())
}

// Restart starts a node again with the data on its disk, and returns when it is ready. A running
// node is stopped first, in an orderly way.
func (m *Memory) Restart(ctx context.Context, name string) error { return m.restart(ctx, name) }

// RestartAll stops the running nodes in an orderly way, starts all nodes with the data on their
// disks, and returns when all are ready. Restart cannot do that, because it waits for a node that
// needs the others.
func (m *Memory) RestartAll(ctx context.Context) error { return m.restart(ctx, m.Nodes()...) }

// restart stops all of the nodes before it starts any, and then waits until they are ready.
func (m *Memory) restart(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := m.stopIfRunning(ctx, name); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := m.startAgain(ctx, name); err != nil {
			return err
		}
	}
	for _, name := range names {
		if err := m.awaitReady(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

func (m *Memory) stopIfRunning(ctx context.Context, name string) error {
	if r, err := m.get(name); err == nil {
		ended := r.ended() // by itself: then its error does not prevent a restart
		if err := m.Stop(ctx, name); err != nil && !ended {
			return err
		}
	}
	return nil
}

// startAgain starts a stopped node on its disk, and does not wait until it is ready.
func (m *Memory) startAgain(ctx context.Context, name string) error {
	m.mu.Lock()
	disk := m.disks[name]
	m.mu.Unlock()
	if disk == nil {
		_, err := m.get(name)
		return err
	}
	return m.start(ctx, name, disk, m.seeds(name))
}

// Add starts one more node, which joins the cluster.
func (m *Memory) Add(ctx context.Context, name string) (string, error) {
	m.mu.Lock()
	if name == "" {
		name = nextName(slices.Concat(m.names, m.removed))
	}
	err := checkNew(name, m.names, m.removed)
	if err == nil {
		m.names, m.added = append(m.names, name), append(m.added, name)
	}
	m.mu.Unlock()
	if err != nil {
		return "", err
	}
	if err := m.start(ctx, name, vfs.NewCrashableMem(), m.seeds(name)); err != nil {
		m.forget(name)
		return "", err
	}
	if err := m.awaitReady(ctx, name); err != nil {
		return "", err
	}
	return name, awaitVote(ctx, m, name)
}

// Remove takes a node out of the cluster.
func (m *Memory) Remove(ctx context.Context, name string, dead bool, progress func(string)) ([]string, error) {
	moved, err := Retire(ctx, m, name, dead, progress)
	if err != nil && !errors.Is(err, store.NotFound) { // the cluster never admitted the node
		return nil, err
	}
	if r := m.forget(name); r != nil {
		r.stop()
		<-r.done // it may have ended by itself, because it was removed
		err = r.admin.Close()
	}
	return moved, err
}

// forget drops a node and its disk. It returns the node, or nil if it does not run.
func (m *Memory) forget(name string) *running {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.nodes[name]
	delete(m.nodes, name)
	delete(m.disks, name)
	m.names = slices.DeleteFunc(m.names, func(n string) bool { return n == name })
	m.removed = append(m.removed, name)
	return r
}

// Wipe empties the disk of a node that is down.
func (m *Memory) Wipe(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.disks[name] == nil {
		return notDown(name)
	}
	m.faults[name].damaged.Store(true)
	m.disks[name] = vfs.NewCrashableMem()
	return nil
}

func unpausable(name string) error {
	return &store.Error{
		Code: store.Unsupported, Node: name, Msg: "a node in this process cannot be paused",
		Try: "kvctl cluster start, which runs nodes as processes",
	}
}

// Pause returns Unsupported.
func (m *Memory) Pause(_ context.Context, name string) error { return unpausable(name) }

// Resume returns Unsupported.
func (m *Memory) Resume(_ context.Context, name string) error { return unpausable(name) }

// Close stops every node in an orderly way.
func (m *Memory) Close() error {
	m.mu.Lock()
	nodes := m.nodes
	m.nodes = make(map[string]*running)
	clones := m.clones
	m.mu.Unlock()
	for _, r := range nodes {
		r.stop()
	}
	var errs error
	for _, r := range clones {
		r.stop()
		<-r.done // its error has gone to the caller of Clone
		errs = errors.Join(errs, r.admin.Close())
	}
	for name, r := range nodes {
		if <-r.done; r.err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", name, r.err))
		}
		errs = errors.Join(errs, r.admin.Close())
	}
	if m.ports != nil {
		m.ports.close()
	}
	return errors.Join(errs, m.RemoveCerts())
}
