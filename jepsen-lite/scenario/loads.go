package scenario

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

// besideProcesses is added to the numbers of the clients of a second workload. No first one has so many.
const besideProcesses = 1000

// besideSuffix ends the names of the keyspaces of a second workload.
const besideSuffix = "-beside"

// loads returns the configuration of each workload, without its keyspaces.
func (o Options) loads() []workload.Config {
	if o.Beside == "" {
		return []workload.Config{o.Load}
	}
	second := o.Load
	second.Workload, second.Watches, second.ProcessOffset, second.Setting = o.Beside, 0, besideProcesses, nil
	return []workload.Config{o.Load, second}
}

// anyWorkload reports whether is returns true for the name of a workload of the run.
func (o Options) anyWorkload(is func(name string) bool) bool {
	return slices.ContainsFunc(o.loads(), func(load workload.Config) bool { return is(load.Workload) })
}

// loadOf returns the index of the workload that a keyspace belongs to.
func loadOf(keyspace string) int {
	if strings.HasSuffix(keyspace, besideSuffix) {
		return 1
	}
	return 0
}

// keyspacesOf returns those of the keyspaces that belong to the workload with the index.
func keyspacesOf(load int, keyspaces []shard.Keyspace) []shard.Keyspace {
	return slices.DeleteFunc(slices.Clone(keyspaces), func(k shard.Keyspace) bool { return loadOf(k.Name) != load })
}

// LogRoom is the sum of workload.Config.LogRoom for the workloads of the run.
func (o Options) LogRoom() (bytes uint64) {
	for i, load := range o.loads() {
		load.Keyspaces = keyspacesOf(i, o.keyspaces(""))
		bytes += load.LogRoom()
	}
	return bytes
}

// ShortHistory is the least workload.Config.ShortHistory of the workloads of the run.
func (o Options) ShortHistory() uint64 {
	loads := o.loads()
	return min(loads[0].ShortHistory(), loads[len(loads)-1].ShortHistory())
}

// runLoads runs the workloads at the same time, until their duration has passed and until is closed.
func (r *run) runLoads(ctx context.Context, until <-chan struct{}) (total workload.Stats, err error) {
	stats, errs := make([]workload.Stats, len(r.configs)), make([]error, len(r.configs))
	var running sync.WaitGroup
	for i, cfg := range r.configs {
		cfg.Keyspaces, cfg.Until = keyspacesOf(i, r.keyspaces), until
		cfg.Lossy = r.losesUnsynced() || r.wipes() || slices.Contains(r.Faults, nemesis.GroupLost)
		cfg.Restores, cfg.Recovers, cfg.OldVersion = r.restores(), r.recovers(), r.StartsAtFirstVersion()
		r.progress("%s for %v: %d clients, %v operations per second", cfg.Workload, cfg.Duration, cfg.Clients, cfg.Rate)
		running.Go(func() { stats[i], errs[i] = workload.Run(ctx, workload.Through(r.cluster, r.Entry), cfg, r.rec) })
	}
	running.Wait()
	for _, s := range stats {
		total.Join(s)
	}
	return total, errors.Join(errs...)
}
