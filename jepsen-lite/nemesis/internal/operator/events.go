package operator

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// Effect is the most that an event can take from the cluster.
type Effect int

// The effects. Each includes the earlier ones.
const (
	Harmless Effect = iota
	Crashes         // writes that were not synced
	SetsBack        // the writes of keyspaces, by a restore or a recovery
	Wipes           // disks, and with them ap writes that no other node has
)

// event is a command or an accident. do returns when its command has ended or has given up waiting. It ignores
// the errors of commands, because the next repair deals with what they leave.
type event struct {
	name   string
	effect Effect
	do     func(*Operator, context.Context, *rand.Rand)
}

// Upgrade is the event that finishes an upgrade.
const Upgrade = "upgrade"

var events = []event{
	{"add", Harmless, (*Operator).add},
	{"small-disk", Crashes, (*Operator).addSmallDisk},
	{"remove", Harmless, (*Operator).remove},
	{"remove-all", Harmless, (*Operator).removeAll},
	{"migrate", Wipes, (*Operator).migrate},
	{"cancel", Harmless, (*Operator).cancelRemoval},
	{"drain", Harmless, (*Operator).drain},
	{"alter", Harmless, (*Operator).alter},
	{"leader-zone", Harmless, (*Operator).setLeaderZone},
	{"quota", Harmless, (*Operator).setQuota},
	{"w", Harmless, (*Operator).setW},
	{"read-only", Harmless, (*Operator).setReadOnly},
	{Reshard, Crashes, (*Operator).reshard},
	{Convert, Crashes, (*Operator).convert},
	{"pause", Harmless, (*Operator).pause},
	{Upgrade, Harmless, (*Operator).upgrade},
	{"backup", Harmless, (*Operator).saveBackup},
	{"delete", SetsBack, (*Operator).deleteAndCreate},
	{"restore", SetsBack, (*Operator).deleteAndRestore},
	{"crash", Crashes, (*Operator).crash},
	{"damage", Wipes, (*Operator).damage},
	{"lose", Wipes, (*Operator).loseOne},
	{"lose-majority", Wipes, (*Operator).loseMajority},
	{"return-late", Wipes, (*Operator).returnLate},
}

// Names returns the names of the events.
func Names() (names []string) {
	for _, e := range events {
		names = append(names, e.name)
	}
	return names
}

// eventOf returns an event. The name must be one of Names.
func eventOf(name string) event {
	return events[slices.IndexFunc(events, func(e event) bool { return e.name == name })]
}

// EffectOf returns the largest effect of the events. It ignores unknown names.
func EffectOf(names []string) (most Effect) {
	for _, e := range events {
		if slices.Contains(names, e.name) {
			most = max(most, e.effect)
		}
	}
	return most
}

const maxNodes = 7

func (o *Operator) anyNode(r *rand.Rand) string { return pick(r, o.cluster.Nodes()) }

// patience returns how long a command waits. Half of the commands give up early, and go on in the cluster.
func patience(r *rand.Rand) time.Duration {
	return pick(r, []time.Duration{500 * time.Millisecond, 10 * time.Second})
}

func (o *Operator) add(ctx context.Context, _ *rand.Rand) {
	if len(o.cluster.Nodes()) < maxNodes {
		_ = o.kvctl(ctx, "cluster add --timeout 10s")
	}
}

func (o *Operator) remove(ctx context.Context, r *rand.Rand) {
	o.removeTogether(ctx, r, []string{o.anyNode(r)})
}

// removeAll removes all nodes at once, as a parallel job with too many hosts would.
func (o *Operator) removeAll(ctx context.Context, r *rand.Rand) {
	o.removeTogether(ctx, r, o.cluster.Nodes())
}

func (o *Operator) removeTogether(ctx context.Context, r *rand.Rand, nodes []string) {
	var removals sync.WaitGroup
	defer removals.Wait()
	for _, node := range nodes {
		delay, limit := between(r, 0, 5*time.Millisecond), patience(r)
		removals.Go(func() {
			if sleep.For(ctx, delay) == nil {
				_ = o.kvctl(ctx, "cluster remove %s --timeout %v", node, limit)
			}
		})
	}
}

// migrate replaces all nodes by a new one, which is often lost meanwhile.
func (o *Operator) migrate(ctx context.Context, r *rand.Rand) {
	old, node := o.cluster.Nodes(), o.machines.newName()
	if len(old) >= maxNodes {
		return
	}
	_ = o.kvctl(ctx, "cluster add %s --timeout 10s", node)
	var accident sync.WaitGroup
	defer accident.Wait()
	if delay := 20*time.Millisecond + Moment(r); r.IntN(3) > 0 {
		accident.Go(func() {
			if sleep.For(ctx, delay) == nil {
				o.machines.lose(ctx, node)
			}
		})
	}
	o.removeTogether(ctx, r, old)
}

// cancelRemoval begins a removal and cancels it.
func (o *Operator) cancelRemoval(ctx context.Context, r *rand.Rand) {
	node := o.anyNode(r)
	var removal sync.WaitGroup
	defer removal.Wait()
	removal.Go(func() { _ = o.kvctl(ctx, "cluster remove %s --timeout 10s", node) })
	if sleep.For(ctx, Moment(r)) == nil {
		_ = o.kvctl(ctx, "cluster remove %s --cancel --timeout 10s", node)
	}
}

func (o *Operator) drain(ctx context.Context, r *rand.Rand) {
	_ = o.kvctl(ctx, "node drain %s --timeout 3s", o.anyNode(r))
}

func (o *Operator) alter(ctx context.Context, r *rand.Rand) {
	_ = o.kvctl(ctx, "keyspace alter %s --replicas %d --timeout %v", pick(r, o.cfg.Keyspaces), 1+r.IntN(4), patience(r))
}

// setLeaderZone gives each cp keyspace the zone of some node, or no leader zone.
func (o *Operator) setLeaderZone(ctx context.Context, r *rand.Rand) {
	state, zones := stateOf(ctx, o.cluster), []string{""}
	for _, n := range state.Nodes {
		zones = append(zones, n.Zone)
	}
	for _, name := range o.cfg.Keyspaces {
		if k, ok := state.Keyspace(name); ok && k.Mode == store.CP.String() {
			_ = o.kvctl(ctx, "keyspace alter %s --leader-zone=%s --timeout %v", name, pick(r, zones), patience(r))
		}
	}
}

// setQuota gives a keyspace a small quota for a moment, and then raises it far above the data.
func (o *Operator) setQuota(ctx context.Context, r *rand.Rand) {
	const alter = "keyspace alter %s --quota %s --timeout %v"
	name := pick(r, o.cfg.Keyspaces)
	_ = o.kvctl(ctx, alter, name, pick(r, []string{"1B", "256B", "4KiB"}), patience(r))
	if sleep.For(ctx, time.Second+Moment(r)) == nil {
		_ = o.kvctl(ctx, alter, name, "1GiB", patience(r))
	}
}

// alterOrInterrupt runs keyspace alter, and interrupts one command in four after a moment.
func (o *Operator) alterOrInterrupt(ctx context.Context, r *rand.Rand, keyspace, flags string) error {
	ctx, interrupt := context.WithCancel(ctx)
	defer interrupt()
	if r.IntN(4) == 0 {
		defer time.AfterFunc(Moment(r), interrupt).Stop()
	}
	return o.kvctl(ctx, "keyspace alter %s %s --timeout 10s", keyspace, flags)
}

// setW gives each ap keyspace some default w.
func (o *Operator) setW(ctx context.Context, r *rand.Rand) {
	for _, k := range o.catalog().Keyspaces {
		if k.Mode == store.AP && o.isOfRun(k.Name) {
			_ = o.alterOrInterrupt(ctx, r, k.Name, "--w "+pick(r, []store.W{store.WLocal, store.WMajority, store.WAll}).String())
		}
	}
}

// setReadOnly makes a keyspace read-only for a moment, and records when that was certainly in effect. The keyspace is
// not deleted in the same round, because a new one would accept writes.
func (o *Operator) setReadOnly(ctx context.Context, r *rand.Rand) {
	name := pick(r, o.cfg.Keyspaces)
	if !o.setbacks.mayReplace(name) || o.readOnly.Swap(true) {
		return
	}
	defer o.readOnly.Store(false)
	o.rec.Fault(history.ReadOnly, history.Begin, name)
	var since, until int64
	if o.alterOrInterrupt(ctx, r, name, "--read-only") == nil {
		since = o.rec.Seq()
		_ = sleep.For(ctx, time.Second+Moment(r))
		until = o.rec.Seq()
	}
	_ = o.alterOrInterrupt(ctx, r, name, "--read-only=false")
	o.rec.Healed(history.ReadOnly, name, since, until)
}

func (o *Operator) pause(ctx context.Context, _ *rand.Rand) {
	_ = o.kvctl(ctx, "cluster balance pause")
}

func (o *Operator) upgrade(ctx context.Context, r *rand.Rand) {
	_ = o.kvctl(ctx, "cluster upgrade --yes --timeout %v", patience(r))
}

// crash kills a node. Half of the nodes are started again by a supervisor, and the others by the repair.
func (o *Operator) crash(ctx context.Context, r *rand.Rand) {
	node := o.anyNode(r)
	o.machines.kill(ctx, node)
	if r.IntN(2) == 0 && sleep.For(ctx, Moment(r)) == nil {
		_ = o.machines.start(ctx, node)
	}
}

func (o *Operator) loseOne(ctx context.Context, r *rand.Rand) { o.machines.lose(ctx, o.anyNode(r)) }

func (o *Operator) loseMajority(ctx context.Context, r *rand.Rand) {
	nodes := o.cluster.Nodes()
	shuffle(r, nodes)
	o.machines.lose(ctx, nodes[:(len(nodes)+1)/2]...)
}

// returnLate loses a node that starts again later, whatever the operator has done meanwhile.
func (o *Operator) returnLate(ctx context.Context, r *rand.Rand) {
	if node := o.anyNode(r); o.machines.lose(ctx, node) {
		o.machines.returnAfter(ctx, node, between(r, 5*time.Second, 40*time.Second))
	}
}
