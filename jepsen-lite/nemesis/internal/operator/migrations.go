package operator

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// The events that migrate a keyspace.
const (
	Reshard = "reshard"
	Convert = "convert"
)

// catalog returns the newest topology of the running nodes.
func (o *Operator) catalog() (newest shard.Topology) {
	for _, node := range o.cluster.Nodes() {
		if t := o.cluster.Topology(node); t.Revision > newest.Revision {
			newest = t
		}
	}
	return newest
}

// reshard gives each keyspace that allows it another number of groups.
func (o *Operator) reshard(ctx context.Context, r *rand.Rand) {
	for _, i := range r.Perm(len(o.cfg.Reshardable)) {
		if k, ok := o.catalog().Keyspace(o.cfg.Reshardable[i]); ok {
			others := slices.DeleteFunc([]uint32{1, 2, 3, 4, 8}, func(n uint32) bool { return n == k.Groups })
			o.migrateKeyspace(ctx, r, k, fmt.Sprint("--groups ", pick(r, others)))
		}
	}
}

// convert gives a keyspace the other mode, and at times other groups as well.
func (o *Operator) convert(ctx context.Context, r *rand.Rand) {
	if k, ok := o.catalog().Keyspace(o.cfg.Convertible); ok {
		other := map[store.Mode]string{store.CP: "ap", store.AP: "cp"}[k.Mode]
		o.migrateKeyspace(ctx, r, k, "--mode "+other+pick(r, []string{"", "", " --groups 3"}))
	}
}

// migrateKeyspace runs keyspace alter. Other faults rarely begin within a migration, so half of the commands get an
// accident of their own.
func (o *Operator) migrateKeyspace(ctx context.Context, r *rand.Rand, k shard.Keyspace, flags string) {
	command, interrupt := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		defer interrupt()
		for range 12 { // the workloads release their locks and leases every few seconds
			err := o.kvctl(command, "keyspace alter %s %s --yes", k.Name, flags)
			if err == nil || store.AsError(err).Reason != "LeasesHeld" || sleep.For(command, time.Second) != nil {
				return
			}
		}
	})
	accident, when := "no accident", "without an accident"
	if r.IntN(2) == 0 {
		if m := o.awaitMoment(command, r, k.ID); m != nil {
			when = map[bool]string{false: "hit during the copy", true: "hit during the pause"}[m.SourcePaused]
			accident = o.disturb(ctx, r, pick(r, []string{m.Coordinator, o.anyNode(r)}), interrupt)
		}
	}
	running.Wait()
	now, _ := o.catalog().Keyspace(k.Name)
	switched := slices.Contains(now.FormerIDs, k.ID) // a restore also changes the ID
	o.migrations.add(when, switched)
	o.cfg.Progress("migration of %s %s (%s): switched=%t", k.Name, when, accident, switched)
}

// awaitMoment waits for a random moment of the copy or, more often, of the pause. It returns the state of the
// keyspace's migration at that moment, or nil if the migration or ctx has ended.
func (o *Operator) awaitMoment(ctx context.Context, r *rand.Rand, source uint64) *shard.Migration {
	const pauseHops = 16 // about the number of messages in a row that a pause takes
	_, hop := o.cluster.Links()
	hop = max(hop, time.Millisecond)
	current := func() *shard.Migration {
		for _, k := range o.catalog().Keyspaces {
			if k.Migration != nil && k.Migration.SourceID == source {
				return k.Migration
			}
		}
		return nil
	}
	inPause := r.IntN(4) > 0
	for m := current(); m == nil || inPause && !m.SourcePaused; m = current() {
		if sleep.For(ctx, hop) != nil {
			return nil
		}
	}
	if sleep.For(ctx, between(r, 0, pauseHops*hop)) != nil {
		return nil
	}
	return current()
}

// disturb interrupts a command, or kills or cuts off a node for a while. It returns a description.
func (o *Operator) disturb(ctx context.Context, r *rand.Rand, node string, interrupt func()) string {
	length := pick(r, []time.Duration{Moment(r), between(r, time.Second, 6*time.Second)})
	switch r.IntN(5) {
	case 0:
		interrupt()
		_ = sleep.For(ctx, time.Second) // the switch may still happen
		return "kvctl was interrupted"
	case 1, 2:
		o.machines.kill(ctx, node)
		_ = sleep.For(ctx, length)
		_ = o.machines.start(ctx, node) // the repair sees that it has ended
		return node + " was killed"
	}
	o.cfg.Progress("%s is cut off for %v", node, length.Round(time.Millisecond))
	cut := link.Isolate(node, o.cluster.Nodes())
	o.changeLinks(ctx, cut, nil)
	_ = sleep.For(ctx, length)
	o.changeLinks(ctx, nil, cut)
	return node + " was cut off"
}

// changeLinks adds and removes link rules, and keeps those of other faults.
func (o *Operator) changeLinks(ctx context.Context, add, remove []link.Rule) {
	o.machines.withPower(func() {
		rules, _ := o.cluster.Links()
		for _, rule := range remove {
			if i := slices.Index(rules, rule); i >= 0 {
				rules = slices.Delete(rules, i, i+1)
			}
		}
		_ = o.cluster.SetFaults(ctx, append(rules, add...)) // the rules are valid
	})
}

// unfinishedMigration describes a trace of a migration that the cluster must clear without an operator, or returns "".
func (o *Operator) unfinishedMigration(ctx context.Context) string {
	if len(o.cfg.Reshardable) == 0 {
		return ""
	}
	newest := o.catalog()
	for _, node := range o.cluster.Nodes() {
		t := o.cluster.Topology(node)
		if i := slices.IndexFunc(t.Keyspaces, func(k shard.Keyspace) bool { return k.Migration != nil }); i >= 0 {
			return node + " still has the staging keyspace " + t.Keyspaces[i].Name
		}
		for _, name := range o.cfg.Reshardable {
			want, _ := newest.Keyspace(name)
			if k, ok := t.Keyspace(name); !ok || k.ID != want.ID {
				return node + " lacks the current keyspace " + name
			}
		}
	}
	for _, name := range o.cfg.Reshardable {
		k, _ := newest.Keyspace(name)
		if err := o.writeToEachGroup(ctx, k); err != nil {
			return fmt.Sprintf("writes to %s have not resumed: %v", name, err)
		}
	}
	return ""
}

// writeToEachGroup deletes an unused key in each group of a keyspace.
func (o *Operator) writeToEachGroup(ctx context.Context, k shard.Keyspace) error {
	c, err := o.cluster.Client(ctx, "")
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	for i, done := 0, map[uint32]bool{}; len(done) < int(k.Groups); i++ {
		if key := fmt.Sprint("unused-", i); !done[k.Shard(key)] {
			done[k.Shard(key)] = true
			if _, err := c.Keyspace(k.Name).Delete(ctx, key); err != nil {
				return err
			}
		}
	}
	return nil
}

// tally counts migrations by their accident. It is safe for concurrent use.
type tally struct {
	mu              sync.Mutex
	begun, switched map[string]int
}

func (t *tally) add(kind string, switched bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.begun[kind]++; switched {
		t.switched[kind]++
	}
}

// Migrations says how many migrations have switched. It returns "" if none was attempted.
func (o *Operator) Migrations() string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(o.migrations.begun)) {
		parts = append(parts, fmt.Sprintf("%d of %d %s", o.migrations.switched[kind], o.migrations.begun[kind], kind))
	}
	return strings.Join(parts, ", ")
}
