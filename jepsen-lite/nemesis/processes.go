package nemesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/link"
)

// kill ends nodes as kill -9 does. The heal starts them again.
func (n *nemesis) kill(nodes []string) fault {
	return n.silence(nodes, n.cluster.Kill, func(ctx context.Context, node string) error {
		if n.status(ctx, node) != nil {
			return nil
		}
		return n.cluster.Restart(ctx, node)
	})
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
		effect: func(ctx context.Context) string { return n.noAnswers(ctx, nodes) },
		heal: func(ctx context.Context) error {
			return forEachNode(nodes, func(node string) error {
				if err := resume(ctx, node); err != nil {
					return err
				}
				return n.ready(ctx, node)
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
	before := n.groups(ctx)
	dies, lives := f.begin, f.heal
	f.fallback = f.effect // the election may take longer than the fault lasts
	f.detail, f.healAfter = leader+", and every link delayed", successionTime
	f.begin = func(ctx context.Context) error {
		late := []link.Rule{{From: link.Any, To: link.Any, Delay: successionDelay}}
		return errors.Join(dies(ctx), n.cluster.SetFaults(ctx, late))
	}
	f.effect = func(ctx context.Context) string { return n.superseded(ctx, leader, before) }
	f.heal = func(ctx context.Context) error {
		return errors.Join(n.cluster.SetFaults(ctx, nil), lives(ctx), n.verifyLinks(ctx))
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
		return errors.Join(n.cluster.SetFaults(ctx, nil), end.heal(ctx), n.verifyLinks(ctx))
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
			for _, node := range n.nodes {
				cuts = append(cuts, between([]string{node}, n.without(node))...)
			}
			if err := n.runPhases(ctx, phase{cuts, strandTime}); err != nil {
				return err
			}
			killed = n.kill([]string{cmp.Or(n.furthestAhead(ctx), drawn)})
			return errors.Join(killed.begin(ctx), n.cluster.SetFaults(ctx, nil))
		},
		effect: func(ctx context.Context) string { return killed.effect(ctx) },
		heal: func(ctx context.Context) error {
			return errors.Join(n.cluster.SetFaults(ctx, nil), killed.heal(ctx), n.verifyLinks(ctx))
		},
	}
}

// furthestAhead returns the node whose ap replicas have the most writes that another replica lacks, or ""
// if all are equal.
func (n *nemesis) furthestAhead(ctx context.Context) (best string) {
	held := map[string]map[string]uint64{} // writes by group and node
	for _, node := range n.nodes {
		for _, r := range n.status(ctx, node).GetReplicas() {
			if r.GetMode() != "ap" {
				continue
			}
			if held[r.GetGroup()] == nil {
				held[r.GetGroup()] = map[string]uint64{}
			}
			held[r.GetGroup()][node] = r.GetRevision()
		}
	}
	ahead := map[string]uint64{}
	for _, byNode := range held {
		least := slices.Min(slices.Collect(maps.Values(byNode)))
		for node, writes := range byNode {
			ahead[node] += writes - least
		}
	}
	for _, node := range n.nodes {
		if ahead[node] > ahead[best] {
			best = node
		}
	}
	return best
}

// PowerSupply is a cluster on which unsynced data survives a kill, but not a power cut. On other
// clusters it is lost in both cases.
type PowerSupply interface {
	// CutPower ends a node as Kill does, and removes unsynced data from its disk. lost is the
	// number of removed bytes.
	CutPower(ctx context.Context, name string) (lost int64, err error)
}

// Mains is an alias of PowerSupply.
//
// Deprecated: Use PowerSupply.
type Mains = PowerSupply

// power cuts the power of several nodes at once, which lose their unsynced data.
func (n *nemesis) power(nodes []string) fault {
	f := n.kill(nodes)
	supply, reportsLoss := n.cluster.(PowerSupply)
	silent, lost := f.effect, new(atomic.Int64)
	f.begin = func(ctx context.Context) error {
		defer func() { n.result.Lost += lost.Load() }()
		return concurrently(nodes, func(node string) error {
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
		started := concurrently(nodes, func(node string) error {
			if n.status(ctx, node) != nil {
				return nil
			}
			return n.cluster.Restart(ctx, node)
		})
		return errors.Join(started, n.allReady(ctx, nodes))
	}
	return f
}

// concurrently calls do for all nodes at the same time, and returns all errors.
func concurrently(nodes []string, do func(node string) error) error {
	var wait sync.WaitGroup
	errs := make([]error, len(nodes))
	for i, node := range nodes {
		wait.Go(func() { errs[i] = do(node) })
	}
	wait.Wait()
	return errors.Join(errs...)
}

// outage cuts the power of all nodes.
func (n *nemesis) outage() fault {
	f := n.power(slices.Clone(n.nodes))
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
		before[node] = n.status(ctx, node).GetStart()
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
			if n.status(ctx, node).GetStart() <= before[node] {
				return ""
			}
		}
		return strings.Join(nodes, ", ") + " were restarted"
	}
	return f
}
