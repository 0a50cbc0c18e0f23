package nemesis

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// Disks is a cluster whose disks can be made slow, fail, and be damaged.
type Disks interface {
	// SlowDisk delays every sync of a node's log; 0 heals.
	SlowDisk(ctx context.Context, name string, delay time.Duration) error
	// SlowSyncs returns how many syncs of the node were delayed so far.
	SlowSyncs(ctx context.Context, name string) uint64
	// FailDisk makes the writes of a node fail; "" heals.
	FailDisk(ctx context.Context, name string, failure engine.Failure) error
	// FailedWrites returns how many writes and syncs of the node failed so far.
	FailedWrites(ctx context.Context, name string) uint64
	// Damage damages the disk of a node that is down, and returns where.
	Damage(name string, do engine.Damage) (where string, err error)
	// Ended returns why a node has ended. It returns nil while the node runs, even if it does not
	// answer.
	Ended(name string) error
}

// Range of the delay of a sync.
const (
	minSyncDelay = 20 * time.Millisecond
	maxSyncDelay = 200 * time.Millisecond
)

// slowDisk delays every sync of some nodes' logs.
func (n *nemesis) slowDisk(ctx context.Context, nodes []string) fault {
	disks := n.cluster.(Disks)
	delay := n.dice.randomTime(minSyncDelay, maxSyncDelay)
	before := map[string]uint64{}
	for _, node := range nodes {
		before[node] = disks.SlowSyncs(ctx, node)
	}
	set := func(ctx context.Context, delay time.Duration) error {
		return forEachNode(nodes, func(node string) error { return disks.SlowDisk(ctx, node, delay) })
	}
	return fault{
		detail:    fmt.Sprintf("%s, %v per sync", strings.Join(nodes, ","), delay.Round(time.Millisecond)),
		counts:    true,
		extension: maxQuiet,
		begin:     func(ctx context.Context) error { return set(ctx, delay) },
		effect: func(ctx context.Context) string {
			var more uint64
			for _, node := range nodes {
				more += disks.SlowSyncs(ctx, node) - before[node]
			}
			if more == 0 {
				return ""
			}
			return fmt.Sprintf("%d syncs waited", more)
		},
		heal: func(ctx context.Context) error {
			if err := set(ctx, 0); err != nil {
				return err
			}
			return n.view.allReady(ctx, nodes)
		},
	}
}

// failReads makes the reads of some nodes fail. A node with little data serves it from memory and
// may read nothing for a long time. Then one node is restarted, which reads its disk.
func (n *nemesis) failReads(ctx context.Context, nodes []string) fault {
	f := n.failDisk(ctx, nodes, engine.Unreadable)
	f.extension = 0
	f.fallback = func(ctx context.Context) string {
		disks, node := n.cluster.(Disks), nodes[0]
		before := disks.FailedWrites(ctx, node)
		if n.cluster.Restart(ctx, node) == nil || disks.FailedWrites(ctx, node) == before {
			return ""
		}
		return "reads of " + node + " failed, and it did not start"
	}
	return f
}

// failDisk makes the writes or the reads of some nodes fail. A node ends after a failed write, since it no
// longer knows what its disk holds. The heal repairs the disk and starts the node again.
func (n *nemesis) failDisk(ctx context.Context, nodes []string, failure engine.Failure) fault {
	disks, failing := n.cluster.(Disks), "writes"
	if failure == engine.Unreadable {
		failing = "reads"
	}
	before := map[string]uint64{}
	for _, node := range nodes {
		before[node] = disks.FailedWrites(ctx, node)
	}
	return fault{
		detail:    strings.Join(nodes, ","),
		counts:    true,
		extension: maxQuiet,
		begin: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error { return disks.FailDisk(ctx, node, failure) })
		},
		effect: func(ctx context.Context) string {
			var seen []string
			for _, node := range nodes {
				// A process that has ended cannot report its failed writes.
				switch {
				case disks.Ended(node) != nil:
					seen = append(seen, node+" ended")
				case disks.FailedWrites(ctx, node) > before[node]:
					seen = append(seen, failing+" of "+node+" failed")
				}
			}
			return strings.Join(seen, ", ")
		},
		heal: func(ctx context.Context) error {
			well := forEachNode(nodes, func(node string) error { return disks.FailDisk(ctx, node, "") })
			// A node that has already met a failure ends within this time.
			if err := sleep.For(ctx, pollInterval); err != nil {
				return err
			}
			return forEachNode(nodes, func(node string) error {
				if disks.Ended(node) != nil {
					if err := n.cluster.Restart(ctx, node); err != nil {
						return err
					}
				} else if well != nil {
					return well
				}
				return n.view.ready(ctx, node)
			})
		},
	}
}
