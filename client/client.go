// Package client is the Go client of a dialkv cluster.
//
//	c, err := client.Open(ctx, client.Config{Seeds: []string{"127.0.0.1:7400"}})
//	carts := c.Keyspace("carts")
//	sess := c.NewSession()
//	_, err = carts.Put(ctx, "u42", value, client.In(sess))
//	item, err := carts.Get(ctx, "u42", client.In(sess), client.At(client.Causal))
//
// Seeds are the addresses of some nodes; "kvctl cluster seeds" prints those of a local cluster. The
// client learns from them where each group is and who leads it. A session makes what it has read or
// written visible to its later calls, at any replica.
//
// Besides single keys there are transactions ([Keyspace.Txn]), ranges ([Keyspace.Scan]), changes
// ([Keyspace.Watch]) and leases ([Keyspace.Grant]). Locks and elections ([Keyspace.Lock],
// [Keyspace.Campaign]) use only the exported API.
//
// The client repeats a call where that is safe. The outcome of a call covers all its attempts
// ([store.OutcomeOf]): once an attempt may have arrived, the call is ok only if that request was
// answered, and otherwise Unknown. A write to a cp keyspace has a number that the group remembers,
// so it may be repeated at any node. On ap keyspaces only the node that accepted the write
// recognizes a repetition, so the client repeats it only there.
//
// A call that ends because its context was canceled, or because the client was closed, returns an
// error that is not retryable and that matches [context.Canceled] or [ErrClosed]. Its code is
// [store.Canceled], unless it is a write that may have been applied.
package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/failsafe-go/failsafe-go"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/deadline"
	"github.com/dialkv/dialkv/internal/protocol/shard"
	"github.com/dialkv/dialkv/internal/security/certs"
	"github.com/dialkv/dialkv/store"
)

// The levels of a read, which package store describes. Bounded is an option, because it has a
// bound.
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
	// Seeds are the addresses at which some nodes listen, as HOST:PORT. One that answers is enough.
	// An element may hold several, separated by commas. With Dial, seeds are passed to it unchanged.
	Seeds []string
	// Cluster is the ID of the expected cluster, as returned by Topology. Nodes of other clusters
	// are not used. If it is empty, the first seed that answers decides.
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
	// Dial connects to a node; TCP if nil. For a seed the name is empty.
	Dial func(ctx context.Context, name, addr string) (net.Conn, error)
	// At names a node to which all calls are sent. That node's own client routes them, so a call
	// reaches only what the node can reach.
	At string
	// Near names the node to prefer among those that serve a call equally well. Without it the
	// client begins with the node that answered first, and then chooses one of the nearest at
	// random.
	Near string
	// Zone is the zone of the client, as in kvnode --zone. Nodes of the zone are preferred.
	Zone string
	// Timeout is the deadline of a call whose context has none; 2 s if zero.
	Timeout time.Duration
	// Attempts is the maximum number of attempts of a call; 4 if zero. Attempts at nodes that
	// cannot be reached or do not lead do not count; the deadline ends them.
	Attempts int
	// Resilience configures retries, circuit breakers and the like.
	Resilience Resilience
	// Observe has functions that are called when the client does any of that.
	Observe Observer
	// TracerProvider records a span of each call and of its attempts; nodes that record spans
	// continue the trace. If it is nil, no call is traced, even if its context has a span.
	TracerProvider trace.TracerProvider
}

func (c Config) withDefaults() Config {
	if c.Timeout == 0 {
		c.Timeout = 2 * time.Second
	}
	if c.Attempts == 0 {
		c.Attempts = 4
	}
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
			return invalid(fmt.Sprintf("the seed %.80q is not HOST:PORT", seed), "client.Config.Seeds with addresses such as 10.0.0.1:7400")
		}
	}
	return nil
}

func (c Config) validate() error {
	switch {
	case len(c.Seeds) == 0:
		return &store.Error{Code: store.Invalid, Msg: "the client has no seeds", Try: "the address of at least one node"}
	case c.Certs != "" && c.TLS != nil:
		return &store.Error{Code: store.Invalid, Msg: "the client has Certs and TLS", Try: "one of them"}
	case c.Token != "" && c.Certs == "" && c.TLS == nil:
		return &store.Error{Code: store.Invalid, Msg: "a token must not be sent without encryption", Try: "client.Config.Certs with a directory that has the cluster's ca.crt"}
	case c.Token != "" && c.TLS != nil && len(c.TLS.Certificates) > 0:
		return &store.Error{Code: store.Invalid, Msg: "the client has a certificate and a token", Try: "one of them"}
	case c.Timeout < 0 || c.Attempts < 0:
		return &store.Error{Code: store.Invalid, Msg: "Timeout and Attempts must not be negative"}
	}
	return c.Resilience.validate()
}

// Client is a handle on a cluster. It is safe for concurrent use.
type Client struct {
	cfg        Config
	tracer     trace.Tracer // nil: nobody traces
	tap        tap.Port     // of the node whose own client this is
	conns      *conns
	local      protocol.Local // the node whose own client this is, or nil
	readers    readers        // from it
	router     *router
	session    atomic.Pointer[Session] // of calls that name no other
	budget     *budget
	seen       seen // for LastSeen
	flights    flights
	hedges     map[store.Level]failsafe.Executor[raced] // nil: there are none
	refresh    chan struct{}                            // held by whoever fetches the topology
	unanswered failedFetch                              // the last one; guarded by refresh
	absent     absentReads
	life       context.Context // ends when Close begins
	end        context.CancelFunc
	close      sync.Once

	renewing atomic.Bool // somebody does so beside the calls

	mu         sync.Mutex
	groups     map[store.GroupID]*numbers
	opened     map[store.GroupID]func() // closes the exactly-once session of a cp group
	background errgroup.Group           // gets no more tasks once the client is closed
	running    sync.WaitGroup           // the goroutines of watches and locks, which end with life
	refresher  *time.Timer              // of the next refreshTopology
}

// Open returns a client. It does not wait: the first call contacts the seeds. Until Close the client
// fetches the topology every few seconds, so that it follows a cluster whose nodes are replaced.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
	err := cfg.validate()
	if err != nil {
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
	router := newRouter(cfg)
	c := &Client{
		cfg:     cfg,
		tracer:  newTracer(cfg.TracerProvider),
		conns:   newConns(cfg.Dial, router.addr),
		local:   protocol.LocalOf(ctx),
		router:  router,
		budget:  newBudget(cfg.Resilience.Budget),
		hedges:  newHedges(cfg.Resilience.Hedge),
		refresh: make(chan struct{}, 1),
		absent:  newAbsentReads(),
		groups:  make(map[store.GroupID]*numbers),
		opened:  make(map[store.GroupID]func()),
	}
	c.background.SetLimit(maxBackground)
	c.conns.token = cfg.Token
	if c.conns.tls, err = cfg.secure(); err != nil {
		return nil, err
	}
	c.session.Store(c.newOwnSession())
	c.tap = tap.PortOf(ctx)
	c.life, c.end = context.WithCancel(tracing.Apart(context.WithoutCancel(ctx)))
	c.readers = readers{next: make(chan func()), closed: c.life.Done()}
	if c.local == nil { // a node's own client can always ask that node
		c.scheduleRefresh()
	}
	return c, nil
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

// Close closes all connections and ends the client's goroutines. Calls in progress, later calls and
// watches return an error that matches ErrClosed; a write in progress may have been applied. Locks and
// leaderships are reported as lost at once. Others can take them when their leases end.
func (c *Client) Close() error {
	c.close.Do(func() {
		c.mu.Lock()
		c.end()
		if c.refresher != nil {
			c.refresher.Stop()
		}
		c.mu.Unlock()
		c.await(func() { _ = c.background.Wait() }) // the tasks may still write, and need their sessions for that
		c.closeWriteSessions()
		c.conns.close()
		c.await(func() { _ = c.background.Wait(); c.running.Wait() })
	})
	return nil
}

// spawn runs f in a goroutine that both group and Close wait for. f must return soon after life has
// ended. If the client is closed, f is not run.
func (c *Client) spawn(group *sync.WaitGroup, f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isClosed() {
		group.Add(1)
		c.running.Go(func() { defer group.Done(); f() })
	}
}

// maxBackground limits how many tasks run in the background after their callers have left, such as
// leaving a queue. Beyond that, places in queues end with their leases.
const maxBackground = 1024

// inBackground runs a task in the background, and keeps Close from closing the connections meanwhile.
// It returns false if the client is closed or too many tasks are running.
func (c *Client) inBackground(task func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.isClosed() && c.background.TryGo(func() error { task(); return nil })
}

func (c *Client) isClosed() bool { return c.life.Err() != nil }

// await waits until wait returns, for the time of a call at most: an Observer may be calling Close
// from one of the goroutines that wait waits for.
func (c *Client) await(wait func()) {
	ended := make(chan struct{})
	go func() {
		wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(c.cfg.Timeout):
	}
}

// NewSession returns a session that has seen nothing.
func (c *Client) NewSession() *Session { return &Session{} }

// Keyspace returns a handle on the keyspace with the name. It does not check that it exists.
func (c *Client) Keyspace(name string) *Keyspace { return &Keyspace{c: c, name: name} }

// Topology returns the nodes, keyspaces and leaders as a node knows them now.
func (c *Client) Topology(ctx context.Context) (shard.Topology, error) {
	ctx, cancel := c.bounded(ctx, 0)
	defer cancel()
	if err := c.contact(ctx, ""); err != nil {
		return shard.Topology{}, err
	}
	t, _ := c.router.currentTopology()
	return cloneTopology(t), nil
}

// limited returns a context with the deadline of a call: its own timeout, or the usual one if the
// context has no deadline. Zero is none.
func limited(ctx context.Context, timeout, usual time.Duration) (context.Context, context.CancelFunc) {
	timed := withTimeout(ctx, timeout, usual)
	return timed, timed.End
}

// withTimeout returns the same deadline as limited, without a timer until Done is called. The caller
// must free the context, and must not use it afterwards.
func withTimeout(ctx context.Context, timeout, usual time.Duration) *deadline.Context {
	if _, ok := ctx.Deadline(); timeout == 0 && !ok {
		timeout = usual
	}
	if timeout == 0 {
		return deadline.With(ctx, time.Time{})
	}
	return deadline.With(ctx, time.Now().Add(timeout))
}

func (c *Client) bounded(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return limited(ctx, timeout, c.cfg.Timeout)
}

// acquire takes one of the places in a channel, and reports whether there was one before ctx ended. If
// one is free, ctx need not start its timer.
func acquire(ctx context.Context, places chan<- struct{}) bool {
	select {
	case places <- struct{}{}:
		return true
	default:
	}
	select {
	case places <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (c *Client) numbers(group store.GroupID) *numbers {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.groups[group]
	if n == nil {
		n = newNumbers()
		c.groups[group] = n
	}
	return n
}
