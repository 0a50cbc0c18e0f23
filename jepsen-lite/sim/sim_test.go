package sim_test

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/inprocess"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

var (
	hours  = flag.Float64("sim.hours", defaultHours, "virtual hours with each workload, in runs of half an hour at most")
	faults = flag.String("sim.faults", "partition,kill", "faults, as in kvctl check run --nemesis")
	rate   = flag.Float64("sim.rate", defaultRate, "operations per virtual second")
	seed   = flag.Int64("sim.seed", 1, "seed of the first run")
)

// slowTiming is a timing between node.Classroom and production. An idle cluster mostly sends
// heartbeats, so virtual time passes faster if they are rare.
var slowTiming = node.Timing{Raft: cp.Timing{
	Heartbeat: 500 * time.Millisecond, Election: 500 * time.Millisecond,
	Lease: 300 * time.Millisecond, Commit: 100 * time.Millisecond,
}}

// short is a cluster that truncates its logs so often that a node needs a snapshot after an
// absence.
var short = localcluster.MemoryConfig{Latency: time.Millisecond, Storage: bugs.ShortLogs()}

// record runs a scenario in a bubble. The checkers run outside of it, since they measure real time.
func record(t *testing.T, o scenario.Options, on localcluster.MemoryConfig) *scenario.Recording {
	t.Helper()
	var r *scenario.Recording
	recordTo(t, o, on, &r)
	return r
}

// recordTo is record for a cluster that may never stop. It stores the recording in *to before it
// stops the cluster.
func recordTo(t *testing.T, o scenario.Options, on localcluster.MemoryConfig, to **scenario.Recording) {
	t.Helper()
	o.Progress = func(line string) { t.Log(line) }
	linktest.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), o.Load.Duration+30*time.Minute)
		defer cancel()
		on.Seed, on.Jitter = uint64(o.Load.Seed), on.Latency/2
		if on.Timing == (node.Timing{}) {
			on.Timing = slowTiming
		}
		on.Storage.Cache = 16 << 20 // with less, blocks are decompressed again and again
		cluster, err := localcluster.NewMemory(ctx, on)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			// Close returns the errors of nodes that have exited. A planted bug may cause such an exit,
			// which the checkers exits and caches report.
			if err := cluster.Close(); err != nil && mutant.Name() == "" {
				t.Error(err)
			}
		}()
		o.Kvctl = inprocess.Kvctl(cluster)
		if *to, err = scenario.Record(ctx, localcluster.Piped{Memory: cluster}, o); err != nil {
			t.Fatal(err)
		}
	})
}

func judge(t *testing.T, r *scenario.Recording) scenario.Outcome {
	t.Helper()
	outcome, err := r.Judge()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range outcome.Checkers {
		t.Logf("%-22s %-8s %+v %s", c.Name, c.Verdict, c.Compared, c.Sentence)
	}
	return outcome
}

// TestEveryFault injects every fault in one run, which is invalid unless each fault happened, had
// an effect and was healed. tests/system has the faults that need separate processes.
// group-lost needs fewer replicas than some of the others.
func TestEveryFault(t *testing.T) {
	linktest.Long(t)
	unfit := []string{nemesis.Pause, nemesis.CPU, nemesis.Memory, nemesis.Upgrade, nemesis.GroupLost}
	plan := bugs.Plan{Workload: "register", Short: true, Faults: slices.DeleteFunc(slices.Clone(nemesis.Names), func(fault string) bool { return slices.Contains(unfit, fault) })}
	o := plan.Options(bugs.Pace{Length: 6 * time.Minute, Rate: 40}, *seed)
	o.Links = "*" // no node can be named, since nodes leave
	if outcome := judge(t, record(t, o, plan.Cluster(*seed))); outcome.Verdict != check.Pass {
		t.Errorf("verdict %s", outcome.Verdict)
	}
}

// TestMembersComeAndGo replaces one node after the other, with partitions in between, under
// workloads of ap keyspaces.
func TestMembersComeAndGo(t *testing.T) {
	minutes(t, []string{"roaming", "causal", "counter", "ap-watch"}, nemesis.Membership, nemesis.Partition)
}

// TestNodesComeAndGoDuringBalancing disturbs moves of replicas, and removes their nodes.
func TestNodesComeAndGoDuringBalancing(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.Rebalance)
}

// TestClocksAreWrong sets wall clocks wrong by seconds, with partitions in between. Clocks order
// concurrent writes and determine when values expire. All other promises must hold.
func TestClocksAreWrong(t *testing.T) {
	minutes(t, []string{"roaming", "causal", "bounded", "delete", "ap-ttl"}, nemesis.Skew, nemesis.Partition)
}

// TestDisksGoAndNodesRestart destroys one node after the other with its disk, and restarts all
// nodes in turn.
func TestDisksGoAndNodesRestart(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.Wipe, nemesis.Restart)
}

func TestNodesFailOverToCopies(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.Clone)
}

// TestLinksAreCutAndBad cuts off leaders, cuts the links except for a ring, loses and delays
// traffic, and cuts the power of a zone.
func TestLinksAreCutAndBad(t *testing.T) {
	busyMinutes(t, []string{"register", "causal"}, nemesis.Isolate, nemesis.Ring, nemesis.Zone, nemesis.Loss, nemesis.Jitter)
}

// TestLinksAreNarrowAndOutOfOrder duplicates and reorders gossip, limits the bandwidth of links,
// and floods nodes with connections.
func TestLinksAreNarrowAndOutOfOrder(t *testing.T) {
	busyMinutes(t, []string{"register", "causal"}, nemesis.Duplicate, nemesis.Reorder, nemesis.Bandwidth, nemesis.Flood)
}

// TestDisksFail fills and breaks disks, by which nodes end, and starts the nodes again.
func TestDisksFail(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.DiskFull, nemesis.DiskError)
	withLargeValues(t, false, nemesis.DiskFull, nemesis.DiskError)
}

// TestDisksAreDamaged leaves incomplete writes on disks and flips bits. The nodes must detect both
// and serve neither, and the cluster must go on.
func TestDisksAreDamaged(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.Torn, nemesis.Corrupt)
	withLargeValues(t, false, nemesis.Torn, nemesis.Corrupt)
}

// TestDisksLoseLogsAndReads deletes logs, and makes reads fail.
func TestDisksLoseLogsAndReads(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.LogLost, nemesis.DiskRead)
	withLargeValues(t, false, nemesis.LogLost, nemesis.DiskRead)
}

// TestPowerFailsUnderLargeValues crashes nodes while they store values apart from their keys.
func TestPowerFailsUnderLargeValues(t *testing.T) {
	withLargeValues(t, false, nemesis.Power, nemesis.Kill)
}

// TestUpgradeIsFinishedAmongFaults lets each fault of disks and processes hit a cluster that changes to the
// newest version.
func TestUpgradeIsFinishedAmongFaults(t *testing.T) {
	linktest.Long(t)
	for _, fault := range []string{nemesis.Kill, nemesis.Power, nemesis.Torn, nemesis.DiskFull, nemesis.Corrupt, nemesis.LogLost, nemesis.Recover} {
		t.Run(fault, func(t *testing.T) { withLargeValues(t, true, fault) })
	}
}

// withLargeValues runs a cp and an ap workload with values that the nodes store apart from their keys. If
// upgrade is set, the cluster begins at the oldest version. Each list of faults has seeds of its own.
func withLargeValues(t *testing.T, upgrade bool, faults ...string) {
	t.Helper()
	linktest.Long(t)
	for i, name := range []string{"register", "causal"} {
		t.Run(name+" with large values", func(t *testing.T) {
			load := workload.Config{Workload: name, Duration: 30 * time.Second, Rate: 100, ValueSize: 3 << 10}
			load.Seed = *seed + int64(i+2*slices.Index(nemesis.Names, faults[0]))
			on := short
			on.OldFormat, on.Storage.Compaction.History = upgrade, load.ShortHistory()
			outcome := judge(t, record(t, scenario.Options{Load: load, Faults: faults, FinishUpgrade: upgrade}, on))
			if outcome.Verdict != check.Pass {
				t.Errorf("verdict %s", outcome.Verdict)
			}
		})
	}
}

// Without a fault, no call may give up the order across keys.
func TestShortLogsHoldTheWritesInProgress(t *testing.T) {
	linktest.Long(t)
	for name, size := range map[string]int{"default-client": 8 << 10, "many-groups": 512} {
		t.Run(name, func(t *testing.T) {
			load := workload.Config{Workload: name, Duration: 10 * time.Second, Rate: 200, ValueSize: size, Seed: *seed}
			on := short
			on.Storage.CausalLog += load.LogRoom()
			if outcome := judge(t, record(t, scenario.Options{Load: load}, on)); outcome.Verdict != check.Pass {
				t.Errorf("verdict %s", outcome.Verdict)
			}
		})
	}
}

// TestReadsFailOnQuietNodes has so few writes that the nodes serve everything from memory.
func TestReadsFailOnQuietNodes(t *testing.T) {
	linktest.Long(t)
	o := scenario.Options{Load: workload.Config{Workload: "register", Duration: 30 * time.Second, Rate: 150, Seed: *seed}, Faults: []string{nemesis.DiskRead}}
	if outcome := judge(t, record(t, o, short)); outcome.Verdict != check.Pass {
		t.Errorf("verdict %s", outcome.Verdict)
	}
}

// TestSessionTableIsFull evicts write sessions whose requests are then repeated.
func TestSessionTableIsFull(t *testing.T) {
	linktest.Long(t)
	plan := bugs.Plan{Workload: "exactly-once", Short: true, Faults: []string{nemesis.Partition, nemesis.Kill}}
	o := plan.Options(bugs.Pace{Length: 40 * time.Second, Rate: 200}, *seed)
	o.Dir = t.TempDir()
	if outcome := judge(t, record(t, o, plan.Cluster(*seed))); outcome.Verdict != check.Pass {
		t.Errorf("verdict %s", outcome.Verdict)
	}
	text, err := os.ReadFile(filepath.Join(o.Dir, "history.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	h, err := history.Read(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	evicted := func(op history.Op) bool { return op.Code == store.SessionExpired && op.Request == "" }
	if !slices.ContainsFunc(h.Ops, evicted) {
		t.Error("no Go client has lost its session")
	}
}

// TestConnectionsDeliverLate delivers messages after their retries.
func TestConnectionsDeliverLate(t *testing.T) {
	busyMinutes(t, []string{"register", "roaming"}, nemesis.Late, nemesis.Kill)
}

// TestOneClockIsWrongByHours requires that no value ends early.
func TestOneClockIsWrongByHours(t *testing.T) {
	busyMinutes(t, []string{"roaming", "ap-ttl"}, nemesis.Hours)
}

func TestRestoredKeyspaceIsWatched(t *testing.T) {
	linktest.Long(t)
	o := scenario.Options{Load: workload.Config{Workload: "watch", Duration: 20 * time.Second, Rate: 100, Seed: *seed}, Faults: []string{nemesis.Partition}, Restored: true}
	if outcome := judge(t, record(t, o, short)); outcome.Verdict != check.Pass {
		t.Errorf("verdict %s", outcome.Verdict)
	}
}

// TestClientsAreCutOff cuts the links between clients and nodes that still hear each other.
func TestClientsAreCutOff(t *testing.T) {
	busyMinutes(t, []string{"register", "causal"}, nemesis.ClientCut)
}

// TestNamedLinksAreCut cuts one link in one direction and another in both, repeatedly.
func TestNamedLinksAreCut(t *testing.T) {
	linktest.Long(t)
	outcome := judge(t, record(t, scenario.Options{
		Load:   workload.Config{Workload: "register", Duration: time.Minute, Rate: 100, Seed: *seed},
		Faults: []string{nemesis.Matrix}, Links: "n1->n2; n3<->n4",
	}, short))
	if outcome.Verdict != check.Pass {
		t.Errorf("verdict %s", outcome.Verdict)
	}
}

// TestClocksGoToAndFro sets a wall clock ahead and back many times a second, while it orders
// concurrent writes and expires values.
func TestClocksGoToAndFro(t *testing.T) {
	minutes(t, []string{"roaming", "ap-ttl"}, nemesis.Strobe, nemesis.Partition)
}

// TestKeyspacesInMemory kills nodes, which lose their data by that, and cuts links. A session must
// still see what it has seen before, or get an error, and the replicas must become equal.
func TestKeyspacesInMemory(t *testing.T) {
	minutesOn(t, store.Memory, defaultRate, []string{"causal", "roaming", "delete"}, nemesis.Kill, nemesis.Partition)
}

// minutes runs each workload on five nodes with faults, for one virtual minute.
func minutes(t *testing.T, workloads []string, faults ...string) {
	t.Helper()
	minutesOn(t, store.Fsync, defaultRate, workloads, faults...)
}

// busyMinutes is minutes with a higher rate, so that some operations are concurrent even under
// faults that let few succeed.
func busyMinutes(t *testing.T, workloads []string, faults ...string) {
	t.Helper()
	minutesOn(t, store.Fsync, 100, workloads, faults...)
}

func minutesOn(t *testing.T, durability store.Durability, rate float64, workloads []string, faults ...string) {
	t.Helper()
	linktest.Long(t)
	for i, name := range workloads {
		t.Run(name, func(t *testing.T) {
			rate := rate
			if name == "roaming" {
				rate = max(rate, 50) // a third is on the cp keyspace, which is also judged by itself
			}
			outcome := judge(t, record(t, scenario.Options{
				Load:   workload.Config{Workload: name, Duration: time.Minute, Rate: rate, Seed: *seed + int64(i)},
				Faults: faults, Durability: durability,
			}, short))
			if outcome.Verdict != check.Pass {
				t.Errorf("verdict %s", outcome.Verdict)
			}
		})
	}
}

// maxRunLength is the maximum virtual length of one run. Its history can be judged in seconds, and
// a seed that fails can be repeated in a minute.
const maxRunLength = 30 * time.Minute

// TestSim runs each workload on five production nodes with partitions and crashes, for some virtual
// minutes, and judges the history. Hours are split into many runs, as many at a time as there are
// processors. Each run has its own seed, with which it can be repeated.
func TestSim(t *testing.T) {
	what, err := nemesis.Parse(*faults)
	if err != nil {
		t.Fatal(err)
	}
	total := time.Duration(*hours * float64(time.Hour))
	runs := int((total + maxRunLength - 1) / maxRunLength)
	linktest.Long(t)
	for _, name := range workload.Names {
		t.Run(name, func(t *testing.T) {
			one := trialOf{
				Plan: bugs.Plan{Workload: name, Faults: what, Short: true},
				Pace: bugs.Pace{Length: total / time.Duration(runs), Rate: *rate}, Seed: *seed,
			}
			if *shrink {
				shrinkFailing(t, one)
				return
			}
			sum, began := new(tally), time.Now()
			t.Run("runs", func(t *testing.T) {
				for n := range runs {
					one := one
					one.Seed += int64(n)
					t.Run(fmt.Sprint("seed ", one.Seed), func(t *testing.T) {
						t.Parallel()
						sum.add(one.pass(t))
					})
				}
			})
			t.Logf("%d runs, %v of virtual time in %v, %.0f ×; %d operations, %d faults", runs, total, time.Since(began).Round(time.Second),
				total.Seconds()/time.Since(began).Seconds(), sum.operations.Load(), sum.faults.Load())
		})
	}
}

// tally adds up the operations and faults of several runs.
type tally struct{ operations, faults atomic.Int64 }

func (s *tally) add(r result) {
	s.operations.Add(int64(r.Operations))
	s.faults.Add(int64(r.Faults))
}
