// Package liveness runs the liveness phase of a scenario, which follows "Simulation Testing For Liveness"
// (TigerBeetle, 2023). It spreads the nodes over three regions with an application in each, and injects several
// faults at once. Then it heals some of them and leaves the others, while the load continues.
//
// The phase records each state of the network, each call, and when each write becomes visible. The checker
// liveness decides from that record which calls had to succeed.
//
// For the workload application, the phase has one application with many users, whose nearest node gets the fault.
// It then also records the speeds of links and disks, for the checker application.
package liveness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/store"
)

// Cluster is a cluster whose clients can be in different places.
type Cluster interface {
	nemesis.Cluster
	// SlowDisk delays every sync of a node; 0 heals.
	SlowDisk(ctx context.Context, name string, delay time.Duration) error
	// KV returns the data API of a node. No fault applies to it.
	KV(name string) (kvpb.KVClient, error)
	// OutsideUnder returns the configuration of a client whose links follow the rules.
	OutsideUnder(rules *link.Rules) (client.Config, error)
}

// Config configures the phase.
type Config struct {
	CP, AP shard.Keyspace // with their current placement
	// CreateCP creates a further cp keyspace, and returns when it serves.
	CreateCP func(ctx context.Context, groups uint32) (shard.Keyspace, error)
	Seed     int64
	// Slack is added to the grace periods and to the timeout of calls, if the cluster's own links are slow.
	// The regions then add no distance.
	Slack time.Duration
	// OnlyCuts is set if the cluster can only drop traffic, and neither delay it nor reset connections.
	OnlyCuts bool
	// InMemory is set if the cluster takes link rules that the admin API cannot express.
	InMemory bool
	// Preset names a fixed plan, such as region-lost. If it is empty, the seed draws one.
	Preset string
	// Application is nil unless the phase is that of the workload application.
	Application *Application
	Progress    func(format string, args ...any)
}

const (
	// The grace periods of calls and of convergence. docs/guarantees.md derives them.
	grace, convergence = 5 * time.Second, 7 * time.Second
	// callTimeout is the default of client.Config.Timeout.
	callTimeout = 2 * time.Second
	// warmUp lets nodes and clients measure their round trips before the faults.
	warmUp = 4 * time.Second
	// startLimit is how long a restarted node may take to respond.
	startLimit = 30 * time.Second
)

// phase is the state of one liveness phase.
type phase struct {
	Config
	cluster Cluster
	rec     *history.Recorder
	rng     *rand.Rand
	plan    *plan
	virtual bool
	load    *load
	apps    []*application
	wide    *keyspace // the keyspace of the failover, or nil

	network      history.Network // as last recorded
	faults       []fault         // in force
	down         []string
	refill       int               // bytes of the backlog that a restarted replica needs before it serves
	stopObserver map[string]func() // by node
}

// Run runs the phase on a healthy cluster. At its end it heals all links and starts all nodes, but does not wait
// until they are ready. After an error the phase proves nothing.
func Run(ctx context.Context, cluster Cluster, cfg Config, rec *history.Recorder) error {
	rng := rand.New(rand.NewPCG(uint64(cfg.Seed), 0x6c697665))
	p := &phase{Config: cfg, cluster: cluster, rec: rec, rng: rng, virtual: inVirtualTime(), stopObserver: map[string]func(){}}
	if err := p.choosePlan(); err != nil {
		return err
	}
	if err := p.prepareLeaders(ctx); err != nil {
		return err
	}
	p.load = newLoad(ctx, cfg, p.plan, rec)
	cfg.Progress("liveness phase: %v", p.plan)
	err := p.run(ctx)
	ended := time.Now()
	p.load.stop()
	p.plan.trips = [3]time.Duration{}
	return errors.Join(err, p.change(context.WithoutCancel(ctx), ended, nil, nil))
}

// choosePlan sets the plan from the preset or the seed.
func (p *phase) choosePlan() (err error) {
	if p.Application != nil {
		p.plan, err = applicationPlan(p.rng, p.cluster.Nodes(), p.Config)
		return err
	}
	p.draw()
	if p.Preset != "" {
		p.plan, err = presetPlan(p.rng, p.cluster.Nodes(), p.Preset)
	}
	return err
}

// draw draws the plan. Each later addition has a source of its own, which leaves the other draws of a seed unchanged.
func (p *phase) draw() {
	p.plan = drawPlan(p.rng, p.cluster.Nodes(), p.OnlyCuts)
	maxTransfer := maxRealTransfer
	if p.virtual {
		maxTransfer = maxVirtualTransfer
	}
	own := rand.New(rand.NewPCG(uint64(p.Seed), 0x6c696e6b73))
	switch kind := own.IntN(8); {
	case p.OnlyCuts:
	case kind < 2:
		p.plan.drawLinks(own, p.InMemory, maxTransfer)
	case kind == 2:
		p.plan.drawFailover(own, p.InMemory, p.virtual)
	case p.rng.IntN(2) == 0:
		p.plan.drawSlowness(p.rng, p.InMemory, maxTransfer)
	}
	if p.Slack > 0 {
		p.plan.trips = [3]time.Duration{}
	} else if !p.OnlyCuts {
		p.plan.drawOverload(rand.New(rand.NewPCG(uint64(p.Seed), 0x6275727374)), p.InMemory)
	}
}

// inVirtualTime reports whether a timer fires at the exact nanosecond, which no real one does.
func inVirtualTime() bool {
	const odd = 1237 * time.Nanosecond
	began := time.Now()
	<-time.After(time.Millisecond + odd)
	return time.Since(began) == time.Millisecond+odd
}

func (p *phase) run(ctx context.Context) error {
	if err := p.placeApplications(ctx); err != nil {
		return err
	}
	if p.Application != nil {
		return p.runUsers(ctx)
	}
	if err := p.startLoad(); err != nil {
		return err
	}
	if err := sleep.For(ctx, warmUp+p.Slack); err != nil {
		return err
	}
	if err := p.writeLast(ctx); err != nil {
		return err
	}
	if f := p.plan.failover; f != nil {
		return p.crashAfterSlowness(ctx, f)
	}
	if p.plan.unchanging {
		return p.hold(ctx, p.plan.faults, nil, func() {
			p.addBacklog()
			p.awaitCatchUp(ctx, p.network.Grace)
		})
	}
	if err := p.hold(ctx, p.begin(false), nil, p.addBacklog); err != nil {
		return err
	}
	var permanent []fault
	var crash []string
	for _, f := range append(p.begin(true), p.faults...) {
		crash = append(crash, shard.Without(f.crash, crash)...)
		if f.permanent {
			permanent = append(permanent, f)
		}
	}
	err := p.hold(ctx, permanent, crash, func() { p.awaitCatchUp(ctx, grace+p.Slack) })
	o := p.plan.overload
	if err != nil || o == nil {
		return err
	}
	p.plan.faults = append(p.plan.faults, o.bottleneck) // for setDisks
	return p.hold(ctx, append(permanent, o.bottleneck), nil, func() { p.burst(ctx, o) })
}

// begin returns the early or the late faults of the plan, as they are if they begin now.
func (p *phase) begin(late bool) (faults []fault) {
	for _, f := range p.plan.faults {
		if !f.rule.Forgotten.IsZero() {
			f.rule.Forgotten = time.Now()
		}
		if f.late == late {
			faults = append(faults, f)
		}
	}
	return faults
}

// addBacklog makes the large writes of the plan, if it has any.
func (p *phase) addBacklog() {
	p.apps[p.plan.backlog.region].bulk.writeBacklog(p.plan.backlog)
	if p.AP.Durability == store.Memory && p.plan.backlog.mode == store.AP {
		p.refill = p.plan.backlog.bytes()
	}
}

// awaitCatchUp lets the load run for a while, and then waits for the transfers that the faults in force allow.
func (p *phase) awaitCatchUp(ctx context.Context, after time.Duration) {
	if sleep.For(ctx, after) == nil {
		p.load.awaitCatchUp(allowance(p.faults, p.plan.backlog.bytes()))
	}
}

// grace returns the grace period of calls after a change to these faults.
func (p *phase) grace(faults []fault) time.Duration {
	if slices.ContainsFunc(faults, func(f fault) bool { return f.farApart }) {
		return 2*grace + p.Slack
	}
	if p.Application != nil { // its checker allows for slow links and disks in each call
		return grace + p.Slack
	}
	return grace + p.Slack + allowance(faults, p.refill)
}

// placeApplications configures the clients of each region, and sets the distances.
func (p *phase) placeApplications(ctx context.Context) error {
	for i, name := range regions {
		a := &application{load: p.load, region: name, nodes: shard.Without(p.plan.within(i), regions)}
		var err error
		if a.config, err = p.cluster.OutsideUnder(&a.links); err != nil {
			return err
		}
		if p.Slack > 0 { // only the default timeout grows on a slow link
			a.config.Timeout = p.load.timeout
		}
		p.apps = append(p.apps, a)
	}
	return p.change(ctx, time.Now(), nil, nil)
}

// startLoad starts the callers and the observers.
func (p *phase) startLoad() error {
	p.observe(p.plan.nodes)
	for _, a := range p.apps {
		if err := errors.Join(a.startObservers(p.rng), a.startCallers(p.rng, p.plan)); err != nil {
			return fmt.Errorf("start the application of %s: %w", a.region, err)
		}
	}
	return nil
}

// writeLast lets each idle client make ap writes that depend on cp writes. The faults then hit the last of these
// while they are being replicated.
func (p *phase) writeLast(ctx context.Context) error {
	for i := range p.apps {
		c := p.apps[(p.plan.lastWriter+1+i)%len(p.apps)].idle
		c.writeAtOnce(min(int(c.cp.Groups), 6), c.cp, store.WDefault)
		c.writeAtOnce(2, c.ap, store.WLocal)
	}
	return sleep.For(ctx, p.plan.lastWriteAge)
}

// hold changes the faults, waits for the grace period, and calls work. The idle clients, which know nothing of the
// change, call at the same time.
func (p *phase) hold(ctx context.Context, faults []fault, crash []string, work func()) error {
	if err := p.change(ctx, time.Now(), faults, crash); err != nil {
		return err
	}
	if err := sleep.For(ctx, p.grace(faults)); err != nil {
		return err
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, a := range p.apps {
		calls.Go(a.idle.resume)
	}
	work()
	return sleep.For(ctx, grace+p.Slack)
}

// change replaces the faults in force, crashes and restarts some nodes, and records the new state.
func (p *phase) change(ctx context.Context, began time.Time, faults []fault, crash []string) error {
	slow := allowance(faults, p.plan.backlog.bytes())
	p.load.extra.Store(int64(slow))
	n := history.Network{
		Since: p.rec.TimeOf(began), Nodes: p.plan.nodes, Grace: p.grace(faults), Convergence: convergence + p.Slack + slow,
		Keyspaces: []history.Placement{placementOf(p.CP), placementOf(p.AP)}, Virtual: p.virtual,
	}
	if p.wide != nil {
		n.Keyspaces = append(n.Keyspaces, placementOf(p.wide.Keyspace))
	}
	if p.Application != nil {
		n.Speeds = p.speeds(faults)
	}
	for _, f := range faults {
		n.Cut, n.Down = append(n.Cut, f.cut...), append(n.Down, shard.Without(f.down, n.Down)...)
		if f.rule.MTU > 0 {
			n.Stalling = append(n.Stalling, f.links...)
		}
	}
	p.announce(faults, p.faults, history.Begin)
	for _, node := range shard.Without(slices.Concat(n.Down, shard.Without(crash, n.Down)), p.down) {
		if stop := p.stopObserver[node]; stop != nil {
			stop()
		}
		if err := p.cluster.Kill(ctx, node); err != nil {
			return err
		}
		p.down = append(p.down, node)
	}
	n.Started = shard.Without(p.down, n.Down)
	if err := p.setLinks(ctx, faults); err != nil {
		return err
	}
	if err := clusterstate.TryEach(n.Started, func(node string) error { return p.restart(ctx, node) }); err != nil {
		return err
	}
	if err := p.setLinks(ctx, faults); err != nil { // a new process has no rules yet
		return err
	}
	if err := p.setDisks(ctx, faults, shard.Without(p.plan.nodes, n.Down)); err != nil {
		return err
	}
	p.announce(p.faults, faults, history.End)
	p.network, p.faults, p.down = n, faults, n.Down
	p.rec.Network(n)
	p.observe(n.Started)
	return nil
}

// observe starts reading the replicas of nodes, unless the load has stopped or is that of an application.
func (p *phase) observe(nodes []string) {
	for _, node := range nodes {
		if p.load.ctx.Err() == nil && p.Application == nil {
			p.stopObserver[node] = p.load.observeReplicas(p.cluster, node)
		}
	}
}

func placementOf(k shard.Keyspace) history.Placement {
	return history.Placement{Keyspace: k.Name, Mode: k.Mode.String(), InMemory: k.Durability == store.Memory, Members: k.Placement}
}

// announce records the beginning or the end of those faults that are not among others.
func (p *phase) announce(faults, others []fault, event string) {
	for _, f := range faults {
		if !slices.ContainsFunc(others, f.equal) {
			p.rec.Fault(f.name, event, f.detail)
			p.Progress("liveness phase: %s %s %ss", f.name, f.detail, event)
		}
	}
}

func (p *phase) setLinks(ctx context.Context, faults []fault) error {
	nodes := p.plan.nodes
	for _, a := range p.apps {
		app := []string{a.region}
		if err := a.links.Set(slices.Concat(p.plan.rules(app, nodes, faults), p.plan.rules(nodes, app, faults))); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	for { // a new process reports its status before it accepts rules
		err := p.cluster.SetFaults(ctx, p.plan.rules(nodes, nodes, faults))
		if err == nil || errors.Is(err, store.Denied) || sleep.For(ctx, 50*ms) != nil {
			return err
		}
	}
}

// setDisks sets the sync time of those running nodes whose disks the plan slows.
func (p *phase) setDisks(ctx context.Context, faults []fault, running []string) error {
	for _, f := range p.plan.faults {
		for _, node := range running {
			delay, slowed := f.syncs[node]
			if !slowed {
				continue
			}
			if !slices.ContainsFunc(faults, f.equal) {
				delay = 0
			}
			if err := p.cluster.SlowDisk(ctx, node, delay); err != nil {
				return err
			}
		}
	}
	return nil
}

// restart starts a node, and waits until it responds. A node that is cut off may never become ready.
func (p *phase) restart(ctx context.Context, node string) error {
	var starting sync.WaitGroup
	defer starting.Wait()
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	ready := make(chan error, 1)
	starting.Go(func() { ready <- p.cluster.Restart(ctx, node) })
	for {
		select {
		case err := <-ready:
			return err
		case <-time.After(20 * ms):
		}
		if _, err := clusterstate.Status(ctx, p.cluster, node, time.Second); err == nil {
			return nil
		}
	}
}
