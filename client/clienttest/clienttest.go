// Package clienttest runs a real cluster inside an application's tests: the nodes of kvnode, in the
// process of the test, with a network and disks in memory. Nothing is mocked, so a test sees what
// the application will see, including faults.
//
//	func TestCheckout(t *testing.T) {
//		c := clienttest.Start(t, clienttest.Config{Nodes: 3})
//		orders := c.Create(clienttest.Keyspace{Name: "orders", Mode: store.CP})
//		shop := NewShop(c.Client())       // the code under test
//		c.Isolate(c.Leader("orders", "")) // the fault
//		…
//	}
//
// A [Cluster] stops with its test and leaves no goroutine behind. In real time three nodes need some tenths of a second
// to start or stop.
//
// Partitions apply to the links between nodes. [Cluster.Client] reaches every node, on both sides of a partition. A
// client of [Cluster.At] reaches what that node reaches.
//
// [Cluster.RunWithFaults] runs an application during random faults, and [Cluster.Check] checks its calls
// against a claim such as "linearizable". The options of [Config] add the faults that reveal common bugs of
// applications: lost responses, expired leases and pauses.
//
// In a testing/synctest bubble a cluster runs in virtual time: waiting takes no time, and a minute
// of three idle nodes takes one or two seconds. See [Bubble].
//
// A fault that cannot be injected, such as one of an unknown node, fails the test. So call the methods from the
// goroutine of the test, like those of testing.T.
package clienttest

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/client/internal/recording"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
)

// patience limits how long a method waits, for example for a leader or for equal replicas.
const patience = 30 * time.Second

// TB is the part of testing.TB that a cluster needs.
type TB interface {
	Helper()
	Context() context.Context
	Cleanup(f func())
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// Config configures a cluster. The zero value has three nodes.
type Config struct {
	// Nodes is the number of nodes at the start, named n1, n2 and so on; 3 if zero, at most 25.
	Nodes int
	// Latency is the one-way latency of every link, including those to clients; 500 µs if zero. It
	// varies by two fifths.
	Latency time.Duration
	// Seed is the seed of the random latencies, and of the faults of RunWithFaults.
	Seed uint64
	// Logger receives the logs of the nodes; nil drops them.
	Logger *slog.Logger
	// Record records the calls of all clients of Client, At, Config and RunWithFaults, for Check.
	Record bool
	// Bound is the staleness bound that the test will check after RunWithFaults, whose partitions then outlast it.
	// It is needed only if no recorded read asks for that bound.
	Bound time.Duration
	// EndUsers makes a claim about sessions fail if a recorded call has no end user: see WithEndUser. It finds a
	// handler that uses context.Background() instead of its request's context, and so loses the session.
	// Without it, Check only logs such a call.
	EndUsers bool

	// DefaultRouting gives RunWithFaults clients that choose their nodes as in production, instead of clients of At.
	// During a partition, the instances of the minority reach only its nodes, and the others reach all nodes.
	DefaultRouting bool
	// LostResponses makes writes return Unknown after they were sent, during the random faults of RunWithFaults: the
	// first write of each call site, and one in ten of the others. It finds an application that repeats a write which is
	// not idempotent.
	LostResponses bool
	// TTL is the longest TTL of the application's locks, elections and leases, or the time between two writes of a
	// leader if that is longer; at most 10 minutes. After its random faults, RunWithFaults then partitions each instance
	// in turn from all nodes, for 4 s longer than that. It finds a leader that keeps working after another has taken over.
	TTL time.Duration
	// Pauses makes RunWithFaults finally pause an instance just before a write, for twice TTL plus 4 s. It does so once
	// for each call site, up to 32, and finds a write without a fencing token. TTL must be set.
	//
	// A paused instance sends no writes and renews no leases, but its reads and other code keep running. It sends the
	// writes when the pause ends, even if their contexts have ended.
	//
	// A call site includes its callers, so a shared helper has several. All calls of Batch count as one.
	Pauses bool
}

// Cluster is the cluster of a test.
type Cluster struct {
	t      TB
	cfg    Config
	nodes  *localcluster.Memory
	client *client.Client
	cuts   []link.Rule
	slow   []link.Rule
	random *rand.Rand
	log    *recording.Log // nil without Config.Record
}

// Start starts a cluster that stops with the test. It returns when every node serves.
func Start(t TB, cfg Config) *Cluster {
	t.Helper()
	return start(t, cfg, 0)
}

// start is Start with the election timeout of the nodes. Zero selects the quick timing for tests.
func start(t TB, cfg Config, electionTimeout time.Duration) *Cluster {
	t.Helper()
	cfg.Nodes = cmp.Or(cfg.Nodes, 3)
	cfg.Latency = cmp.Or(cfg.Latency, 500*time.Microsecond)
	if cfg.Nodes < 1 || cfg.Nodes > localcluster.MaxNodes || cfg.Latency < 0 {
		t.Fatalf("clienttest: %d nodes and a latency of %v: there are 1 to %d nodes, and no latency is negative", cfg.Nodes, cfg.Latency, localcluster.MaxNodes)
	}
	if cfg.TTL < 0 || cfg.TTL > maxTTL {
		t.Fatalf("clienttest: Config.TTL is %v; it must be between 0 and %v", cfg.TTL, maxTTL)
	}
	if cfg.Pauses && cfg.TTL == 0 {
		t.Fatalf("clienttest: Config.Pauses needs Config.TTL, because a pause must outlast the TTLs of the application")
	}
	outlive(t) // the first cleanup that is registered runs last
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	memory := localcluster.MemoryConfig{Nodes: cfg.Nodes, Seed: cfg.Seed, Latency: cfg.Latency, Jitter: cfg.Latency * 2 / 5, Logger: cfg.Logger}
	memory.Timing.Raft.Heartbeat = electionTimeout
	memory.Storage.MemTable = 32 << 20 // about that of a node with 1 GiB; a small one would stall writes
	nodes, err := localcluster.NewMemory(ctx, memory)
	if err != nil {
		t.Fatalf("clienttest: %v", err)
	}
	c := &Cluster{t: t, nodes: nodes, cfg: cfg, random: rand.New(rand.NewPCG(cfg.Seed, 0))}
	if cfg.Record {
		c.log = recording.New()
	}
	t.Cleanup(c.close)
	t.Cleanup(c.Heal) // a node that stops transfers its leaderships, and needs the others for that
	c.client = c.At("")
	return c
}

func (c *Cluster) close() {
	if err := c.nodes.Close(); err != nil {
		c.t.Errorf("clienttest: a node exited with an error: %v", err)
	}
}

// Nodes returns the names of all members, including stopped ones.
func (c *Cluster) Nodes() []string { return c.nodes.Nodes() }

// Client returns a client that reaches every node. It is the same for each call, and closed with
// the cluster.
func (c *Cluster) Client() *client.Client { return c.client }

// At returns a new client whose calls all enter at the named node, and reach only what that node
// reaches. It is closed with the cluster.
func (c *Cluster) At(node string) *client.Client {
	c.t.Helper()
	cfg := c.Config()
	if cfg.At = node; node != "" {
		c.known(node)
	}
	return c.open(c.t.Context(), cfg)
}

// open returns a new client that is closed with the cluster.
func (c *Cluster) open(ctx context.Context, cfg client.Config) *client.Client {
	c.t.Helper()
	cl, err := client.Open(ctx, cfg)
	c.must(err)
	c.t.Cleanup(func() { _ = cl.Close() }) // fails only if a node was down
	return cl
}

// Config returns the configuration for an application that opens its own client. It must close it
// before the test ends.
func (c *Cluster) Config() client.Config {
	c.t.Helper()
	cfg, err := c.nodes.Outside()
	c.must(err)
	cfg.Recorder = c.log
	return cfg
}

// must fails the test if err is not nil.
func (c *Cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("clienttest: %v", err)
	}
}

// note writes to the log of the test, if the TB has one.
func (c *Cluster) note(format string, args ...any) {
	c.t.Helper()
	if t, ok := c.t.(interface{ Logf(string, ...any) }); ok {
		t.Logf("clienttest: "+format, args...)
	}
}

func (c *Cluster) patient() (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.t.Context(), patience)
}

// Bubble runs f in virtual time, like synctest.Test.
//
// Waiting takes no time in a bubble. Something that waits for a socket or a file stops the clock:
// test an HTTP server over net.Pipe, or call its handler.
func Bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	linktest.Bubble(t, f)
}

// outlive keeps the clock of a bubble running after the end of its cluster, because some timers
// outlive the nodes by seconds, and a bubble that waits for them would be a deadlock.
func outlive(t TB) {
	t.Cleanup(func() {
		if bubbled() {
			time.Sleep(time.Minute)
		}
	})
}

// bubbled reports whether the caller runs in a bubble.
func bubbled() (yes bool) {
	defer func() { yes = recover() == nil }()
	synctest.Wait()
	return true
}
