package placement

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node/internal/peers"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/sys/stall"
)

const (
	// roundPause is the least time between two rounds of the balancer, and waitPause the time after a
	// round in which it had to wait for something.
	roundPause, waitPause = 200 * time.Millisecond, time.Second
	// steadyTime is how long the nodes must have been the same, and have answered, before replicas move.
	// So nodes that are added together get one plan, and a rolling restart is not disturbed.
	steadyTime = 5 * time.Second
	// callOffTime is how long the target of a move may be silent before the move is called off.
	callOffTime = 30 * time.Second
)

// Balancer begins the moves that [shard.Balance] plans, while its node leads the catalog's group. The
// groups carry them out as they do those of a removal. All that must survive a crash is in the catalog,
// so the next leader continues.
//
// A move takes resources that a cluster in trouble needs for other things. So none begins unless all
// nodes are ready, and removals and repairs come first.
type Balancer struct {
	cfg      Config
	progress atomic.Pointer[kvpb.Balancing]
	begun    atomic.Uint64
}

// NewBalancer returns a balancer. The caller runs it.
func NewBalancer(cfg Config) *Balancer { return &Balancer{cfg: cfg} }

// Progress returns the state of balancing, or nil unless this node leads the catalog's group. The caller
// must not change it.
func (b *Balancer) Progress() *kvpb.Balancing { return b.progress.Load() }

// Begun returns how many moves this node has begun.
func (b *Balancer) Begun() uint64 { return b.begun.Load() }

// Run balances the cluster until ctx ends.
func (b *Balancer) Run(ctx context.Context) error {
	system := b.cfg.Replicas.System()
	var term *balancerTerm
	for sleep.For(ctx, roundPause) == nil {
		changed, leaderChanged := b.cfg.Catalog.Next(), system.LeaderChanged()
		var again <-chan time.Time
		if system.Status().Role == "leader" {
			if term == nil {
				term = &balancerTerm{Balancer: b, silentSince: make(map[string]time.Time)}
			}
			again = term.round(ctx)
		} else {
			term = nil
			b.progress.Store(nil)
		}
		select {
		case <-changed:
		case <-leaderChanged:
		case <-again:
		case <-ctx.Done():
		}
	}
	return nil
}

// balancerTerm is what the balancer has observed since its node became the leader.
type balancerTerm struct {
	*Balancer
	nodes       []shard.Node // at the last round
	steadySince time.Time
	silentSince map[string]time.Time // of the nodes that did not answer at the last round
}

// round begins the moves that may begin now. It returns a channel that says when the next round is due,
// or nil if there is nothing to do.
func (b *balancerTerm) round(ctx context.Context) <-chan time.Time {
	t := b.cfg.Catalog.Topology()
	if !slices.Equal(t.Nodes, b.nodes) {
		b.nodes, b.steadySince = t.Nodes, time.Now()
	}
	running := shard.Relocating(t)
	progress := &kvpb.Balancing{Paused: b.cfg.Catalog.BalancingPaused(), Running: uint32(len(running))}
	defer b.progress.Store(progress)
	if len(running) == 0 && shard.Balanced(t) && len(shard.Repair(t, func(string) bool { return true })) == 0 {
		clear(b.silentSince)
		return nil
	}
	statuses := b.survey(ctx, t)
	t.Space = spaceOf(statuses)
	plan := shard.Balance(t)
	progress.Planned = uint32(len(plan))
	if len(running) == 0 { // copies in progress take more room than they will keep
		progress.Shortages = shortages(t, plan)
	}
	if len(running) == 0 && (len(plan) == 0 || progress.Paused) {
		clear(b.silentSince)
		return time.After(spacePause)
	}
	b.callOffStopped(ctx, running, statuses)
	b.callOffSilent(ctx, t, running)
	progress.WaitsFor = b.obstacle(t, statuses)
	if progress.WaitsFor != "" {
		return time.After(waitPause)
	}
	begun := b.begin(ctx, t, readyMoves(plan, statuses))
	progress.Running, progress.Planned = progress.Running+begun, progress.Planned-begun
	return time.After(roundPause)
}

// survey asks all nodes for their status, and notes which are silent.
func (b *balancerTerm) survey(ctx context.Context, t shard.Topology) map[string]*kvpb.StatusResponse {
	statuses := b.cfg.statuses(ctx, t)
	maps.DeleteFunc(b.silentSince, func(name string, _ time.Time) bool { return statuses[name] != nil })
	for _, n := range t.Nodes {
		if statuses[n.Name] != nil {
			continue
		}
		b.steadySince = time.Now()
		if _, known := b.silentSince[n.Name]; !known {
			b.silentSince[n.Name] = time.Now()
		}
	}
	return statuses
}

// obstacle returns why no move may begin now, or "".
func (b *balancerTerm) obstacle(t shard.Topology, statuses map[string]*kvpb.StatusResponse) string {
	for _, n := range t.Nodes {
		switch s := statuses[n.Name]; {
		case n.State != shard.Member:
			return n.Name + " is being removed"
		case s == nil:
			return n.Name + " does not respond"
		case s.GetDraining():
			return n.Name + " is drained"
		case !s.GetReady():
			return n.Name + " is not ready"
		}
	}
	switch {
	case b.cfg.inExperiment(): // experiments must show only the effect of their faults
		return "links are blocked or delayed by injected faults"
	case len(shard.Repair(t, func(string) bool { return true })) > 0:
		return "groups are being repaired"
	case slices.ContainsFunc(t.Keyspaces, func(k shard.Keyspace) bool { return k.Migration != nil }):
		return "the groups or the mode of a keyspace are being changed"
	case time.Since(b.steadySince) < steadyTime:
		return "the nodes have just changed"
	}
	return ""
}

// readyMoves returns the plan up to the first group of which a member reports no ready replica. A node is
// ready as long as it has not learned of a new keyspace. If it then found the group moving already, it
// would not found it, and a cp group could stay without a leader forever.
func readyMoves(plan []shard.Relocation, statuses map[string]*kvpb.StatusResponse) []shard.Relocation {
	plan = plan[:min(len(plan), maxMoves)] // no more can begin
	for i, r := range plan {
		for _, member := range r.Keyspace.Members(r.Shard) {
			if !peers.ReplicaOf(statuses[member], r.Group()).GetReady() {
				return plan[:i]
			}
		}
	}
	return plan
}

// begin begins the first moves of the plan for t, and returns their number. It skips none, because a
// move may be an improvement only after those before it.
func (b *balancerTerm) begin(ctx context.Context, t shard.Topology, plan []shard.Relocation) (begun uint32) {
	limits := newThrottle(shard.Relocating(t))
	// The plan of an outdated copy would not count the moves of the last round.
	if len(plan) == 0 || !b.cfg.Catalog.Sync(ctx) || !limits.knows(shard.Relocating(b.cfg.Catalog.Topology())) {
		return 0
	}
	for _, r := range plan {
		if b.cfg.Catalog.BalancingPaused() || !slices.Equal(b.cfg.Catalog.Topology().Nodes, t.Nodes) || !limits.admit(r) {
			break
		}
		if !b.record(ctx, "a replica moves for balance", r, r.Step()) {
			break
		}
		begun++
	}
	b.begun.Add(uint64(begun))
	return begun
}

// callOffSilent calls off the moves whose target has been silent for long, if their source can stay. Such
// a move would hold up the repairs of its group.
func (b *balancerTerm) callOffSilent(ctx context.Context, t shard.Topology, running []shard.Relocation) {
	patient := b.cfg.Peers
	patient.Slack = stall.Timeout // the copy itself may delay responses on a slow link
	for _, r := range running {
		since, silent := b.silentSince[r.To]
		from, known := t.ByName(r.From)
		if silent && time.Since(since) >= callOffTime && known && from.State == shard.Member {
			if patient.Answers(ctx, r.To) {
				delete(b.silentSince, r.To)
				continue
			}
			b.record(ctx, "a move is canceled because its target does not respond", r, r.CallOff())
		}
	}
}

// record writes a step of a move to the catalog, and reports whether that has succeeded.
func (b *balancerTerm) record(ctx context.Context, event string, r shard.Relocation, step shard.Step) bool {
	err := withRecordWait(ctx, func(ctx context.Context) error { return b.cfg.Catalog.Begin(ctx, step) })
	b.cfg.Logger.Info(event, "node", b.cfg.Node, "keyspace", r.Keyspace.Name, "shard", r.Shard, "from", r.From, "to", r.To, "error", err)
	return err == nil
}
