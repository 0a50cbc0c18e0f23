package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/dialkv/dialkv/jepsen-lite/scenario"
)

// drawFlags sets the flags of check run to the combination that the seed draws, and prints the command
// that repeats it. A flag that the user has given keeps its value, which may not fit the others.
func (a *app) drawFlags(flags *pflag.FlagSet, seed int64) error {
	for seed == 0 {
		seed = rand.Int64()
	}
	c, world := scenario.Draw(seed), "local"
	if c.Processes {
		world = "procs"
	}
	drawn := map[string]any{
		"workload": c.Workload, "nemesis": strings.Join(c.Faults, ","), "nodes": c.Nodes, "world": world, "time": c.Duration,
		"durability": c.Durability, "short-logs": c.ShortLogs, "restored": c.Restored, "users": c.Users, "groups": c.Groups,
		"value-size": c.ValueSize, "replicas": c.Replicas, "entry": c.Entry,
	}
	for name, value := range drawn {
		if !flags.Changed(name) {
			if err := flags.Set(name, fmt.Sprint(value)); err != nil {
				return err
			}
		}
	}
	if err := flags.Set("seed", strconv.FormatInt(seed, 10)); err != nil {
		return err
	}
	command := "kvctl check run"
	for _, name := range slices.Concat(slices.Sorted(maps.Keys(drawn)), []string{"latency", "clients", "rate", "seed"}) {
		if f := flags.Lookup(name); f.Value.String() != f.DefValue {
			command += fmt.Sprintf(" --%s=%s", name, f.Value)
		}
	}
	a.progress("%s", command)
	return nil
}
