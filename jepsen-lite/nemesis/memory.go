package nemesis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/sys/sleep"
)

// Hosts is a cluster whose nodes are separate processes, with separate memory.
type Hosts interface {
	// RestartWithin is like Restart, but the process tries to keep its memory below a number of
	// bytes until its next start.
	RestartWithin(ctx context.Context, bytes int64, name string) error
	// Collections returns how many garbage collections a node has run since it started.
	Collections(ctx context.Context, name string) (uint64, error)
}

const (
	memoryLimit = 4 << 20 // bytes; a node needs many times as much
	// A node with enough memory runs a few garbage collections per second at most.
	constantCollections = 20
	collectionInterval  = 500 * time.Millisecond
	// On a busy machine all nodes collect less often. There it is enough that a node collects this
	// many times more often than before.
	collectionGrowth = 4
	// minCollections is the lowest rate that can be measured: one collection in collectionInterval.
	minCollections = uint64(time.Second / collectionInterval)
)

// limitMemory restarts some nodes with less memory than they need. They then collect garbage
// constantly, which takes up to half of their processor time: Go's limit.
func (n *nemesis) limitMemory(ctx context.Context, nodes []string) fault {
	hosts := n.cluster.(Hosts)
	usual, _ := n.collectionRate(ctx, nodes[0]) // 0 if it is unknown
	starved := min(constantCollections, collectionGrowth*max(usual, minCollections))
	freed := 0
	return fault{
		detail: strings.Join(nodes, ","),
		begin: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error {
				ctx, cancel := context.WithTimeout(ctx, healLimit)
				defer cancel()
				return hosts.RestartWithin(ctx, memoryLimit, node)
			})
		},
		extension: maxQuiet,
		effect: func(ctx context.Context) string {
			for _, node := range nodes {
				if often, err := n.collectionRate(ctx, node); err == nil && often >= starved {
					return fmt.Sprintf("%s collected garbage %d times per second, compared with %d before", node, often, usual)
				}
			}
			return ""
		},
		heal: func(ctx context.Context) error {
			for ; freed < len(nodes); freed++ {
				if err := n.cluster.Restart(ctx, nodes[freed]); err != nil {
					return err
				}
			}
			return forEachNode(nodes, func(node string) error {
				often, err := n.collectionRate(ctx, node)
				if err == nil && often >= constantCollections {
					err = unhealed(fmt.Sprintf("it still collects garbage %d times per second", often))
				}
				return errors.Join(err, n.ready(ctx, node))
			})
		},
	}
}

// collectionRate returns how many garbage collections per second a node runs now.
func (n *nemesis) collectionRate(ctx context.Context, node string) (uint64, error) {
	hosts := n.cluster.(Hosts)
	first, err := hosts.Collections(ctx, node)
	if err == nil {
		err = sleep.For(ctx, collectionInterval)
	}
	if err != nil {
		return 0, err
	}
	second, err := hosts.Collections(ctx, node)
	return growth(first, second) * uint64(time.Second/collectionInterval), err
}
