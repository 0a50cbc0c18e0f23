package scenario

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// Combination is one draw of swarm testing (Groce et al., 2012): a few features at a time, in many
// combinations, reach states that all features together would crowd out.
type Combination struct {
	Workload   string
	Faults     []string
	Nodes      int
	Processes  bool // real processes with TLS, in place of nodes in memory
	ShortLogs  bool
	Restored   bool
	Backups    bool
	Users      bool
	Replicas   int // 0: one on every node
	Entry      workload.Entry
	Groups     uint32
	ValueSize  int
	Watches    int
	Durability store.Durability
	Duration   time.Duration // long enough for each fault to happen
	// FinishUpgrade starts the cluster at cluster version 1, and finishes its upgrade among the faults.
	FinishUpgrade bool
}

// Faults that only one kind of cluster has, and faults that need an argument.
var (
	onlyProcesses = []string{nemesis.Pause, nemesis.CPU, nemesis.Memory}
	onlyInMemory  = []string{nemesis.Unmounted, nemesis.Backup, nemesis.DiskRead}
	neverDrawn    = []string{nemesis.Matrix, nemesis.Upgrade}
)

const (
	maxSwarmFaults = 4
	swarmReplicas  = 3 // if not every node has one
	swarmWatches   = 200
	minSwarmTime   = 20 * time.Second
	maxSwarmTime   = time.Minute
)

// Draw returns the combination of a seed.
func Draw(seed int64) Combination { return draw(seed, "") }

// DrawRestore is Draw for a combination with a fault that sets keyspaces back.
func DrawRestore(seed int64) Combination {
	rng := rand.New(rand.NewPCG(uint64(seed), 0x726573746f7265))
	faults := slices.DeleteFunc(slices.Clone(nemesis.Names), func(fault string) bool { return !nemesis.Restores(fault) })
	fault := faults[rng.IntN(len(faults))]
	for { // more than one combination in ten fits
		if c := draw(rng.Int64(), fault); slices.Contains(c.Faults, fault) {
			return c
		}
	}
}

// draw returns the combination of a seed. Its first fault is the given one, if that is not empty and fits.
func draw(seed int64, first string) Combination {
	rng := rand.New(rand.NewPCG(uint64(seed), 0x737761726d))
	c := Combination{
		Workload: workload.Names[rng.IntN(len(workload.Names))], Nodes: 3 + rng.IntN(3),
		Processes: rng.IntN(3) == 0, ShortLogs: rng.IntN(4) > 0, Durability: store.Fsync, Duration: minSwarmTime,
	}
	c.drawReplicasAndEntry(seed)
	keyspaces := workload.Keyspaces(c.Workload, "")
	c.Restored = rng.IntN(5) == 0 && checkRestorable(keyspaces) == nil
	if rng.IntN(5) == 0 && keyspaces[0].Mode == store.AP {
		c.Durability = store.OS
	}
	c.Users, c.ValueSize = c.Processes && rng.IntN(3) > 0, []int{0, 0, 0, 512, 4 << 10}[rng.IntN(5)]
	c.drawStorage(seed)
	c.Backups = rand.New(rand.NewPCG(uint64(seed), 0x6261636b7570)).IntN(3) == 0 // its own source: see drawStorage
	if workload.TakesWatches(c.Workload) && c.Entry != workload.Redis {
		c.Watches = swarmWatches * rand.New(rand.NewPCG(uint64(seed), 0x77617463686573)).IntN(2)
	}
	if c.Workload == "register" {
		c.Groups = 1 << rng.IntN(4)
	}
	excluded := slices.Concat(neverDrawn, onlyProcesses)
	if c.Processes {
		excluded = slices.Concat(neverDrawn, onlyInMemory)
	}
	wanted := 1 + rng.IntN(maxSwarmFaults)
	if first != "" {
		c.add(first, seed)
	}
	for _, i := range rng.Perm(len(nemesis.Names)) {
		if fault := nemesis.Names[i]; len(c.Faults) < wanted && !slices.Contains(excluded, fault) && fault != first {
			c.add(fault, seed)
		}
	}
	return c
}

// drawReplicasAndEntry draws the replicas and the entry, and another workload if the entry cannot express
// the present one. It has its own random source, so that the other choices of a seed do not depend on it.
func (c *Combination) drawReplicasAndEntry(seed int64) {
	rng := rand.New(rand.NewPCG(uint64(seed), 0x656e747279))
	if rng.IntN(2) == 0 && c.Nodes > swarmReplicas {
		c.Replicas = swarmReplicas
	} else if rng.IntN(4) == 0 {
		c.Replicas = 1
	}
	entries := []workload.Entry{workload.Mixed, workload.Mixed, workload.Client, workload.At}
	if c.Processes {
		entries = append(entries, workload.HTTP, workload.HTTP, workload.Redis, workload.Redis)
	}
	c.Entry = entries[rng.IntN(len(entries))]
	if possible := c.Entry.Workloads(); !slices.Contains(possible, c.Workload) {
		c.Workload = possible[rng.IntN(len(possible))]
	}
}

// Range of the sizes of large values, which the nodes store apart from their keys.
const (
	minLargeValue = 1536
	maxLargeValue = 8 << 10
)

// drawStorage draws whether the run finishes an upgrade. If no padding was drawn, it draws large values for
// such a run, and for half of the others. It has its own random source, so that the other choices of a seed
// do not depend on it.
func (c *Combination) drawStorage(seed int64) {
	rng := rand.New(rand.NewPCG(uint64(seed), 0x73746f72616765))
	c.FinishUpgrade = rng.IntN(3) == 0
	if large := rng.IntN(2) == 0 || c.FinishUpgrade; large && c.ValueSize == 0 {
		c.ValueSize = minLargeValue + rng.IntN(maxLargeValue-minLargeValue)
	}
}

// add adds a fault and the time that it needs, unless the rest of the combination does not allow it.
func (c *Combination) add(fault string, seed int64) {
	nodes := []string{"n1", "n2", "n3", "n4", "n5"}[:c.Nodes]
	o := Options{
		Faults: append(slices.Clone(c.Faults), fault), Load: workload.Config{Workload: c.Workload, Seed: seed},
		Replicas: c.Replicas, Entry: c.Entry, Backups: c.Backups, FinishUpgrade: c.FinishUpgrade,
	}
	if o.CheckPlan(c.Nodes) != nil {
		return
	}
	for o.Load.Duration = c.Duration; o.Load.Duration <= maxSwarmTime; o.Load.Duration += 5 * time.Second {
		if _, err := o.nemesis(workload.Keyspaces(c.Workload, "")).Plan(nodes); err == nil {
			c.Faults, c.Duration = o.Faults, o.Load.Duration
			return
		}
	}
}
