package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"
	"go.opentelemetry.io/otel/trace"

	"github.com/dialkv/dialkv/client/internal/appfault"
	"github.com/dialkv/dialkv/client/internal/background"
	"github.com/dialkv/dialkv/client/internal/call"
	"github.com/dialkv/dialkv/client/internal/health"
	"github.com/dialkv/dialkv/client/internal/recording"
	"github.com/dialkv/dialkv/client/internal/retrybudget"
	"github.com/dialkv/dialkv/client/internal/route"
	"github.com/dialkv/dialkv/client/internal/transport"
	"github.com/dialkv/dialkv/client/internal/watch"
	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/reach"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/deadline"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// The consistency levels of a read, which package store describes. Bounded is an option, because it has a bound.
const (
	Eventual       = store.Eventual
	Monotonic      = store.Monotonic
	ReadYourWrites = store.ReadYourWrites
	Causal         = store.Causal
	Quorum         = store.Quorum
	Strong         = store.Strong
)

// Config configures a client. Only Seeds is required.
type Config struct {
	// Seeds are the addresses at which some nodes listen, as HOST:PORT. One that responds is enough. An element may
	// hold several, separated by commas. With Dial, seeds are passed to it unchanged.
	Seeds []string
	// Cluster is the ID of the expected cluster, as returned by Topology. Nodes of other clusters are not used. If it
	// is empty, the first seed that responds decides.
	Cluster string
	// Certs is a directory with the certificates by which the client and the nodes identify
	// themselves: ca.crt, tls.crt and tls.key, as kvctl cert client writes them. They are read again
	// after they have changed. Without Certs and TLS nothing is encrypted.
	Certs string
	// TLS replaces Certs, for certificates that are not in files. RootCAs and Certificates are
	// required. The name of a node is checked where it is known, which is not so for seeds.
	TLS *tls.Config
	// Token identifies the client in place of a certificate, as kvctl user token prints it. Certs then
	// needs only ca.crt, and TLS only RootCAs.
	Token string
	// Dial connects to a node; TCP if nil. For a seed the name is empty. With Dial, seeds do not forward.
	Dial func(ctx context.Context, name, addr string) (net.Conn, error)
	// At names a node to which all calls are sent. That node's own client routes them, so a call
	// reaches only what the node can reach.
	At string
	// Near names the node to prefer among those that serve a call equally well. Without it the client begins with the
	// node that responded first, and then chooses one of the nearest at random.
	Near string
	// Zone is the zone of the client, as in kvnode --zone. Nodes of the zone are preferred.
	Zone string
	// Timeout is the deadline of a call whose context has none. If it is zero, a call has 2 s, and
	// more for as long as its data is moving over a slow link or to a slow disk.
	Timeout time.Duration
	// Attempts is the maximum number of attempts of a call; 4 if zero. Attempts at nodes that cannot be reached or do
	// not lead do not count; the deadline limits them. Unless it is 1, a call in a session may also ask each replica once
	// whether it has the session's writes.
	Attempts int
	// Resilience configures retries, circuit breakers and the like.
	Resilience Resilience
	// Observe has callbacks for calls, retries and other events.
	Observe Observer
	// SampleStaleness is the share of the gets below the level Strong, from 0 to 1, for which the client finds out
	// whether they were stale, and tells Observe.Staleness. A sample costs a request to each replica of the key, in
	// the background. It never delays or fails a call, and changes no session.
	SampleStaleness float64
	// TracerProvider records a span of each call and of its attempts; nodes that record spans
	// continue the trace. If it is nil, no call is traced, even if its context has a span. Each lease renewal and
	// each probe of a mirror starts a trace of its own, unless the sampler drops root spans.
	TracerProvider trace.TracerProvider
	// Recorder records the calls for a test. Only package clienttest sets it.
	Recorder *recording.Log
}

func (c Config) withDefaults() Config {
	c.Timeout = cmp.Or(c.Timeout, 2*time.Second)
	c.Attempts = cmp.Or(c.Attempts, 4)
	c.Resilience = c.Resilience.withDefaults()
	if c.Dial == nil {
		c.Seeds = strings.FieldsFunc(strings.Join(c.Seeds, ","), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	} else {
		c.Seeds = slices.Clone(c.Seeds)
	}
	return c
}

// checkSeeds returns an error for a seed that TCP cannot dial.
func checkSeeds(ctx context.Context, seeds []string) error {
	for _, seed := range seeds {
		_, service, err := net.SplitHostPort(seed)
		port := 0
		if err == nil {
			port, err = net.DefaultResolver.LookupPort(ctx, "tcp", service)
		}
		if err != nil || port == 0 {
			return invalidWith(hint.SeedFormat, fmt.Sprintf("the seed %.80q is not HOST:PORT", seed))
		}
	}
	return nil
}

func (c Config) validate() error {
	switch {
	case len(c.Seeds) == 0:
		return invalid("the client has no seeds", "the address of at least one node")
	case c.Certs != "" && c.TLS != nil:
		return invalid("the client has Certs and TLS", "one of them")
	case c.Token != "" && c.Certs == "" && c.TLS == nil:
		return invalidWith(hint.NeedsCA, "a token must not be sent without encryption")
	case c.Token != "" && c.TLS != nil && len(c.TLS.Certificates) > 0:
		return invalid("the client has a certificate and a token", "one of them")
	case c.Timeout < 0 || c.Attempts < 0:
		return invalid("Timeout and Attempts must not be negative", "")
	case !(c.SampleStaleness >= 0 && c.SampleStaleness <= 1):
		return invalid("SampleStaleness is a share of the reads, from 0 to 1", "0.01")
	case c.SampleStaleness > 0 && c.Observe.Staleness == nil:
		return invalid("SampleStaleness is set, and nothing receives the samples", "Observe.Staleness, or clientprom.Observe")
	}
	return c.Resilience.validate()
}

// Client is a handle on a cluster. It is safe for concurrent use.
type Client struct {
	caller call.Caller
	cfg    Config
	tracer trace.Tracer   // nil: nobody traces
	local  protocol.Local // the node whose own client this is, or nil

	reader    uint64       // see store.Query.Reader
	timeout   usualTimeout // is soft if Config.Timeout was not set
	pageBytes stall.Batch  // adapts the pages of scans to the link

	dispatch  dispatcher
	pool      *transport.Pool
	router    *route.Router
	discovery *route.Discovery
	watches   *watch.Manager
	budget    *retrybudget.Budget
	cleanups  *background.Cleanups        // of locks and elections; closed when Close begins
	tasks     *background.Group           // closed when Close has waited for cleanups
	replaced  atomic.Pointer[store.Error] // ClusterReplaced, once that has ended the client

	// Further calls of Close wait for the channel. Waiting in a sync.Once would stop the virtual time of a test.
	closing atomic.Bool
	closed  chan struct{}

	session    atomic.Pointer[Session] // of calls that name no other
	turns      turns                   // for Update
	marks      marks                   // for mirrors
	rescans    chan struct{}           // has an element for each repeated scan of a mirror
	positions  sync.Map                // the *positionRead in progress for each positionKey
	starting   atomic.Int32            // how many watches wait for their position
	seen       seen                    // for LastSeen
	absent     absentReads
	sampling   atomic.Int32              // staleness samples in progress
	switchedAt atomic.Pointer[time.Time] // when a call last moved to the new groups of a migration; nil: never
}

// Open returns a client. It does not wait: the first call contacts the seeds. Until Close the client
// fetches the topology every few seconds, so that it follows a cluster whose nodes are replaced. It outlives ctx.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	softTimeout := cfg.Timeout == 0
	defaultBulkhead := cfg.Resilience.Bulkhead == Bulkhead{}
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, expired(ctx, "the client to open")
	}
	if cfg.Dial == nil {
		if err := checkSeeds(ctx, cfg.Seeds); err != nil {
			return nil, err
		}
	}
	if cfg.TracerProvider == nil {
		cfg.TracerProvider = tracing.ProviderOf(ctx)
	}
	secure, err := cfg.secure()
	if err != nil {
		return nil, err
	}
	owner := admission.Client
	if protocol.LocalOf(ctx) != nil {
		owner = admission.Node
	}
	c := &Client{
		cfg:      cfg,
		reader:   rand.Uint64(),
		timeout:  usualTimeout{cfg.Timeout, softTimeout},
		tracer:   newTracer(cfg.TracerProvider),
		local:    protocol.LocalOf(ctx),
		rescans:  make(chan struct{}, maxRescans),
		router:   route.New(cfg.routing(owner)),
		budget:   retrybudget.New(cfg.Resilience.Budget),
		tasks:    background.New(tracing.Apart(context.WithoutCancel(ctx))),
		cleanups: background.NewCleanups(ctx),
		closed:   make(chan struct{}),
	}
	connections := transport.Config{Dial: cfg.Dial, Addr: c.router.Addr, TLS: secure, Token: cfg.Token, ErrClosed: errClientClosed}
	if c.local == nil { // the links of a node reach only its own cluster
		connections.Cluster = c.router.Incarnation
	}
	if cfg.Dial == nil {
		topology := func() shard.Topology { return *c.router.Topology() }
		d := &reach.Dialer{Life: c.tasks.Context(), Seeds: cfg.Seeds, Topology: topology, TLS: secure, Token: cfg.Token}
		d.Changed = func(on bool) {
			c.caller.Rerouted()
			notify(cfg.Observe.Forwarding, on)
			if !on {
				c.pool.Reconnect()
			} else if cfg.Observe.Forwarding == nil {
				slog.Info("dialkv: "+reach.Notice, "seeds", cfg.Seeds)
			}
		}
		connections.Dial, connections.Sockets = d.Dial, true
	}
	c.pool = transport.NewPool(connections)
	c.discovery = route.NewDiscovery(c.router, c.pool, c.tasks, cfg.Seeds, c.tracer != nil, c.endReplaced)
	c.watches = newWatchManager(c)
	protocol.SetFeedOpener(ctx, c.relayFeed)
	c.absent = newAbsentReads(c.router)
	c.session.Store(c.newOwnSession())
	c.caller = call.Caller{
		Settings: cfg.forCalls(owner, defaultBulkhead), Events: cfg.Observe.events(), Tracing: c.tracer != nil,
		Client: callClient{c}, Router: c.router, Discovery: c.discovery, Budget: c.budget, Local: c.local, Tap: tap.PortOf(ctx),
	}
	switch {
	case cfg.At != "":
		c.dispatch, c.caller.Transport = pinned{c}, transport.Front{Pool: c.pool}
	case c.local != nil:
		c.dispatch, c.caller.Transport = newDirect(c), transport.NewLocal(c.local, c.pool, c.tasks.Context().Done())
	default:
		c.dispatch, c.caller.Transport = newDirect(c), c.pool
	}
	if faults := appfault.Of(ctx); faults != nil {
		c.dispatch = faulty{c.dispatch, faults, c.timeout}
	}
	if c.local == nil { // a node's own client can always ask that node
		c.discovery.ScheduleRefresh()
	}
	return c, nil
}

// routing returns the configuration of the router.
func (c Config) routing(owner admission.Owner) route.Config {
	r := route.Config{Cluster: c.Cluster, Near: c.Near, Zone: c.Zone, Breaker: health.Breaker(c.Resilience.Breaker)}
	r.OnBreaker = func(node string, from, to circuitbreaker.State) {
		notify(c.Observe.Breaker, BreakerEvent{node, CircuitState(from.String()), CircuitState(to.String())})
	}
	if !c.Resilience.Bulkhead.Off {
		r.Bulkhead = admission.Limits{Owner: owner, Calls: int(c.Resilience.Bulkhead.Calls), CallsOnly: true, Relayed: true}
	}
	return r
}

// secure returns a function for the settings of each connection, or nil for plain ones.
func (c Config) secure() (func() *tls.Config, error) {
	switch {
	case c.Certs != "":
		files, err := certs.OpenClient(c.Certs, c.Token != "")
		if err != nil {
			return nil, err
		}
		return files.Config, nil
	case c.TLS != nil:
		return func() *tls.Config { return c.TLS }, nil
	}
	return nil, nil
}

// Close closes all connections and stops the client's goroutines. It does not release a lock or a leadership that is
// held: those are reported as lost at once, and others can take them when their leases expire.
//
// First, calls of Lock and Campaign that still wait, or were canceled, leave their queues. Close waits up to two seconds
// for that, and for calls of Unlock and Resign that are in progress or begin within 100 ms. A holder that needs longer
// to stop must be waited for before Close.
//
// Calls in progress, later calls and watches return an error that matches ErrClosed; a write in progress may have been
// applied. Close may be called several times, even concurrently. Each call returns when the client is closed.
func (c *Client) Close() error {
	if c.closing.Swap(true) {
		<-c.closed
		return nil
	}
	defer close(c.closed)
	c.cleanups.Close()
	awaitBriefly(c.cleanups.Wait) // they may need retries and a search for the leader, which end with the tasks
	c.tasks.Close()
	c.discovery.Stop()
	awaitBriefly(c.tasks.WaitTasks) // the tasks may still write, and need their sessions for that
	c.dispatch.close()
	c.pool.Close()
	awaitBriefly(func() {
		c.cleanups.Wait()
		c.tasks.WaitAll()
	})
	return nil
}

// closeWait limits each wait of Close. The cluster may be unreachable, and an Observer may be calling Close from one of
// the goroutines that it waits for.
const closeWait = 2 * time.Second

// awaitBriefly waits until wait returns, for closeWait at most.
func awaitBriefly(wait func()) {
	ended := make(chan struct{})
	go func() {
		wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(closeWait):
	}
}

// NewSession returns a session that has seen nothing.
func (c *Client) NewSession() *Session { return &Session{} }

// Keyspace returns a handle on the keyspace with the name. It does not check that it exists.
func (c *Client) Keyspace(name string) *Keyspace {
	return &Keyspace{c: c, name: name, recorder: c.cfg.Recorder}
}

// Topology returns the nodes, keyspaces and leaders as a node knows them now.
func (c *Client) Topology(ctx context.Context) (shard.Topology, error) {
	timed := c.timeout.limit(ctx, 0)
	defer timed.End()
	ctx = timed
	if err := c.contact(ctx, ""); err != nil {
		return shard.Topology{}, err
	}
	return cloneTopology(*c.router.Topology()), nil
}

// cloneTopology returns a copy that shares no memory with t.
func cloneTopology(t shard.Topology) shard.Topology {
	t.Nodes, t.Keyspaces, t.Leaders = slices.Clone(t.Nodes), slices.Clone(t.Keyspaces), maps.Clone(t.Leaders)
	for i := range t.Keyspaces {
		k := &t.Keyspaces[i]
		k.Placement, k.FormerIDs, k.Copied = slices.Clone(k.Placement), nil, nil // only sessions need those
		for n, members := range k.Placement {
			k.Placement[n] = slices.Clone(members)
		}
	}
	return t
}

// resolve returns the keyspace with the name. If it is unknown here, a node is asked: it may have
// been created since the topology was fetched.
func (c *Client) resolve(ctx context.Context, name string) (*shard.Keyspace, error) {
	if c.replaced.Load() != nil {
		return nil, c.endedError()
	}
	if k := c.router.Keyspace(name); k != nil {
		return k, nil
	}
	return c.lookUp(ctx, name)
}

func (c *Client) lookUp(ctx context.Context, name string) (*shard.Keyspace, error) {
	if err := c.contact(ctx, name); err != nil {
		return nil, err
	}
	if k := c.router.Keyspace(name); k != nil {
		return k, nil
	}
	return nil, &store.Error{Code: store.Unavailable, Keyspace: name, Msg: "the keyspace was just listed, and is missing from a later topology"}
}

// contact fetches the topology for a call that cannot go on without it. While no node answers,
// it tries again until ctx ends.
func (c *Client) contact(ctx context.Context, keyspace string) (reason error) {
	for wait := time.Duration(0); ; {
		began := time.Now()
		err := c.discovery.Fetch(ctx, keyspace)
		if err == nil && c.pool.Delays(began) {
			deadline.Renew(ctx)
		}
		if err == nil || store.AsError(err).Code != store.Unavailable || errors.As(err, new(route.OtherClusterError)) {
			return c.forCaller(ctx, err)
		}
		if reason == nil || health.VerdictOf(ctx.Err(), began) != health.TimedOutEarly { // ignore a fetch that the deadline cut short
			reason = err
		}
		wait = backoff(wait)
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= wait || c.pause(ctx, wait) != nil {
			return call.TimedOut(c.forCaller(ctx, reason))
		}
	}
}
