package scenario

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/report"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// Cluster is the cluster that a scenario runs on.
type Cluster interface {
	workload.Target
	nemesis.Cluster
}

// Options configure a run.
type Options struct {
	// Load is the workload. The run creates its Keyspaces. If Seed is zero, a random one is drawn.
	Load workload.Config
	// Claims must hold for all reads, in addition to the guarantees of their levels.
	Claims []guarantee.Claim
	// Beside names a second workload. It has keyspaces and clients of its own, and otherwise the settings of Load.
	Beside  string
	Faults  []string      // of nemesis.Names
	Events  []string      // of nemesis.Events; with any, an operator works among the faults
	Kvctl   nemesis.Kvctl // for the operator
	Links   string        // cut by nemesis.Matrix
	Program string        // path of another kvnode, with which nemesis.Upgrade runs the nodes
	Only    []int         // selects from the drawn faults, as in nemesis.Config; nil selects all
	// FinishUpgrade finishes the upgrade of the cluster among the faults, as in nemesis.Config.
	FinishUpgrade bool
	// Liveness ends the run with a liveness phase, which takes about 35 s.
	Liveness bool
	// LivenessPreset names a fixed plan of that phase, for package bugs. If it is empty, the seed draws one.
	LivenessPreset string
	// Durability is that of the ap keyspaces; zero means fsync. With memory, or with os under
	// faults that kill nodes, acknowledged writes may be lost, and the run does not check for such
	// losses.
	Durability store.Durability
	Restored   bool           // the load runs on cp keyspaces that were saved and restored
	Backups    bool           // backups are saved during the load, and restored and judged after it
	Mirror     bool           // a client keeps a mirror of each keyspace, which is judged as one more replica
	Groups     uint32         // of each keyspace; 0 keeps the numbers of the workload
	Replicas   int            // of each group; 0 puts one on every node
	Entry      workload.Entry // by which the load reaches the cluster
	Users      bool           // each team of clients is a user with rights only to its own keys
	World      string         // kind of cluster, as kvctl names it; part of the command that repeats the run
	Flags      []string       // further flags for the cluster in that command
	Dir        string         // for the report; "" writes none
	Progress   func(string)   // called with each step of the run, from several goroutines; may be nil
}

// Outcome is the result of a run.
type Outcome struct {
	check.Report // Path is that of the report's page
	Load         workload.Stats
	Faults       []nemesis.Done
	Settled      bool          // every node was ready and saw every other one before the dump
	Converged    time.Duration // from then until the replicas were equal; see Equal
	Equal        bool
}

// Run records a run, judges it and writes its report. It returns an error if the run was refused
// before it began, or if the report could not be written. Every other failure is part of the
// verdict.
func Run(ctx context.Context, cluster Cluster, o Options) (Outcome, error) {
	r, err := Record(ctx, cluster, o)
	if err != nil {
		return Outcome{}, err
	}
	return r.Judge()
}

// Recording is a run that has ended and is not judged yet.
type Recording struct {
	o        Options
	about    report.Run
	findings findings
	history  *history.Buffer
}

// findings is what is known of a run besides its history.
type findings struct {
	load       workload.Stats
	faults     nemesis.Result
	settled    bool
	converged  time.Duration
	equal      bool
	wrong      string // why the run proves nothing
	wrongCache error  // of a node that has ended because of it
	exit       error  // of a node that has exited without an injected cause
	delays     delays
	backups    *check.Result // nil if none were judged
	mirrors    *check.Result // nil if none were judged
}

// Record carries out a run without judging it. It returns an error if the run was refused.
func Record(ctx context.Context, cluster Cluster, o Options) (*Recording, error) {
	o = o.withDefaults()
	keyspaces := o.keyspaces(suffix())
	if err := cmp.Or(o.check(cluster), o.checkLiveness(cluster)); err != nil {
		return nil, err
	}
	if err := o.CheckPlan(len(cluster.Nodes())); err != nil {
		return nil, err
	}
	if err := checkProtocols(ctx, cluster, o.Entry); err != nil {
		return nil, err
	}
	if err := nemesis.Check(ctx, cluster, o.nemesis(keyspaces)); err != nil {
		return nil, err
	}
	if o.Restored {
		if err := checkRestorable(keyspaces); err != nil {
			return nil, err
		}
	}
	recorded := new(history.Buffer)
	out := io.Writer(recorded)
	if o.Dir != "" {
		file, err := createHistory(o.Dir)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		out = io.MultiWriter(recorded, file)
	}
	if o.Load.ValueSize > 0 {
		out = workload.WithoutPadding(out)
	}
	about := o.about(len(cluster.Nodes()))
	if o.Dir != "" {
		if err := report.Begin(o.Dir, about, o.Load.Seed); err != nil {
			return nil, err
		}
	}
	r := &run{Options: o, configs: o.loads(), cluster: cluster, keyspaces: keyspaces, rec: history.NewRecorder(out)}
	done := r.performSafely(ctx)
	switch {
	case ctx.Err() != nil && done.wrong != "":
		about.Status = report.Aborted
	case done.wrong != "":
		about.Status = report.Failed
	}
	return &Recording{o: o, about: about, findings: done, history: recorded}, nil
}

const historyFile = "history.jsonl"

func historyIn(dir string) string { return filepath.Join(dir, historyFile) }

// createHistory creates the file of the history in the report's directory. Each line is written at
// once, so that the history survives a crash of the process.
func createHistory(dir string) (*os.File, error) {
	err := os.MkdirAll(dir, 0o755)
	var file *os.File
	if err == nil {
		file, err = os.Create(historyIn(dir))
	}
	if err != nil {
		return nil, &store.Error{Code: store.Invalid, Op: "report", Msg: "the report's directory cannot be written", Cause: err, Try: "--report DIR, a directory that you may write"}
	}
	return file, nil
}

// about describes the run for its report. The run begins now.
func (o Options) about(nodes int) report.Run {
	faults := strings.Join(o.Faults, ",")
	title := strings.TrimSuffix(o.Load.Workload+" and "+o.Beside, " and ")
	if o.Load.Setting != nil {
		title += " at " + o.Load.Setting.String()
	}
	if faults == "" && len(o.Events) == 0 {
		title += " without faults"
	} else if faults != "" {
		title += " under " + faults
	}
	faults = cmp.Or(faults, "none")
	command := []string{
		"check", "run", "--workload", o.Load.Workload, "--nemesis", faults, "--time", o.Load.Duration.String(),
		"--clients", strconv.Itoa(o.Load.Clients), "--rate", fmt.Sprint(o.Load.Rate), "--seed", strconv.FormatInt(o.Load.Seed, 10),
		"--nodes", strconv.Itoa(nodes), "--durability", cmp.Or(o.Durability, store.Fsync).String(),
	}
	if o.Beside != "" {
		command = append(command, "--beside", o.Beside)
	}
	if events := strings.Join(o.Events, ","); events != "" {
		title, command = title+" with the events "+events, append(command, "--events", events)
	}
	if o.World != "" {
		command = append(command, "--world", o.World)
	}
	if o.Links != "" {
		command = append(command, "--cut", o.Links)
	}
	if o.Program != "" {
		command = append(command, "--other-binary", o.Program)
	}
	if o.Restored {
		command = append(command, "--restored")
	}
	if o.Backups {
		command = append(command, "--backups")
	}
	if o.Mirror {
		command = append(command, "--mirror")
	}
	if o.Liveness != o.LivenessByDefault() {
		command = append(command, fmt.Sprint("--liveness=", o.Liveness))
	}
	if o.FinishUpgrade {
		command = append(command, "--finish-upgrade")
	}
	if o.Users {
		command = append(command, "--users")
	}
	if o.Groups > 0 {
		command = append(command, "--groups", fmt.Sprint(o.Groups))
	}
	if o.Replicas > 0 {
		command = append(command, "--replicas", strconv.Itoa(o.Replicas))
	}
	if o.Entry != workload.Mixed {
		command = append(command, "--entry", string(o.Entry))
	}
	if o.Load.ValueSize > 0 {
		command = append(command, "--value-size", strconv.Itoa(o.Load.ValueSize))
	}
	if o.Load.Watches > 0 {
		command = append(command, "--watches", strconv.Itoa(o.Load.Watches))
	}
	command = slices.Concat(command, o.settingFlags(), o.Flags)
	return report.Run{
		Title: title, Began: time.Now(),
		Command: command, History: historyIn(o.Dir),
	}
}

func (o Options) withDefaults() Options {
	o.Load = o.Load.WithDefaults()
	for o.Load.Seed == 0 {
		o.Load.Seed = rand.Int64()
	}
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	return o
}

// StartsAtOldestVersion reports whether the run needs a cluster that starts at the oldest cluster version that is
// served. Another program may be the previous release.
func (o Options) StartsAtOldestVersion() bool {
	return o.FinishUpgrade || o.Program != "" || slices.Contains(o.Events, nemesis.UpgradeEvent)
}

// suffix returns a random suffix, which keeps the keyspaces of different runs apart.
func suffix() string { return fmt.Sprintf("%08x", rand.Uint32()) }

// MinDuration returns a duration of the load that has time for each fault.
func (o Options) MinDuration() time.Duration { return o.nemesis(nil).MinDuration() * 6 / 5 }

// nemesis returns the configuration of the faults. They end before the load does, so that the
// history shows the recovery.
func (o Options) nemesis(keyspaces []shard.Keyspace) nemesis.Config {
	c := nemesis.Config{Faults: o.Faults, Links: o.Links, Program: o.Program, Only: o.Only, Duration: o.Load.Duration * 5 / 6, Seed: o.Load.Seed, Progress: o.Progress}
	c.Leaderless, c.FinishUpgrade, c.Events, c.Kvctl, c.Outlast = true, o.FinishUpgrade, o.Events, o.Kvctl, o.Bound()
	c.Lasting = o.measuresSides()
	for _, k := range keyspaces {
		c.Keyspaces = append(c.Keyspaces, k.Name)
		if o.loads()[o.loadOf(k.Name)].Migrates {
			c.Reshardable = append(c.Reshardable, k.Name)
		}
		if strings.HasSuffix(k.Name, journalSuffix) {
			c.Convertible = k.Name
		}
		c.Leaderless = c.Leaderless && k.Mode == store.AP
	}
	return c
}
