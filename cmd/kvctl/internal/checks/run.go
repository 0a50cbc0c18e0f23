package checks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/cli"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/outputs"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/target"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/membership"
	"github.com/dialkv/dialkv/store"
)

// world is the cluster that a check runs on.
type world struct {
	name  string // one of worlds
	nodes int
	// latency is the one-way delay of every link between two nodes. 0 keeps the delay of the world.
	latency time.Duration
	seed    int64
	short   bool // nodes in memory shorten their logs all the time
	plain   bool // the nodes have no certificates: another program may not know --accept-plain
	// protocols makes the nodes serve the HTTP API and the Redis protocol.
	protocols bool
	// history is the size in bytes at which nodes with short logs cut the history of a cp group. 0 keeps
	// the default.
	history uint64
	logRoom uint64 // bytes by which the short log of an ap group is longer
	// sessions is the number of write sessions at which a cp group with short logs evicts some. 0 keeps the default.
	sessions uint64
}

// runFlags holds the flags of check run.
type runFlags struct {
	world                      world
	options                    scenario.Options
	faults, events, durability string
	setting                    settingFlags
	swarm                      bool
	restrictions               scenario.Swarm
	shown                      shown
}

func (cs *Commands) checkRunCommand() *cobra.Command {
	r := runFlags{options: scenario.Options{Progress: func(line string) { cs.ui.Progress("%s", line) }}}
	cmd := &cobra.Command{
		Use: "run", Short: "start a cluster, apply load and faults, and check the results", Args: cli.RangeArgs(0, 0),
		Long: `Start a cluster, apply load and faults, and check what the clients saw. Each read is checked against
the guarantee of its level, and against --claim. The first example below fails with a stale read, and
the second passes. kvctl check list describes the workloads and faults.`,
		Example: `  kvctl check run --level eventual --claim linearizable
  kvctl check run --level strong --claim linearizable
  kvctl check run --mode ap --level quorum --w majority
  kvctl check run -w bank --nemesis partition,kill --time 1m --seed 7
  kvctl check run --world procs --latency 150ms --nemesis matrix --cut 'n1->n2; n3<->n4'
  kvctl check run --swarm --seed 7`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := r.complete(cs.ui, cmd.Flags()); err != nil {
				return err
			}
			return cs.checkRun(cmd.Context(), r.world, r.options, r.shown)
		},
	}
	r.define(cmd.Flags())
	groupFlags(cmd, runFlagGroups)
	completeSetting(cmd)
	cli.Complete(cmd, "entry", workload.EntryNames...)
	cli.Complete(cmd, "workload", workload.Names...)
	cli.Complete(cmd, "beside", workload.Names...)
	cli.Complete(cmd, "events", append([]string{"all"}, nemesis.Events...)...)
	cli.Complete(cmd, "nemesis", append([]string{"none"}, nemesis.Names...)...)
	cli.Complete(cmd, "world", target.Worlds...)
	return cmd
}

// runFlagGroups orders the help of check run.
var runFlagGroups = []flagGroup{
	{"What to check", []string{"level", "claim", "mode", "w", "nemesis", "time", "seed"}},
	{"Output", []string{"report", "verbose"}},
	{"Load", []string{"workload", "beside", "clients", "rate", "entry", "value-size", "watches", "users"}},
	{"Cluster", []string{"nodes", "world", "latency", "replicas", "groups", "durability", "short-logs"}},
	{"Further faults and checks", []string{"cut", "events", "other-binary", "finish-upgrade", "restored", "backups", "mirror", "liveness"}},
	{"Random runs", []string{"swarm", "swarm-restores", "swarm-operator"}},
}

func (r *runFlags) define(f *pflag.FlagSet) {
	w, o := &r.world, &r.options
	r.setting.define(f)
	r.shown.define(f)
	f.StringVarP(&o.Load.Workload, "workload", "w", "register", "what the clients do, such as bank, lock or causal; only register takes --mode, --level and --w")
	f.StringVar(&r.faults, "nemesis", "partition", "faults, such as partition,kill, or none")
	f.DurationVar(&o.Load.Duration, "time", 30*time.Second, "how long the load lasts, 12s with --mode, --level or --w; slow heals and bounds prolong it")
	f.IntVar(&w.nodes, "nodes", 5, "number of nodes")
	f.Int64Var(&o.Load.Seed, "seed", 0, "seed for load and faults (default: random)")
	f.StringVar(&o.Dir, "report", "report", "directory for the report")
	target.WorldVar(f, &w.name)
	f.DurationVar(&w.latency, "latency", 0, "one-way delay between two nodes, as between distant sites (default: that of one machine)")
	f.IntVar(&o.Load.Clients, "clients", 10, "number of clients, each with one operation at a time; four for each node with --mode, --level or --w")
	f.Float64Var(&o.Load.Rate, "rate", 400, "operations a second, all clients together; lower by default with a long bound")

	f.StringVar(&o.Beside, "beside", "", "a second workload, with keyspaces and clients of its own")
	f.StringVar(&r.events, "events", "", "commands and accidents of an operator, separated by commas, or all (--world local): "+strings.Join(nemesis.Events, ", "))
	f.StringVar(&o.Links, "cut", "", "links that the fault matrix blocks: 'n1,n2|n3,n4,n5', or 'n1->n2; n3<->n4'")
	f.StringVar(&o.Program, "other-binary", "", "another kvnode program, to which the fault upgrade switches nodes; not with --world local")
	f.StringVar(&r.durability, "durability", "fsync", "durability of the ap keyspaces: "+strings.Join(store.DurabilityNames, ", ")+"; lost writes are not checked with memory, nor with os if nodes are killed")
	f.IntVar(&o.Replicas, "replicas", 0, "replicas of each group; some faults need one on every node (default: one on every node)")
	f.StringVar((*string)(&o.Entry), "entry", "", "how operations reach the cluster: client (the Go client chooses nodes), at (it calls one node), http or redis (not with --world netns) (default: client and at)")
	f.BoolVar(&w.short, "short-logs", true, "shorten logs all the time, so that nodes need snapshots and merges after an absence (--world local)")
	f.BoolVar(&o.Restored, "restored", false, "save and restore the cp keyspaces before the load")
	f.BoolVar(&o.Backups, "backups", false, "save backups during the faults, then restore them and check what they hold")
	f.BoolVar(&o.Mirror, "mirror", false, "keep a mirror of each keyspace in a client, and check it as one more replica")
	f.BoolVar(&o.Liveness, "liveness", false, "end with about 35 s of lasting faults across regions, and check availability and convergence for each call (default: with faults and a --time of 30s or more, or with -w application)")
	f.BoolVar(&o.FinishUpgrade, "finish-upgrade", false, "start the cluster at the previous cluster version, and finish its upgrade just before one of the faults")
	f.BoolVar(&o.Users, "users", false, "make each team of clients a user with permissions only for its own keys")
	f.Uint32Var(&o.Groups, "groups", 0, "groups of each keyspace, up to 256 (default: depends on the workload)")
	f.IntVar(&o.Load.ValueSize, "value-size", 0, "pad the values of puts to this many bytes; reads verify the padding")
	f.IntVar(&o.Load.Watches, "watches", 0, "number of further watches, in one shared client (workloads watch, ap-watch and lock)")
	f.BoolVar(&r.swarm, "swarm", false, "draw the workload, the faults and the cluster from the seed, unless flags name them")
	f.BoolVar(&r.restrictions.Restores, "swarm-restores", false, "as --swarm, and one of the faults is recover-lossy, snapshot-restore, backup-restore or group-lost")
	f.BoolVar(&r.restrictions.Operator, "swarm-operator", false, "as --swarm, and there is an operator")
}

// complete draws, checks and derives the options from the flags.
func (r *runFlags) complete(ui *cli.Console, flags *pflag.FlagSet) error {
	if err := r.draw(ui, flags); err != nil {
		return err
	}
	if err := r.parse(flags); err != nil {
		return err
	}
	if !flags.Changed("liveness") {
		r.options.Liveness = r.options.LivenessByDefault()
	} else {
		r.shown.named = append(r.shown.named, "liveness")
	}
	r.derive()
	return nil
}

// parse checks the flags, and converts those that are text into options.
func (r *runFlags) parse(flags *pflag.FlagSet) error {
	w, o := &r.world, &r.options
	if o.Load.Workload == "txn" {
		o.Load.Workload = "bank"
	}
	if o.Load.Workload == workload.Application {
		r.shortenLoad(flags)
	}
	w.protocols = o.Entry.NeedsProtocols() || (o.HasApplication() && w.name == "local")
	err := errors.Join(w.check(), aboveZero(flags, "time", "clients", "rate"))
	if err == nil {
		o.Faults, err = nemesis.Parse(r.faults)
	}
	if err == nil {
		o.Events, err = nemesis.ParseEvents(r.events)
	}
	if err == nil {
		o.Durability, err = store.ParseDurability(r.durability)
	}
	if err == nil {
		err = r.parseSetting(flags)
	}
	if err == nil {
		err = o.CheckPlan(w.nodes)
	}
	if err == nil && o.Program != "" {
		o.Program, err = programPath(o.Program)
	}
	return err
}

// applicationTime is the default --time of the workload application, whose main part is the liveness phase.
const applicationTime = 5 * time.Second

// shortenLoad makes the load before the liveness phase short and free of faults, unless flags ask for more.
func (r *runFlags) shortenLoad(flags *pflag.FlagSet) {
	if slices.ContainsFunc([]string{"nemesis", "events", "cut", "beside"}, flags.Changed) {
		return
	}
	r.faults = "none"
	if !flags.Changed("time") {
		r.options.Load.Duration = applicationTime
	}
}

// derive draws a seed if none was given, and sets the fields that follow from the flags.
func (r *runFlags) derive() {
	w, o := &r.world, &r.options
	for o.Load.Seed == 0 {
		o.Load.Seed = rand.Int64()
	}
	w.seed, w.plain, o.World, o.Flags = o.Load.Seed, o.Program != "", w.name, w.flags()
	o.Load.Timeout = operationTimeout(w.latency)
	for _, name := range []string{o.Load.Workload, o.Beside} { // some workloads have a checker of their name
		r.shown.named = append(r.shown.named, strings.TrimPrefix(name, "ap-"))
	}
	w.history, w.logRoom, w.sessions = o.ShortHistory(), o.LogRoom(), o.SessionLimit()
}

// checkRun records a run, closes its cluster, and judges the recording. An interrupt ends the
// recording, and what was recorded until then is judged. A second interrupt ends kvctl.
func (cs *Commands) checkRun(ctx context.Context, w world, o scenario.Options, show shown) error {
	finish, err := outputs.Protect(cs.ui, outputs.ReportFiles(o.Dir)...)
	if err != nil {
		return err
	}
	defer finish()
	var r *scenario.Recording
	err = w.cluster(o).Run(ctx, cs.ui, func(c localcluster.Cluster) (err error) {
		o.Kvctl = cs.kvctl(c)
		r, err = scenario.Record(ctx, c, o)
		if ctx.Err() != nil {
			cs.ui.Progress("interrupted; checking the recorded history, unless you interrupt again")
			killAll(context.WithoutCancel(ctx), c)
		}
		return err
	})
	if r == nil {
		return err
	}
	signal.Reset(os.Interrupt, syscall.SIGTERM)
	outcome, unwritten := r.Judge()
	return cs.judgedBeside(errors.Join(err, unwritten), outcome.Report, show)
}

// killAll kills all nodes, which is a second faster than letting them leave the cluster.
func killAll(ctx context.Context, c localcluster.Cluster) {
	for _, node := range c.Nodes() {
		_ = c.Kill(ctx, node) // it may be down already; closing the cluster stops any that is left
	}
}

// programPath returns the absolute path of a program, because each node runs in a directory of its
// own. It returns Invalid if the program cannot be run.
func programPath(path string) (string, error) {
	found, err := exec.LookPath(path)
	if err == nil {
		found, err = filepath.Abs(found)
	}
	if err != nil {
		return "", &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--other-binary %.200q cannot be run", path), Cause: err, Try: "go build -o ./other-kvnode ./cmd/kvnode, and --other-binary ./other-kvnode"}
	}
	return found, nil
}

// aboveZero returns Invalid if one of the flags was set to 0, which a plan would replace by its
// default.
func aboveZero(flags *pflag.FlagSet, names ...string) error {
	for _, name := range names {
		if f := flags.Lookup(name); f.Changed && slices.Contains([]string{"0", "0s"}, f.Value.String()) {
			return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("--%s %s must be above 0", name, f.Value), Try: fmt.Sprintf("--%s %s", name, f.DefValue)}
		}
	}
	return nil
}

func (w world) check() error {
	switch {
	case w.nodes < 1 || w.nodes > 7:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("%d nodes, it must be between 1 and 7", w.nodes), Try: "--nodes 5"}
	case w.protocols && w.name == "netns":
		return &store.Error{Code: store.Unsupported, Msg: "the nodes of --world " + w.name + " serve neither the HTTP API nor the Redis protocol", Try: "--world procs"}
	}
	return checkLatency(w.name, w.latency)
}

// flags returns the flags of check run that describe the cluster and differ from their defaults.
func (w world) flags() (flags []string) {
	if w.latency > 0 {
		flags = append(flags, "--latency", w.latency.String())
	}
	if !w.short {
		flags = append(flags, "--short-logs=false")
	}
	return flags
}

// cluster describes the cluster for a run with the options.
func (w world) cluster(o scenario.Options) target.Temporary {
	memory := w.memory()
	memory.Certs = o.Users
	return target.Temporary{
		World: w.name, Nodes: w.nodes, Memory: memory, Plain: w.plain, Protocols: w.protocols, Latency: w.latency,
		OldFormat: o.StartsAtOldestVersion(),
	}
}

// memory returns the configuration of a cluster in memory. Without --latency, a check with a seed
// that is a multiple of four has links of 20 ms.
func (w world) memory() localcluster.MemoryConfig {
	cfg := target.MemoryConfig(w.nodes, w.seed)
	cfg.Zone = func(node string) string { return node } // for the event leader-zone; replicas are placed as without zones
	if w.short {
		cfg.Storage = bugs.ShortLogs()
		cfg.Storage.Compaction.History, cfg.Storage.Compaction.Sessions = w.history, w.sessions
		cfg.Storage.CausalLog += w.logRoom
	}
	switch {
	case w.latency > 0:
		return withLatency(cfg, w.latency)
	case w.seed%4 == 0:
		cfg.Latency, cfg.Jitter = 20*time.Millisecond, 10*time.Millisecond
	}
	return cfg
}

var _ workload.Target = localcluster.Cluster(nil)

// maxLatency is the largest --latency. A round trip then takes two seconds, the longest for which
// time-outs are extended.
const maxLatency = time.Second

func checkLatency(world string, latency time.Duration) error {
	switch {
	case latency < 0 || latency > maxLatency:
		return &store.Error{Code: store.Invalid, Msg: fmt.Sprintf("a latency of %v, it must be between 0 and %v", latency, maxLatency), Try: "--latency 150ms"}
	case latency > 0 && world == "netns":
		return &store.Error{Code: store.Unsupported, Msg: "--world netns has no --latency: it can block links, but not delay them", Try: "--world procs"}
	}
	return nil
}

// operationTimeout returns the time-out for the operations of a check. A write needs up to four
// round trips, if a follower forwards it and its session has to be opened first.
func operationTimeout(latency time.Duration) time.Duration { return time.Second + 8*latency }

// withLatency returns the configuration of a cluster in memory whose nodes are at distant sites, with
// the time-outs of production.
func withLatency(cfg localcluster.MemoryConfig, latency time.Duration) localcluster.MemoryConfig {
	cfg.Latency, cfg.Jitter = latency, latency/20
	cfg.Timing = node.Timing{Membership: membership.LAN}
	cfg.Timing.Raft.Heartbeat = 300 * time.Millisecond
	return cfg
}
