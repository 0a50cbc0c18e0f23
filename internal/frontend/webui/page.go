// Package webui serves a web page that shows a cluster: its nodes, their leaders, the faults in
// force, what each replica holds of a key, and what the checkers find in the operations done
// through the page. Its browser of keys lists, shows and edits the data.
//
// The server pushes events to the browser in one stream of server-sent events, which a browser
// resumes after a disconnect. The browser sends commands as POST requests. The page uses only the
// APIs that nodes offer to every client.
//
// Changes made by hand are recorded and can be saved as an experiment. Each lesson runs on a
// cluster and a page of its own: see internal/teaching/lessons.
//
// Without [Logins], whoever can reach the page can use all of it. It therefore rejects requests that
// come from pages of other sites: see guard. With them each command is done for the user of the browser.
// The console shows what the node has read, so only some users have it: see [Rights].
package webui

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/observe/inside"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
)

// Cluster is the cluster that a page shows. Its methods take the names of nodes.
type Cluster interface {
	// Nodes returns the names of the nodes, in order.
	Nodes() []string
	// Admin and KV return the gRPC clients of a node, or an error if this process has no way to
	// reach it. The cluster owns their connections.
	Admin(name string) (kvpb.AdminClient, error)
	KV(name string) (kvpb.KVClient, error)
	// Client returns a client that sends its requests to the node at or, if at is empty, chooses
	// nodes by itself. The caller closes it.
	Client(ctx context.Context, at string) (*client.Client, error)
	// SetFaults replaces all link rules.
	SetFaults(ctx context.Context, rules []link.Rule) error
}

// Breaker stops, restarts, pauses and resumes nodes.
type Breaker interface {
	Kill(ctx context.Context, name string) error
	Restart(ctx context.Context, name string) error
	Pause(ctx context.Context, name string) error
	Resume(ctx context.Context, name string) error
}

// Config configures a Page.
type Config struct {
	Name    string // name of the cluster
	Cluster Cluster
	// Breaker is nil if the page cannot stop nodes.
	Breaker Breaker
	// Judge checks the operations done through the page. If it is nil, the page shows no verdict
	// and does not measure levels.
	Judge Judge
	// From is the node that serves the page, which then shows the cluster as that node sees it. It
	// is empty if the page is not served by a node.
	From string
	// Cannot maps each command that the page does not offer to the reason. Commands are links,
	// kill, restart, pause, resume, skew, verdict and measure.
	Cannot map[string]string
	// Logins are the users who may open the page. If it is nil, everybody may.
	Logins *Logins
	// Hosts are the names at which a page without logins is served.
	Hosts gateway.Hosts
	// Lessons are the lessons that the page offers, or nil. They run on other clusters.
	Lessons Lessons
	// Challenges serves the paths that begin with /api/challenges, or is nil. They run on other clusters.
	Challenges http.Handler
	// Turn handles the input for the lesson that runs on this cluster, or is nil.
	Turn func(Turn) error
	// Classroom is the vote of students whose address the page shows, or nil.
	Classroom *Classroom
}

// Page shows one cluster. Its Handler can be served before Run is called. Events are sent while Run
// runs, and event streams end when it returns.
type Page struct {
	cfg           Config
	broker        *broker
	opLog         *opLog
	clients       *clients
	actors        inside.Actors
	recording     atomic.Pointer[recording]
	topology      atomic.Pointer[shard.Topology] // as it was last fetched, or nil
	previous      previousPoll                   // used by poll only
	lastState     atomic.Pointer[state]          // result of the last poll
	charts        map[string]chart               // by keyspace; used by runLoads only
	changingLinks chan struct{}                  // held while link rules are changed
	pollSoon      chan struct{}                  // requests a poll before the next tick
	requests      chan struct{}                  // semaphore for commands in progress
	waits         chan struct{}                  // semaphore for the listings that wait for a change
	loads         chan load                      // to runLoads, which receives only while no load runs
}

// Limits on requests, intervals and timeouts.
const (
	maxStreams  = 16      // event streams
	maxRequests = 64      // commands in progress
	maxWaits    = 16      // of these, listings that wait for a change
	maxBody     = 7 << 20 // bytes; fits a value of 1 MiB with every byte escaped

	pollInterval   = 250 * time.Millisecond
	statusTimeout  = 500 * time.Millisecond // for the status of a node
	defaultTimeout = 2 * time.Second        // of an operation without timeout_ms
	maxTimeout     = 10 * time.Second       // upper limit of timeout_ms
	nodeTimeout    = 30 * time.Second       // to stop or start a node
)

// New returns a page for the cluster in cfg.
func New(cfg Config) *Page {
	p := &Page{
		cfg: cfg, broker: newBroker(), opLog: newOpLog(), clients: newClients(cfg.Cluster), previous: newPreviousPoll(), charts: make(map[string]chart),
		changingLinks: make(chan struct{}, 1), pollSoon: make(chan struct{}, 1), requests: make(chan struct{}, maxRequests), loads: make(chan load),
		waits: make(chan struct{}, maxWaits),
	}
	p.recording.Store(newRecording())
	if cfg.Lessons != nil {
		p.broker.setTopic("lessons", cfg.Lessons.List())
	}
	if cfg.Classroom != nil {
		p.broker.setTopic("classroom", cfg.Classroom.link)
	}
	return p
}

// Run polls the cluster while browsers listen, judges operations and runs loads, until ctx ends. It
// then closes the clients that the page opened, ends all event streams, and returns the errors of
// closing the clients.
func (p *Page) Run(ctx context.Context) error {
	defer p.broker.close()
	var work sync.WaitGroup
	work.Go(func() { p.pollLoop(ctx) })
	work.Go(func() { p.judge(ctx) })
	work.Go(func() { p.runLoads(ctx) })
	work.Wait()
	return p.clients.close()
}

// pollLoop polls the cluster every pollInterval and when pollNow is called, if any browser listens.
// It returns when ctx ends.
func (p *Page) pollLoop(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if p.broker.hasListeners() {
			p.poll(ctx)
		}
		select {
		case <-tick.C:
		case <-p.pollSoon:
		case <-ctx.Done():
			return
		}
	}
}

// pollNow makes pollLoop poll without waiting for the next tick. It does not block.
func (p *Page) pollNow() {
	wake.Notify(p.pollSoon)
}

// clients caches the clients that the page has opened, by the node they send requests to.
type clients struct {
	cluster Cluster

	mu     sync.Mutex
	open   map[string]*client.Client
	closed bool
}

func newClients(c Cluster) *clients {
	return &clients{cluster: c, open: make(map[string]*client.Client)}
}

// at returns the client for a node, which it opens on first use. It fails after close.
func (c *clients) at(ctx context.Context, node string) (*client.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, &store.Error{Code: store.Unavailable, Msg: "the web UI is shutting down"}
	}
	if opened := c.open[node]; opened != nil {
		return opened, nil
	}
	opened, err := c.cluster.Client(ctx, node)
	if err == nil {
		c.open[node] = opened
	}
	return opened, err
}

func (c *clients) close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var errs error
	for _, opened := range c.open {
		errs = errors.Join(errs, opened.Close())
	}
	return errs
}
