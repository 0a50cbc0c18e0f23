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
	Beside     string // a second workload, or ""
	Faults     []string
	Events     []string // of the operator
	Nodes      int
	Processes  bool // real processes with TLS, in place of nodes in memory
	ShortLogs  bool
	Restored   bool
	Backups    bool
	Users      bool
	Mirror     bool
	Replicas   int // 0: one on every node
	Entry      workload.Entry
	Groups     uint32
	ValueSize  int
	Watches    int
	Durability store.Durability
	Duration   time.Duration // long enough for each fault to happen
	// FinishUpgrade starts the cluster at the oldest cluster version, and finishes its upgrade among the faults.
	FinishUpgrade bool
}

// Swarm restricts the combinations that seeds draw. The zero value draws all.
type Swarm struct {
	World    string   // "local" draws no real processes, and any other world only those; "" draws both
	Restores bool     // the first fault sets keyspaces back
	Operator bool     // there is an operator
	Events   []string // if not empty, these are the events of the operator
}

const (
	maxSwarmFaults = 4
	maxSwarmEvents = 4
	swarmWatches   = 200
	minSwarmTime   = 20 * time.Second
	maxSwarmTime   = time.Minute
	maxSwarmTries  = 1000

	// Range of the sizes of large values, which the nodes store apart from their keys.
	minLargeValue = 1536
	maxLargeValue = 8 << 10
)

// Draw returns the combination of a seed.
func Draw(seed int64) Combination { return Swarm{}.Draw(seed) }

// Draw returns the combination of a seed. If no combination meets the restrictions, it returns one that a run
// refuses.
func (s Swarm) Draw(seed int64) (c Combination) {
	rng := rand.New(rand.NewPCG(uint64(seed), 0x737761726d))
	for range maxSwarmTries {
		c = s.drawCluster(rng)
		c.drawLoad(rng)
		if c.fits() && s.drawFaults(rng, &c, seed) {
			break
		}
	}
	return c
}

func pick[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

// oneIn returns true with a probability of 1/n.
func oneIn(rng *rand.Rand, n int) bool { return rng.IntN(n) == 0 }

// drawCluster draws the nodes and their settings, and the first event if there is an operator.
func (s Swarm) drawCluster(rng *rand.Rand) Combination {
	c := Combination{
		Events: s.Events, Nodes: 3 + rng.IntN(3), Replicas: pick(rng, 0, 0, 0, 1, 2, 3, 3), Duration: minSwarmTime,
		ShortLogs: !oneIn(rng, 4), Users: oneIn(rng, 4), FinishUpgrade: oneIn(rng, 4),
	}
	c.Processes = s.World != "local" && (s.World != "" || oneIn(rng, 4))
	if len(c.Events) == 0 && (s.Operator || !c.Processes && oneIn(rng, 2)) {
		c.Events = []string{pick(rng, nemesis.Events...)}
	}
	if len(c.Events) > 0 && oneIn(rng, 6) {
		c.Nodes = 2
	}
	if c.Replicas >= c.Nodes {
		c.Replicas = 0
	}
	return c
}

// drawLoad draws the workloads and their keyspaces. Many groups are rare, because they take much processor time.
func (c *Combination) drawLoad(rng *rand.Rand) {
	c.Entry = pick(rng, workload.Mixed, workload.Mixed, workload.Mixed, workload.Mixed, workload.Client, workload.Client, workload.At, workload.HTTP, workload.Redis)
	c.Workload = pick(rng, c.Entry.Workloads()...)
	if beside := pick(rng, c.Entry.Workloads()...); beside != c.Workload && oneIn(rng, 2) {
		c.Beside = beside
	}
	switch n := rng.IntN(32); {
	case n == 0:
		c.Groups = pick[uint32](rng, 65, 100, 200, 256)
	case n < 3:
		c.Groups = 17 + rng.Uint32N(48)
	case n < 16:
		c.Groups = pick[uint32](rng, 1, 2, 3, 3, 4, 8, 16)
	}
	keyspaces := c.options().keyspaces("")
	c.Durability = store.Fsync
	if slices.ContainsFunc(keyspaces, isAP) {
		c.Durability = pick(rng, store.Fsync, store.Fsync, store.OS, store.Memory)
	}
	c.Restored = oneIn(rng, 5) && checkRestorable(keyspaces) == nil
	c.Backups, c.Mirror = len(c.Events) == 0 && oneIn(rng, 3), oneIn(rng, 3)
	if workload.TakesWatches(c.Workload) && c.Entry != workload.Redis && oneIn(rng, 2) {
		c.Watches = swarmWatches
	}
	c.ValueSize = pick(rng, 0, 0, 512, minLargeValue+rng.IntN(maxLargeValue-minLargeValue))
}

// drawFaults adds faults and further events that fit. It reports whether the combination then meets the restrictions.
func (s Swarm) drawFaults(rng *rand.Rand, c *Combination, seed int64) bool {
	wanted := 1 + rng.IntN(maxSwarmFaults)
	if len(c.Events) > 0 {
		wanted-- // the rounds of the operator take long
	}
	if len(c.Events) > 0 && len(s.Events) == 0 {
		for _, i := range rng.Perm(len(nemesis.Events))[:rng.IntN(maxSwarmEvents)] {
			more := *c
			if more.Events = append(slices.Clip(c.Events), nemesis.Events[i]); !slices.Contains(c.Events, nemesis.Events[i]) && more.fits() {
				*c = more
			}
		}
	}
	if s.Restores {
		restores := slices.DeleteFunc(slices.Clone(nemesis.Names), func(fault string) bool { return !nemesis.Restores(fault) })
		if c.add(pick(rng, restores...), seed); len(c.Faults) == 0 {
			return false
		}
	}
	for _, i := range rng.Perm(len(nemesis.Names)) {
		if len(c.Faults) < wanted && !slices.Contains(c.Faults, nemesis.Names[i]) {
			c.add(nemesis.Names[i], seed)
		}
	}
	return len(c.Faults)+len(c.Events) > 0
}

// add adds a fault and the time that it needs, unless the rest of the combination does not allow it.
func (c *Combination) add(fault string, seed int64) {
	more := *c
	if more.Faults = append(slices.Clip(c.Faults), fault); !more.fits() {
		return
	}
	o, nodes := more.options(), []string{"n1", "n2", "n3", "n4", "n5"}[:c.Nodes]
	o.Load.Seed = seed
	for keyspaces := o.keyspaces(""); o.Load.Duration <= maxSwarmTime; o.Load.Duration += 5 * time.Second {
		if _, err := o.nemesis(keyspaces).Plan(nodes); err == nil {
			c.Faults, c.Duration = more.Faults, o.Load.Duration
			return
		}
	}
}

// fits reports whether the combination has no excluded pair, and can run on its kind of cluster.
func (c Combination) fits() bool {
	features, lacking := c.features(), onlyProcesses
	if c.Processes {
		lacking = onlyInMemory
	}
	return !containsAny(features, lacking) && !slices.ContainsFunc(exclusions, func(e Exclusion) bool { return e.appliesTo(features) }) &&
		c.options().CheckPlan(c.Nodes) == nil
}

// options returns the options of a run, as far as they decide whether it is refused.
func (c Combination) options() Options {
	return Options{
		Load:   workload.Config{Workload: c.Workload, Duration: c.Duration, Watches: c.Watches},
		Beside: c.Beside, Faults: c.Faults, Events: c.Events, Groups: c.Groups, Replicas: c.Replicas, Entry: c.Entry,
		Durability: c.Durability, Users: c.Users, Mirror: c.Mirror, Backups: c.Backups, FinishUpgrade: c.FinishUpgrade,
	}
}
