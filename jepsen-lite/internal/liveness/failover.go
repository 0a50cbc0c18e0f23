package liveness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

// maxRealGroups limits the groups of a failover in real time, where their elections compete for the CPU.
const maxRealGroups = 32

// failover is the crash of a node that leads many groups, soon after the faults of the plan have healed.
type failover struct {
	node string
	// groups is the size of a further cp keyspace, whose groups the node leads.
	groups uint32
	// pause is the time between the heal and the crash.
	pause time.Duration
}

// drawFailover replaces the faults by a slow period and a crash.
func (p *plan) drawFailover(rng *rand.Rand, inMemory, virtual bool) {
	f := &failover{node: pick(rng, p.nodes...), groups: pick[uint32](rng, 64, 192, 192), pause: pick(rng, 0, 500*ms, 2*time.Second)}
	if !virtual {
		f.groups = maxRealGroups
	}
	far := [3]time.Duration{140 * ms, 140 * ms, 140 * ms}
	p.trips = pick(rng, p.trips, far, far)
	p.drawBacklog(rng)
	p.backlog.mode, p.backlog.w = store.CP, store.WDefault
	narrow := p.drawRate(rng, p.nodes, inMemory && rng.IntN(2) == 0, maxRealTransfer)
	p.faults = []fault{pick(rng, narrow, narrow, p.drawDisks(rng, pick(rng, p.nodes...)))}
	p.failover, p.localOnly = f, false
	p.leaders = shard.Without(p.nodes, []string{f.node}) // the slow requests pass between the nodes that must elect
}

// prepareLeaders creates the keyspace of a failover, and moves the leaderships to where the plan wants them.
func (p *phase) prepareLeaders(ctx context.Context) error {
	f := p.plan.failover
	if err := p.placeLeaders(ctx, p.CP, p.plan.leaders); err != nil || f == nil {
		return err
	}
	wide, err := p.CreateCP(ctx, f.groups)
	if err != nil {
		return err
	}
	p.wide = &keyspace{Keyspace: wide}
	return p.placeLeaders(ctx, wide, []string{f.node})
}

// placeLeaders gives the leaderships of a keyspace to the nodes in turn. It skips a group if the node is not a member.
func (p *phase) placeLeaders(ctx context.Context, k shard.Keyspace, nodes []string) error {
	if len(nodes) == 0 {
		return nil
	}
	for group := range k.Groups {
		node := nodes[int(group)%len(nodes)]
		if !slices.Contains(k.Members(group), node) {
			continue
		}
		if err := p.transfer(ctx, k, group, node); err != nil {
			return fmt.Errorf("transfer the leadership of group %d of %s to %s: %w", group, k.Name, node, err)
		}
	}
	return nil
}

// transfer asks the members of a group in turn, until its leader has transferred the leadership to a node.
func (p *phase) transfer(ctx context.Context, k shard.Keyspace, group uint32, to string) error {
	ctx, cancel := context.WithTimeout(ctx, startLimit)
	defer cancel()
	request := &kvpb.TransferLeaderRequest{Keyspace: k.Name, Shard: group, To: to}
	for {
		var err error
		for _, member := range k.Members(group) {
			_, err = clusterstate.Call(ctx, p.cluster, member, startLimit, kvpb.AdminClient.TransferLeader, request)
			if err == nil {
				return nil
			}
		}
		if sleep.For(ctx, 50*ms) != nil {
			return err
		}
	}
}

// crashAfterSlowness writes the backlog under the slow faults, heals them, and kills a node. The earlier slowness adds
// nothing to the grace period of the crash.
func (p *phase) crashAfterSlowness(ctx context.Context, f *failover) error {
	if err := p.change(ctx, time.Now(), p.plan.faults, nil); err != nil {
		return err
	}
	p.addBacklog()
	if err := p.change(ctx, time.Now(), nil, nil); err != nil {
		return err
	}
	if err := sleep.For(ctx, f.pause); err != nil {
		return err
	}
	return p.hold(ctx, []fault{kill(f.node)}, nil, p.readEachGroup)
}

// readEachGroup makes a strong read in each group of the failover's keyspace, which needs a leader that has committed
// an entry. It repeats failed reads for long enough to count in real time too.
func (p *phase) readEachGroup() {
	end := time.Now().Add(2 * p.network.Grace)
	read := map[uint32]bool{}
	var readers sync.WaitGroup
	for n := int64(0); len(read) < int(p.wide.Groups); n++ {
		key := keyOf(n)
		group := p.wide.Shard(key)
		if read[group] {
			continue
		}
		read[group] = true
		c := p.apps[int(group)%len(p.apps)].connected
		readers.Go(func() {
			for !c.read(p.wide, key, store.Strong) && time.Now().Before(end) {
				if sleep.For(c.ctx, pollInterval) != nil {
					return
				}
			}
		})
	}
	readers.Wait()
}
