// Package kvbench measures how many operations a keyspace serves, and how long they take. Clients
// send each operation when the last one is answered (a closed loop), or at a fixed rate that does
// not wait for the cluster (an open loop).
package kvbench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

const (
	keyCount     = 10_000
	valueSize    = 256 // bytes
	maxClients   = 4096
	maxRate      = 1_000_000
	maxTime      = time.Hour
	warmUp       = time.Second // that is not counted
	connections  = 4           // to each node, over which the clients are spread
	opTimeout    = 5 * time.Second
	probePause   = 100 * time.Millisecond // between two tries of a probe
	LeastClients = 64                     // unless fewer are asked for
)

// Cluster is the cluster that is measured.
type Cluster interface {
	Nodes() []string
	// Outside returns how a client finds the cluster.
	Outside() (client.Config, error)
}

// Level is a level of reads. Read is nil for the default of the keyspace.
type Level struct {
	Name string
	Read []client.Option
}

// Config configures a measurement.
type Config struct {
	Keyspace string
	Levels   []Level // one run for each
	Clients  int     // that do one operation at a time each
	Rate     float64 // operations a second that all clients are to send; 0: each client waits for its answer
	Op       string  // one of Ops
	Mix      string  // percent of reads and writes, for OpMix: r90w10
	Time     time.Duration
	Near     string  // node that the connections prefer; "" is any
	Sample   float64 // share of the weak gets that are checked for staleness, if the load also writes

	// Progress is called with each step, Second with the result of each second of a run, and
	// Breaker, from several goroutines, with each change of a circuit breaker.
	Progress func(format string, args ...any)
	Second   func(Second)
	Breaker  func(BreakerChange)
}

// Result is what was measured. Encoded as JSON it is what kvctl bench prints.
type Result struct {
	Breakers []BreakerChange `json:"breakers"`
	Runs     []Run           `json:"runs"`
}

// bench is a measurement in progress.
type bench struct {
	Config
	load  load
	level string // of the reads of this run

	conns    []*client.Client
	sessions []*client.Session // of all clients so far
	breakers *breakers
	samples  samples
}

// Validate returns store.Invalid if c cannot be measured.
func (c Config) Validate() error {
	if err := contract.CheckName("keyspace", c.Keyspace); err != nil {
		return err
	}
	if _, err := c.load(); err != nil {
		return err
	}
	if c.Clients < 1 || c.Clients > maxClients {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%d clients, it must be between 1 and %d", c.Clients, maxClients), Try: "--clients 64"}
	}
	if c.Rate < 0 || c.Rate > maxRate || math.IsNaN(c.Rate) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--rate %v must be above 0 and at most %d", c.Rate, maxRate), Try: "--rate 2000"}
	}
	if !(c.Sample >= 0 && c.Sample <= 1) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--sample %v must be a share from 0 to 1", c.Sample), Try: "--sample 0.01"}
	}
	if c.Time <= 0 || c.Time > maxTime {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--time %v must be above 0 and at most an hour", c.Time), Try: "--time 10s"}
	}
	return nil
}

// ClientsFor returns enough clients for a rate of operations that take a tenth of a second.
func ClientsFor(rate float64) int {
	return int(min(max(rate/10, LeastClients), maxClients))
}

// parseMix reads r90w10, r100 or w100: percent of reads and writes.
func parseMix(mix string) (reads int, err error) {
	bad := &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("mix %q is not percentages of reads and writes that add up to 100", mix), Try: "--mix r90w10, r100 or w100"}
	r, w, _ := strings.Cut(strings.TrimPrefix(mix, "r"), "w")
	if !strings.HasPrefix(mix, "r") {
		r, w = "0", strings.TrimPrefix(mix, "w")
	}
	reads, err1 := strconv.Atoi(r)
	writes, err2 := strconv.Atoi(cmp.Or(w, "0"))
	if err1 != nil || err2 != nil || reads < 0 || writes < 0 || reads+writes != 100 {
		return 0, bad
	}
	return reads, nil
}

// Measure writes the keys that are read, and runs the load once for each level. It uses only keys with a new
// prefix, and deletes them even if it fails or ctx ends. Keys that it cannot delete are reported to Progress.
func Measure(ctx context.Context, c Cluster, cfg Config) (Result, error) {
	b := &bench{Config: cfg, breakers: newBreakers(cfg.Breaker)}
	var err error
	if b.load, err = cfg.load(); err != nil {
		return Result{}, err
	}
	if err := b.open(ctx, c); err != nil {
		return Result{}, err
	}
	defer b.close()
	mode, err := b.suits(ctx)
	if err != nil {
		return Result{}, err
	}
	if err := b.probe(ctx); err != nil {
		return Result{}, err
	}
	b.Progress("using temporary keys with the prefix %s", b.load.prefix)
	defer b.cleanUp(context.WithoutCancel(ctx))
	if b.load.reads() {
		b.Progress("writing %d keys", keyCount)
		if err := b.fill(ctx); err != nil {
			return Result{}, err
		}
	}
	runs := []Run{}
	for _, level := range b.Levels {
		b.level, b.load.at = level.Name, level.Read
		if level.Read == nil {
			usual := store.LevelDefault.Or(mode)
			b.level, b.load.at = usual.String(), []client.Option{client.At(usual)}
		}
		b.Progress("%s, %s, %s%s: %v", b.level, b.load, format.Count(b.Clients, "client"), b.paced(), b.Time)
		run, err := b.run(ctx)
		if err != nil {
			return Result{}, err
		}
		runs = append(runs, run)
	}
	return Result{Breakers: b.breakers.kept(), Runs: runs}, nil
}

func (b *bench) open(ctx context.Context, c Cluster) error {
	b.load.prefix, b.load.value = newPrefix(), make([]byte, valueSize)
	_, _ = rand.Read(b.load.value) // never fails
	cfg, err := c.Outside()
	if err != nil {
		return err
	}
	if cfg.Near = b.Near; b.Near != "" && !slices.Contains(c.Nodes(), b.Near) {
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--near: there is no node %.60q", b.Near), Try: "kvctl node list"}
	}
	for i := range min(connections, b.Clients) {
		observe := b.breakers.observe(i + 1)
		observe.Forwarding = cfg.Observe.Forwarding
		cfg.Observe = observe
		if b.load.read < 100 { // without writes no read is stale
			cfg.SampleStaleness, cfg.Observe.Staleness = b.Sample, b.samples.add
		}
		conn, err := client.Open(ctx, cfg)
		if err != nil {
			b.close()
			return err
		}
		b.conns = append(b.conns, conn)
	}
	return nil
}

func (b *bench) close() {
	for _, c := range b.conns {
		_ = c.Close() // fails only if it was closed before
	}
}

// suits returns the mode of the keyspace, or Unsupported if the keyspace cannot serve the load.
func (b *bench) suits(ctx context.Context) (store.Mode, error) {
	mode, err := b.conns[0].Keyspace(b.Keyspace).Mode(ctx)
	if err != nil {
		return 0, err
	}
	t, err := b.conns[0].Topology(ctx)
	if err != nil {
		return 0, err
	}
	switch k, _ := t.Keyspace(b.Keyspace); {
	case mode == store.AP && b.load.cpOnly():
		return 0, &store.Error{Code: store.Unsupported, Keyspace: b.Keyspace, Msg: "an ap keyspace has no " + b.load.op, Try: "--op mix, get, put or scan"}
	case k.Policy.Fields() || k.Policy == store.Counter:
		return 0, &store.Error{
			Code: store.Unsupported, Keyspace: b.Keyspace, Msg: "a bench puts values, and a keyspace with the policy " + k.Policy.String() + " has none",
			Try: "a cp keyspace, or one with --conflict lww",
		}
	case k.Policy == store.Siblings:
		return 0, &store.Error{
			Code: store.Unsupported, Keyspace: b.Keyspace, Msg: "on a siblings keyspace every put needs the context of a read, which a bench does not have",
			Try: "a cp keyspace, or one with --conflict lww",
		}
	}
	return mode, nil
}

// probe reads once at every level, so that an unsupported level is refused before anything is
// written. It repeats errors that may pass, such as those of nodes that are restarting.
func (b *bench) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	for _, level := range b.Levels {
		var err error
		for again := true; again; {
			_, err = b.conns[0].Keyspace(b.Keyspace).Get(ctx, b.load.key(0), append(slices.Clone(level.Read), client.WithTimeout(opTimeout))...)
			again = err != nil && store.AsError(err).Retryable() && sleep.For(ctx, probePause) == nil
		}
		if err != nil && !errors.Is(err, store.NotFound) {
			return err
		}
	}
	return nil
}

// each runs do for every client, and returns the first error.
func (b *bench) each(do func(client int, k *client.Keyspace, s *client.Session) error) error {
	errs := make([]error, b.Clients)
	var all sync.WaitGroup
	for i := range b.Clients {
		c := b.conns[i%len(b.conns)]
		s := c.NewSession()
		b.sessions = append(b.sessions, s)
		all.Go(func() { errs[i] = do(i, c.Keyspace(b.Keyspace), s) })
	}
	all.Wait()
	return cmp.Or(errs...)
}
