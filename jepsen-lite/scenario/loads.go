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

// journalSuffix ends the name of the keyspace of workload.Journal.
const journalSuffix = "-journal"

// loads returns the configuration of each workload, without its keyspaces.
func (o Options) loads() []workload.Config {
	o.Load.Migrates = o.migrates() && o.Load.AllowsResharding()
	loads := []workload.Config{o.Load}
	add := func(name string) {
		next := o.Load
		next.Workload, next.Watches, next.ProcessOffset, next.Setting = name, 0, len(loads)*besideProcesses, nil
		next.Migrates = o.migrates() && next.AllowsResharding()
		loads = append(loads, next)
	}
	if o.Beside != "" {
		add(o.Beside)
	}
	if o.migrates() {
		add(workload.Journal)
	}
	return loads
}

// migrates reports whether the operator changes the groups or the mode of keyspaces.
func (o Options) migrates() bool { return slices.ContainsFunc(o.Events, nemesis.EventMigrates) }

// entryOf returns the entry of a workload. The journal needs the sessions of a Go client. In the workload
// application, only the liveness phase uses the entry of the run.
func (o Options) entryOf(load workload.Config) workload.Entry {
	switch load.Workload {
	case workload.Journal:
		return workload.Mixed
	case workload.Application:
		return workload.Client
	}
	return o.Entry
}

// anyWorkload reports whether is returns true for the name of a workload of the run.
func (o Options) anyWorkload(is func(name string) bool) bool {
	return slices.ContainsFunc(o.loads(), func(load workload.Config) bool { return is(load.Workload) })
}

// loadOf returns the index of the workload that a keyspace belongs to.
func (o Options) loadOf(keyspace string) int {
	if strings.HasSuffix(keyspace, journalSuffix) {
		return len(o.loads()) - 1
	}
	if strings.HasSuffix(keyspace, besideSuffix) {
		return 1
	}
	return 0
}

// keyspacesOf returns those of the keyspaces that belong to the workload with the index.
func (o Options) keyspacesOf(load int, keyspaces []shard.Keyspace) []shard.Keyspace {
	return slices.DeleteFunc(slices.Clone(keyspaces), func(k shard.Keyspace) bool { return o.loadOf(k.Name) != load })
}

// LogRoom is the sum of workload.Config.LogRoom for the workloads of the run.
func (o Options) LogRoom() (bytes uint64) {
	for i, load := range o.loads() {
		load.Keyspaces = o.keyspacesOf(i, o.keyspaces(""))
		bytes += load.LogRoom()
	}
	return bytes
}

// ShortHistory is the least workload.Config.ShortHistory of the workloads of the run.
func (o Options) ShortHistory() uint64 {
	least := o.Load.ShortHistory()
	for _, load := range o.loads() {
		least = min(least, load.ShortHistory())
	}
	return least
}

// SessionLimit returns a limit for the write sessions of a cp group that the workload exactly-once reaches, or 0 for the
// default. A liveness phase gets the default, because the first write of an evicted client fails.
func (o Options) SessionLimit() uint64 {
	const besideClients = 32 // for the sessions of nodes and of the harness
	if o.Liveness || o.Beside != "" || o.Load.Workload != "exactly-once" {
		return 0
	}
	return uint64(o.Load.WithDefaults().Clients) + besideClients
}

// runLoads runs the workloads at the same time, until their duration has passed and until is closed.
func (r *run) runLoads(ctx context.Context, until <-chan struct{}) (total workload.Stats, err error) {
	stats, errs := make([]workload.Stats, len(r.configs)), make([]error, len(r.configs))
	var running sync.WaitGroup
	for i, cfg := range r.configs {
		cfg.Keyspaces, cfg.Until = r.keyspacesOf(i, r.keyspaces), until
		cfg.SessionLimit, cfg.PacedWriters = r.SessionLimit(), r.pacedWriters(cfg, len(r.cluster.Nodes()))
		cfg.Lossy = r.losesUnsynced() || r.wipes() || slices.Contains(r.Faults, nemesis.GroupLost)
		cfg.Restores, cfg.Recovers = r.restores(), r.recovers()
		r.progress("%s for %v: %d clients, %v operations per second", cfg.Workload, cfg.Duration, cfg.Clients+cfg.PacedWriters, cfg.Rate)
		running.Go(func() { stats[i], errs[i] = workload.Run(ctx, workload.Through(r.cluster, r.entryOf(cfg)), cfg, r.rec) })
	}
	running.Wait()
	for _, s := range stats {
		total.Join(s)
	}
	return total, errors.Join(errs...)
}
