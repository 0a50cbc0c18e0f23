package scenario

import (
	"slices"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
	"github.com/dialkv/dialkv/store"
)

// A feature is a value of a dimension, written as "fault=kill". Most faults of a store need two features in one
// run, so the swarm must be able to draw every pair of them, unless an Exclusion says why it cannot run.

// dimension is a kind of feature.
type dimension struct {
	name   string
	values []string
	single bool // a run has at most one of the values
	of     func(c Combination, keyspaces []shard.Keyspace) []string
}

// Values of the dimensions that are not listed elsewhere.
var (
	groupRanges = []string{"1", "2-16", "17-64", "65-256"}
	groupLimits = []uint32{1, 16, 64, 256}
	uses        = []string{"watches", "mirrors", "locks", "ttls", "passing-sessions", "users", workload.Application}
)

var dimensions = []dimension{
	{"mode", []string{"cp", "ap"}, false, ofKeyspaces(func(k shard.Keyspace) string { return k.Mode.String() })},
	{"conflict", store.PolicyNames, false, ofKeyspaces(func(k shard.Keyspace) string {
		if !isAP(k) {
			return ""
		}
		return k.Policy.String()
	})},
	{"durability", store.DurabilityNames, true, func(c Combination, _ []shard.Keyspace) []string { return []string{c.Durability.String()} }},
	{"groups", groupRanges, true, func(_ Combination, keyspaces []shard.Keyspace) []string {
		widest := slices.MaxFunc(keyspaces, func(a, b shard.Keyspace) int { return int(a.Groups) - int(b.Groups) })
		i, _ := slices.BinarySearch(groupLimits, widest.Groups)
		return groupRanges[i : i+1]
	}},
	{"level", store.LevelNames, false, func(c Combination, _ []shard.Keyspace) (levels []string) {
		for _, l := range slices.Concat(workload.TraitsOf(c.Workload).Levels, workload.TraitsOf(c.Beside).Levels) {
			levels = append(levels, l.String())
		}
		return levels
	}},
	{"uses", uses, false, func(c Combination, _ []shard.Keyspace) (used []string) {
		a, b := workload.TraitsOf(c.Workload), workload.TraitsOf(c.Beside)
		for i, has := range []bool{
			a.Watches || b.Watches || c.Watches > 0, c.Mirror, a.Locks || b.Locks, a.TTLs || b.TTLs, a.Passing || b.Passing, c.Users,
			c.options().HasApplication(),
		} {
			if has {
				used = append(used, uses[i])
			}
		}
		return used
	}},
	{"version", []string{"oldest", "newest"}, true, func(c Combination, _ []shard.Keyspace) []string {
		if c.options().StartsAtOldestVersion() {
			return []string{"oldest"}
		}
		return []string{"newest"}
	}},
	{"fault", nemesis.Names, false, func(c Combination, _ []shard.Keyspace) []string { return c.Faults }},
	{"event", nemesis.Events, false, func(c Combination, _ []shard.Keyspace) []string { return c.Events }},
}

func isAP(k shard.Keyspace) bool { return k.Mode == store.AP }

// ofKeyspaces returns the function of a dimension whose values belong to keyspaces. value returns "" for none.
func ofKeyspaces(value func(shard.Keyspace) string) func(Combination, []shard.Keyspace) []string {
	return func(_ Combination, keyspaces []shard.Keyspace) (values []string) {
		for _, k := range keyspaces {
			if v := value(k); v != "" {
				values = append(values, v)
			}
		}
		return values
	}
}

// featuresOf returns the features of some values of a dimension.
func featuresOf(dimension string, values ...string) (features []string) {
	for _, v := range values {
		features = append(features, dimension+"="+v)
	}
	return features
}

// features returns the features of the combination. It may list one twice.
func (c Combination) features() (features []string) {
	keyspaces := c.options().keyspaces("")
	for _, d := range dimensions {
		features = append(features, featuresOf(d.name, d.of(c, keyspaces)...)...)
	}
	return features
}

// Exclusion says why no feature of one list can run with any of another.
type Exclusion struct {
	Features []string `json:"features"`
	With     []string `json:"with"` // empty: with all others
	Reason   string   `json:"reason"`
}

// The features that only one kind of cluster has.
var (
	onlyProcesses = featuresOf("fault", nemesis.Pause, nemesis.CPU, nemesis.Memory)
	onlyInMemory  = slices.Concat(featuresOf("fault", nemesis.Unmounted, nemesis.Backup, nemesis.Clone, nemesis.DiskRead), featuresOf("event", nemesis.Events...))
)

var exclusions = []Exclusion{
	{featuresOf("fault", nemesis.Matrix), nil, "it cuts the links that a user names; partition, oneway, bridge and ring draw theirs"},
	{featuresOf("fault", nemesis.Upgrade), nil, "it needs the program of another release"},
	{onlyProcesses, onlyInMemory, "the first stop or limit real processes, and the second exchange, size or stop disks and nodes in memory"},
	{
		featuresOf("fault", nemesis.Hours), featuresOf("event", "restore", "delete"),
		"revisions are used again if a clock is wrong by more than the time between two restores, as the manual says",
	},
	{
		featuresOf("fault", nemesis.GroupLost),
		featuresOf("fault", nemesis.Wipe, nemesis.Corrupt, nemesis.LogLost, nemesis.Stall, nemesis.Succession, nemesis.DiskSlow,
			nemesis.DiskFull, nemesis.DiskError, nemesis.Unmounted, nemesis.Backup, nemesis.Clone, nemesis.Recover, nemesis.RecoverLossy),
		"the first needs replicas on fewer than half of the nodes, and the others on three of five or on all",
	},
	{
		featuresOf("event", filter(nemesis.Events, nemesis.EventMigrates)...),
		slices.Concat(
			featuresOf("durability", store.OS.String(), store.Memory.String()),
			featuresOf("fault", filter(nemesis.Names, func(f string) bool { return nemesis.Restores(f) || nemesis.Wipes(f) })...),
			featuresOf("event", filter(nemesis.Events, func(e string) bool { return nemesis.EventsRestore([]string{e}) })...),
		),
		"the history describes a loss of writes by its group, and a migration replaces the groups",
	},
	{[]string{"version=newest"}, featuresOf("event", nemesis.UpgradeEvent), "there is no upgrade to finish"},
}

func filter(names []string, keep func(string) bool) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !keep(name) })
}

// Exclusions returns the pairs that cannot run.
func Exclusions() []Exclusion { return slices.Clone(exclusions) }

// appliesTo reports whether the features include an excluded pair.
func (e Exclusion) appliesTo(features []string) bool {
	return containsAny(features, e.Features) && (len(e.With) == 0 || containsAny(features, e.With))
}

func containsAny(features, some []string) bool {
	return slices.ContainsFunc(features, func(f string) bool { return slices.Contains(some, f) })
}

// Pair is two features, in the order of their dimensions and values.
type Pair [2]string

// Coverage says which pairs a range of seeds has drawn.
type Coverage struct {
	Drawn    int    `json:"drawn"`
	Excluded int    `json:"excluded"`
	NotDrawn []Pair `json:"not_drawn"`
}

// Coverage returns the coverage of count seeds, from first on. It runs none of them.
func (s Swarm) Coverage(first int64, count int) Coverage {
	drawn := map[Pair]bool{}
	for i := range int64(count) {
		features := s.Draw(first + i).features()
		for _, a := range features {
			for _, b := range features {
				drawn[Pair{a, b}] = true
			}
		}
	}
	c := Coverage{NotDrawn: []Pair{}}
	for _, p := range allPairs() {
		switch {
		case drawn[p]:
			c.Drawn++
		case slices.ContainsFunc(exclusions, func(e Exclusion) bool { return e.appliesTo(p[:]) }):
			c.Excluded++
		default:
			c.NotDrawn = append(c.NotDrawn, p)
		}
	}
	return c
}

// allPairs returns all pairs of features, except those of a dimension of which a run has one value.
func allPairs() (pairs []Pair) {
	var earlier []string
	for _, d := range dimensions {
		ofOthers := len(earlier)
		for _, feature := range featuresOf(d.name, d.values...) {
			partners := earlier
			if d.single {
				partners = earlier[:ofOthers]
			}
			for _, partner := range partners {
				pairs = append(pairs, Pair{partner, feature})
			}
			earlier = append(earlier, feature)
		}
	}
	return pairs
}
