package bugs

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/internal/server/node"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// Row is a planted bug and a plan that reveals it. A bug may have several rows.
type Row struct {
	Bug  string // of mutant.Bugs
	Plan Plan
	Must []Need // the parts of the plan without which no checker catches the bug
	// Virtual is the length and the rate of the plan in virtual time, and Real in real time. Real
	// time is expensive, so a plan that needs many attempts has a higher rate there.
	Virtual, Real Pace
	CaughtBy      []string      // any of these checkers
	As            check.Verdict // their verdict if they catch it; Fail if empty
}

// Need is a part of a plan that an ordinary run does not have.
type Need string

// The needs.
const (
	Faults   Need = "faults" // all of the plan's
	Latency  Need = "late links"
	Short    Need = "short logs"
	Unsynced Need = "no fsync"
	InMemory Need = "durability memory"
	Users    Need = "users"
	Backups  Need = "backups"
	Watches  Need = "many watches"
	Redis    Need = "Redis protocol"
	Events   Need = "events" // all of the plan's
	Liveness Need = "liveness phase"
)

// Plan is a workload, the faults, and the configuration of the nodes.
type Plan struct {
	Workload string        `json:"workload"`
	Faults   []string      `json:"faults"`
	Latency  time.Duration `json:"latency_ns"`         // of a link; 1 ms if zero
	Short    bool          `json:"short_logs"`         // logs are truncated so often that a node needs a snapshot after an absence
	Unsynced bool          `json:"unsynced"`           // ap keyspaces acknowledge writes before they are synced
	InMemory bool          `json:"memory,omitempty"`   // ap keyspaces have the durability memory
	Users    bool          `json:"users,omitempty"`    // the clients are users with rights only to their own keys
	Backups  bool          `json:"backups,omitempty"`  // backups are saved during the load, and judged
	Watches  int           `json:"watches,omitempty"`  // further watches in one shared client
	Redis    bool          `json:"redis,omitempty"`    // the clients use the Redis protocol
	Events   []string      `json:"events,omitempty"`   // of the operator
	Replicas int           `json:"replicas,omitempty"` // of each group; one on every node if zero
	Liveness string        `json:"liveness,omitempty"` // the preset of the liveness phase; no such phase if empty
	Nodes    int           `json:"nodes,omitempty"`    // five if zero
	Groups   uint32        `json:"groups,omitempty"`   // of each keyspace; as the workload has if zero
}

// Pace is the length of a run and its operations per second.
type Pace struct {
	Length time.Duration
	Rate   float64
}

// Paces of the rows that set none.
var (
	inVirtualTime = Pace{time.Minute, 100}
	inRealTime    = Pace{20 * time.Second, 400}
)

// Unseen is a planted bug that no plan reveals reliably, with the reason and the unit test that
// fails with it.
type Unseen struct {
	Bug     string `json:"-"`
	Why     string `json:"why"`
	Package string `json:"package"`
	Test    string `json:"test"`
}

// Breaks returns a description of what a bug breaks.
func Breaks(bug string) string {
	i := slices.IndexFunc(mutant.Bugs, func(b mutant.Bug) bool { return b.Name == bug })
	return mutant.Bugs[i].Breaks
}

// InVirtualTime returns the row's pace in virtual time.
func (r Row) InVirtualTime() Pace { return r.Virtual.or(inVirtualTime) }

// InRealTime returns the row's pace in real time.
func (r Row) InRealTime() Pace { return r.Real.or(inRealTime) }

func (p Pace) or(q Pace) Pace {
	return Pace{cmp.Or(p.Length, q.Length), cmp.Or(p.Rate, q.Rate)}
}

// Needs returns the needs of the plan.
func (p Plan) Needs() []Need {
	var needs []Need
	for need, has := range map[Need]bool{
		Faults: len(p.Faults) > 0, Latency: p.Latency > 0, Short: p.Short, Unsynced: p.Unsynced, Users: p.Users, Backups: p.Backups,
		Watches: p.Watches > 0, Redis: p.Redis, InMemory: p.InMemory, Events: len(p.Events) > 0, Liveness: p.Liveness != "",
	} {
		if has {
			needs = append(needs, need)
		}
	}
	slices.Sort(needs)
	return needs
}

// Without returns the plan without one of its needs.
func (p Plan) Without(need Need) Plan {
	switch need {
	case Faults:
		p.Faults = nil
	case Events:
		p.Events = nil
	case Latency:
		p.Latency = 0
	case Short:
		p.Short = false
	case Unsynced:
		p.Unsynced = false
	case InMemory:
		p.InMemory = false
	case Users:
		p.Users = false
	case Backups:
		p.Backups = false
	case Watches:
		p.Watches = 0
	case Redis:
		p.Redis = false
	case Liveness:
		p.Liveness = ""
	}
	return p
}

// Tell describes a need of the plan.
func (p Plan) Tell(need Need) string {
	switch need {
	case Faults:
		return strings.Join(p.Faults, ",")
	case Events:
		return "the events " + strings.Join(p.Events, ",")
	case Latency:
		return "link latency " + p.Latency.String()
	case Liveness:
		return "the liveness phase " + p.Liveness
	}
	return string(need)
}

// String describes the plan on one line.
func (p Plan) String() string {
	words := []string{p.Workload}
	for _, need := range p.Needs() {
		words = append(words, p.Tell(need))
	}
	if p.Nodes > 0 {
		words = append(words, format.Count(p.Nodes, "node"))
	}
	if p.Groups > 0 {
		words = append(words, format.Count(int(p.Groups), "group"))
	}
	if p.Replicas > 0 {
		words = append(words, format.Count(p.Replicas, "replica"))
	}
	return strings.Join(words, ", ")
}

// Options returns the options of a scenario that runs the plan.
func (p Plan) Options(pace Pace, seed int64) scenario.Options {
	o := scenario.Options{
		Load:   workload.Config{Workload: p.Workload, Duration: pace.Length, Rate: pace.Rate, Seed: seed, Watches: p.Watches},
		Faults: p.Faults, Events: p.Events, Durability: store.Fsync, Users: p.Users, Backups: p.Backups, Replicas: p.Replicas,
		Liveness: p.Liveness != "", LivenessPreset: p.Liveness, Groups: p.Groups,
	}
	if p.Redis {
		o.Entry = workload.Redis
	}
	if p.Unsynced {
		o.Durability = store.OS
	}
	if p.InMemory {
		o.Durability = store.Memory
	}
	return o
}

// slowLatency is the link latency from which elections need longer timeouts than those of
// node.Classroom.
const slowLatency = 50 * time.Millisecond

// Cluster returns the configuration of the plan's cluster. If the plan needs no particular timing,
// the caller may set any.
//
// With nemesis.Stall, a leader must block while its disk hangs, as a paused process does. It must
// also give up its earlier requests in that time, so that it sends new ones for later reads. That
// takes four election timeouts, so they have to be short.
func (p Plan) Cluster(seed int64) localcluster.MemoryConfig {
	latency := cmp.Or(p.Latency, time.Millisecond)
	c := localcluster.MemoryConfig{Nodes: p.Nodes, Seed: uint64(seed), Latency: latency, Jitter: latency / 2, Certs: p.Users}
	if p.Short {
		c.Storage = ShortLogs()
		c.Storage.Compaction.Sessions = p.Options(Pace{}, seed).SessionLimit()
	}
	if p.Liveness != "" { // slower elections would exceed the grace period
		c.Timing = node.Classroom
	}
	if latency >= slowLatency {
		c.Timing = node.Classroom
		c.Timing.Raft.Heartbeat, c.Timing.Raft.Election, c.Timing.Raft.Lease = 10*latency, 10*latency, 6*latency
	}
	if slices.Contains(p.Faults, nemesis.Stall) {
		c.Storage.SyncFirst, c.Timing = true, node.Classroom
	}
	return c
}

// ShortLogs returns a configuration that truncates logs so often that a node needs a snapshot after
// an absence.
func ShortLogs() node.Storage {
	s := node.Storage{CausalLog: 2 << 10}
	s.Compaction.Threshold, s.Compaction.Trailing, s.Compaction.Interval = 16, 32, time.Second
	return s
}
