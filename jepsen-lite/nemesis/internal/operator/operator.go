// Package operator plays the operator of a cluster, as a source of faults.
//
// A round has up to three events at about the same time. An event is a command of kvctl, or an accident
// such as the loss of a machine. A repair then does what kvctl doctor and the errors of commands advise. The
// operator knows only that advice, and which machines are gone for good.
//
// The operator judges no data. It records in the history what its commands announce to lose, and the checkers
// require everything else.
package operator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/setback"
	"github.com/dialkv/dialkv/store"
)

// Cluster is a cluster that an operator can work on. Package localcluster describes the methods.
type Cluster interface {
	setback.Cluster
	Nodes() []string
	Admin(name string) (kvpb.AdminClient, error)
	Client(ctx context.Context, at string) (*client.Client, error)
	Kill(ctx context.Context, name string) error
	Stop(ctx context.Context, name string) error
	Restart(ctx context.Context, name string) error
	Ended(name string) error
	CatalogMembers(name string) []string
	Topology(name string) shard.Topology
	Links() (rules []link.Rule, latency time.Duration)
	SetFaults(ctx context.Context, rules []link.Rule) error
	Damage(name string, do engine.Damage) (where string, err error)
	Revisions(nodes ...string) (map[store.GroupID]uint64, error)
	Recover(survivors ...string) error
	SetDiskSize(name string, bytes uint64)
	DiskOverflows(name string) uint64
}

// Config configures an operator.
type Config struct {
	Events      []string // of Names; each happens at least once
	Keyspaces   []string // of the run
	Reshardable []string // of Keyspaces, for Reshard
	Convertible string   // of Reshardable, for Convert
	Seed        int64
	Until       time.Time // rounds go on at least until then
	// Kvctl runs a command of kvctl on the cluster, and returns its standard output.
	Kvctl func(ctx context.Context, args ...string) ([]byte, error)
	// Created is called after a keyspace was deleted and created again, until it succeeds. It may be nil.
	Created  func(ctx context.Context, keyspace string) error
	Progress func(format string, args ...any)
}

// Violation is an error that shows a fault of the cluster. After other errors the run proves nothing.
type Violation string

func (v Violation) Error() string { return string(v) }

// Stalled is the Violation of a repair that has reached its limits. A busy machine can cause it too.
type Stalled struct{ Violation }

func (s Stalled) Unwrap() error { return s.Violation }

// faultName is the name in the history of the time from a round to the end of the next repair.
const faultName = "operator"

// minRounds is the least number of rounds of a run.
const minRounds = 2

// Operator is the operator of one run. Only one goroutine at a time may call its methods.
type Operator struct {
	cfg      Config
	cluster  Cluster
	rec      *history.Recorder
	rng      *rand.Rand
	machines *machines
	layout   layout
	setbacks *setbacks
	disk     smallDisk

	migrations tally
	readOnly   atomic.Bool // that event is in progress

	undrawn   []string // events that have not happened yet
	rounds    int
	disturbed bool // a round has begun since the last repair
}

// New returns the operator of a healthy cluster. The caller closes it.
func New(ctx context.Context, cluster Cluster, cfg Config, rec *history.Recorder) (*Operator, error) {
	o := &Operator{
		cfg: cfg, cluster: cluster, rec: rec, rng: rand.New(rand.NewPCG(uint64(cfg.Seed), 0x6f70657261746f72)),
		machines: newMachines(cluster, cfg.Progress), undrawn: slices.Clone(cfg.Events),
		migrations: tally{begun: map[string]int{}, switched: map[string]int{}},
	}
	shuffle(o.rng, o.undrawn)
	var err error
	if o.layout, err = readLayout(ctx, cluster, cfg.Keyspaces); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "dialkv-operator-")
	if err != nil {
		return nil, fmt.Errorf("create a directory for backups: %w", err)
	}
	o.setbacks = &setbacks{Recorder: setback.New(cluster, rec, cfg.Keyspaces, cfg.Reshardable...), dir: dir, unfinished: map[string]attempt{}}
	return o, nil
}

// Close ends what the operator has started, and deletes its backups.
func (o *Operator) Close() error {
	o.machines.cancelReturns()
	return os.RemoveAll(o.setbacks.dir)
}

// StopAll stops all nodes.
func (o *Operator) StopAll(ctx context.Context) {
	o.machines.cancelReturns()
	for _, node := range o.cluster.Nodes() {
		_ = o.cluster.Stop(ctx, node) // it may be down already
	}
}

// Rounds returns the number of rounds so far.
func (o *Operator) Rounds() int { return o.rounds }

// Round plays up to three events at about the same time, and returns when all have ended.
func (o *Operator) Round(ctx context.Context) {
	if !o.disturbed {
		o.rec.Fault(faultName, history.Begin, "")
	}
	o.disturbed = true
	o.rounds++
	o.setbacks.replaced.Clear()
	var running sync.WaitGroup
	defer running.Wait()
	for range 1 + o.rng.IntN(3) {
		name, own := pick(o.rng, o.cfg.Events), rand.New(rand.NewPCG(o.rng.Uint64(), 0))
		if len(o.undrawn) > 0 {
			name, o.undrawn = o.undrawn[0], o.undrawn[1:]
		}
		running.Go(func() {
			if sleep.For(ctx, Moment(own)) == nil {
				o.cfg.Progress("the operator's event %s", name)
				eventOf(name).do(o, ctx, own)
			}
		})
	}
}

// Finish plays further rounds until every event has happened and Config.Until has passed, and repairs the cluster. A
// third of these rounds also begin with a repair.
func (o *Operator) Finish(ctx context.Context) error {
	for least := minRounds + o.rng.IntN(2); o.rounds < least || len(o.undrawn) > 0 || time.Now().Before(o.cfg.Until); {
		if o.rng.IntN(3) == 0 {
			if err := o.Repair(ctx); err != nil {
				return err
			}
		}
		if err := sleep.For(ctx, between(o.rng, time.Second, 5*time.Second)); err != nil {
			return err
		}
		o.Round(ctx)
	}
	return o.Repair(ctx)
}

// Repair follows the advice until the cluster is healthy and balanced. It also gives the cluster as many
// nodes and replicas as it had at first, because the other faults were planned for these.
func (o *Operator) Repair(ctx context.Context) error {
	if !o.disturbed {
		return nil
	}
	if err := errors.Join(o.disk.violation(), o.followAdvice(ctx)); err != nil {
		return err
	}
	o.machines.cancelReturns()
	o.disturbed = false
	o.rec.Healed(faultName, "", 0, 0)
	return nil
}

// commandLimit ends commands that have no time limit of their own.
const commandLimit = time.Minute

// kvctl runs a command line that changes the cluster, and reports it as progress.
func (o *Operator) kvctl(ctx context.Context, format string, args ...any) error {
	return o.run(ctx, strings.Fields(fmt.Sprintf(format, args...))...)
}

// run is kvctl for arguments that may contain spaces.
func (o *Operator) run(ctx context.Context, args ...string) error {
	line := strings.ReplaceAll(strings.Join(args, " "), o.setbacks.dir+string(os.PathSeparator), "")
	o.cfg.Progress("$ kvctl %s", line)
	_, err := o.output(ctx, args...)
	if err != nil {
		o.cfg.Progress("  %s: %v; try: %s", line, err, store.AsError(err).Try)
	} else {
		o.cfg.Progress("  %s: done", line)
	}
	return err
}

// output runs a command, and returns its standard output.
func (o *Operator) output(ctx context.Context, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	return o.cfg.Kvctl(ctx, args...)
}

// statusTimeout is how long a node may take to report its state.
const statusTimeout = time.Second

func stateOf(ctx context.Context, c Cluster) clusterstate.State {
	s := clusterstate.Ask(ctx, c, c.Nodes(), statusTimeout)
	s.AddPlacement(ctx, c, statusTimeout)
	return s
}

// Moment returns a delay of up to two seconds. Short ones are more likely, because they find races.
func Moment(r *rand.Rand) time.Duration { return between(r, 0, 2*time.Second>>r.IntN(10)) }

func between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

func shuffle[T any](r *rand.Rand, list []T) {
	r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
}
