package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
)

// kill ends nodes as kill -9 does. The heal starts them again.
func (n *nemesis) kill(nodes []string) fault { return n.silence(nodes, n.cluster.Kill, n.startIfDown) }

// startIfDown starts a node again unless it answers.
func (n *nemesis) startIfDown(ctx context.Context, node string) error {
	if n.view.status(ctx, node) != nil {
		return nil
	}
	return n.cluster.Restart(ctx, node)
}

// pause pauses the processes of nodes. The heal resumes them.
func (n *nemesis) pause(nodes []string) fault {
	return n.silence(nodes, n.cluster.Pause, n.cluster.Resume)
}

// silence stops nodes, so that they do not answer. The heal lets them go on.
func (n *nemesis) silence(nodes []string, stop, resume func(ctx context.Context, node string) error) fault {
	return fault{
		detail: strings.Join(nodes, ","),
		begin: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error { return stop(ctx, node) })
		},
		effect: func(ctx context.Context) string { return n.view.noAnswers(ctx, nodes) },
		heal: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error {
				if err := resume(ctx, node); err != nil {
					return err
				}
				return n.view.ready(ctx, node)
			})
		},
	}
}

// Delay of the links while a leader is replaced, and how long it lasts after the election. The
// first entry of the new leader takes twice the delay.
const (
	successionDelay = 60 * time.Millisecond
	successionTime  = 600 * time.Millisecond // so that the first entry is committed
)

// succession kills a leader and delays every link at once. The next leader then leads for a while
// before it knows what its predecessor acknowledged last.
func (n *nemesis) succession(ctx context.Context, leader string) fault {
	f := n.kill([]string{leader})
	before := n.view.groups(ctx)
	dies, lives := f.begin, f.heal
	f.fallback = f.effect // the election may take longer than the fault lasts
	f.detail, f.healAfter = leader+", and every link delayed", successionTime
	f.begin = func(ctx context.Context) error {
		late := []link.Rule{{From: link.Any, To: link.Any, Delay: successionDelay}}
		return errors.Join(dies(ctx), n.cluster.SetFaults(ctx, late))
	}
	f.effect = func(ctx context.Context) string { return n.view.superseded(ctx, leader, before) }
	f.heal = func(ctx context.Context) error {
		return errors.Join(n.cluster.SetFaults(ctx, nil), lives(ctx), n.view.verifyLinks(ctx))
	}
	return f
}

// revive cuts a node off, lets it go on alone, kills it, and starts it again when the links are
// healed. No other node has heard of the writes that it acknowledged alone.
func (n *nemesis) revive(ctx context.Context, node string) fault {
	f := n.partition(ctx, []string{node})
	end := n.kill([]string{node})
	killed := false
	f.heal = func(ctx context.Context) error {
		if !killed {
			if err := end.begin(ctx); err != nil {
				return err
			}
			killed = true
		}
		return errors.Join(n.cluster.SetFaults(ctx, nil), end.heal(ctx), n.view.verifyLinks(ctx))
	}
	return f
}

// strandTime is how long the fault down lets each node take writes alone.
const strandTime = 300 * time.Millisecond

// down kills a node that has ap writes which no other node has. Clients prefer some nodes, so it cuts all
// links for a moment, and then kills the node that has taken the most writes. If none has, it kills drawn.
func (n *nemesis) down(drawn string) fault {
	killed := n.kill(nil)
	return fault{
		detail: "the node that takes the most writes",
		begin: func(ctx context.Context) error {
			var cuts []link.Rule
			for _, node := range n.view.nodes {
				cuts = append(cuts, between([]string{node}, n.view.without(node))...)
			}
			if err := n.runPhases(ctx, phase{cuts, strandTime}); err != nil {
				return err
			}
			killed = n.kill([]string{cmp.Or(n.view.furthestAhead(ctx), drawn)})
			return errors.Join(killed.begin(ctx), n.cluster.SetFaults(ctx, nil))
		},
		effect: func(ctx context.Context) string { return killed.effect(ctx) },
		heal: func(ctx context.Context) error {
			return errors.Join(n.cluster.SetFaults(ctx, nil), killed.heal(ctx), n.view.verifyLinks(ctx))
		},
	}
}

// PowerSupply is a cluster on which unsynced data survives a kill, but not a power cut. On other
// clusters it is lost in both cases.
type PowerSupply interface {
	// CutPower ends a node as Kill does, and removes unsynced data from its disk. lost is the
	// number of removed bytes.
	CutPower(ctx context.Context, name string) (lost int64, err error)
}

// power cuts the power of several nodes at once, which lose their unsynced data.
func (n *nemesis) power(nodes []string) fault {
	f := n.kill(nodes)
	supply, reportsLoss := n.cluster.(PowerSupply)
	silent, lost := f.effect, new(atomic.Int64)
	f.begin = func(ctx context.Context) error {
		defer func() { n.lost += lost.Load() }()
		return clusterstate.TryEach(nodes, func(node string) error {
			if !reportsLoss {
				return n.cluster.Kill(ctx, node)
			}
			bytes, err := supply.CutPower(ctx, node)
			lost.Add(bytes)
			return err
		})
	}
	f.effect = func(ctx context.Context) string {
		seen := silent(ctx)
		if seen != "" && reportsLoss {
			seen += fmt.Sprintf(", and %d unsynced bytes were lost", lost.Load())
		}
		return seen
	}
	f.heal = func(ctx context.Context) error {
		// No node is ready before a majority is back, so all of them start at the same time.
		started := clusterstate.TryEach(nodes, func(node string) error { return n.startIfDown(ctx, node) })
		return errors.Join(started, n.view.allReady(ctx, nodes))
	}
	return f
}

// outage cuts the power of all nodes.
func (n *nemesis) outage() fault {
	f := n.power(slices.Clone(n.view.nodes))
	f.detail = "all of " + f.detail
	return f
}

// restart shuts nodes down cleanly and starts them again, one after the other, as an upgrade does.
// Each node is ready before the next one is shut down.
func (n *nemesis) restart(ctx context.Context, nodes []string) fault {
	f := n.kill(nodes)
	f.detail = "one after the other " + f.detail
	before := map[string]uint64{}
	for _, node := range nodes {
		before[node] = n.view.status(ctx, node).GetStart()
	}
	f.begin = func(ctx context.Context) error {
		return forEachNode(nodes, func(node string) error {
			ctx, cancel := context.WithTimeout(ctx, healLimit)
			defer cancel()
			return n.cluster.Restart(ctx, node)
		})
	}
	f.effect = func(ctx context.Context) string {
		for _, node := range nodes {
			if n.view.status(ctx, node).GetStart() <= before[node] {
				return ""
			}
		}
		return strings.Join(nodes, ", ") + " were restarted"
	}
	return f
}

// Programs is a cluster whose nodes can run different programs.
type Programs interface {
	// RestartBy is like Restart, but the node runs the program at the given path until its next
	// start.
	RestartBy(ctx context.Context, program, name string) error
}

// upgrade restarts one node after the other with another program, on the data of its own one. The
// heal restarts them with their own program. In between, the cluster has both versions.
func (n *nemesis) upgrade(nodes []string) fault {
	programs, seen := n.cluster.(Programs), ""
	own := 0 // number of nodes that run their own program again
	return fault{
		detail: "one after the other " + strings.Join(nodes, ","),
		begin: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error {
				ctx, cancel := context.WithTimeout(ctx, healLimit)
				defer cancel()
				err := programs.RestartBy(ctx, n.program, node)
				if both := n.view.versions(ctx); len(both) > 1 {
					seen = strings.Join(both, " and ") + " responded at the same time"
				}
				return err
			})
		},
		effect: func(context.Context) string { return seen },
		heal: func(ctx context.Context) error {
			for ; own < len(nodes); own++ {
				if err := n.cluster.Restart(ctx, nodes[own]); err != nil {
					return err
				}
			}
			return n.view.allReady(ctx, nodes)
		},
	}
}
