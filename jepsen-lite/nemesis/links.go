package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// partition cuts the links between one side and all other nodes, in both directions.
func (n *nemesis) partition(ctx context.Context, side []string) fault {
	others := n.without(side...)
	return n.cut(ctx, link.FormatPartition(side, others), between(side, others), between(others, side))
}

// oneWay drops everything that the other nodes send to one side. What the side sends arrives, so
// its requests are carried out and the answers are lost.
func (n *nemesis) oneWay(ctx context.Context, side []string) fault {
	others := n.without(side...)
	return n.cut(ctx, strings.Join(others, ",")+"->"+strings.Join(side, ","), between(others, side))
}

// bridge cuts the links between one half and the others, except for one node that hears both.
func (n *nemesis) bridge(ctx context.Context, bridge string, half []string) fault {
	others := n.without(append(half, bridge)...)
	detail := link.FormatPartition(half, others) + " around " + bridge
	return n.cut(ctx, detail, between(half, others), between(others, half))
}

func (n *nemesis) without(side ...string) []string {
	return slices.DeleteFunc(slices.Clone(n.nodes), func(node string) bool { return slices.Contains(side, node) })
}

// between returns rules that drop all traffic from the nodes in from to those in to.
func between(from, to []string) []link.Rule {
	var rules []link.Rule
	for _, f := range from {
		for _, t := range to {
			rules = append(rules, link.Rule{From: f, To: t, Action: link.Hole})
		}
	}
	return rules
}

// cut sets link rules. The heal removes all rules.
func (n *nemesis) cut(ctx context.Context, detail string, rules ...[]link.Rule) fault {
	before := n.linkFaults(ctx)
	return fault{
		detail:    detail,
		counts:    true,
		extension: maxQuiet,
		begin: func(ctx context.Context) error {
			if mutant.M20 {
				return nil
			}
			return n.cluster.SetFaults(ctx, slices.Concat(rules...))
		},
		effect: func(ctx context.Context) string { return cutEffect(before, n.linkFaults(ctx)) },
		heal: func(ctx context.Context) error {
			return errors.Join(n.cluster.SetFaults(ctx, nil), n.verifyLinks(ctx))
		},
	}
}

// reset is like partition, but connections fail with errors, as if the host refused them.
func (n *nemesis) reset(ctx context.Context, side []string) fault {
	others := n.without(side...)
	rules := slices.Concat(between(side, others), between(others, side))
	for i := range rules {
		rules[i].Action = link.Reset
	}
	return n.cut(ctx, link.FormatPartition(side, others), rules)
}

// isolate cuts off the leader of a group for long enough that the others elect a new one. If no
// node leads, as in ap keyspaces, owner is the node drawn for the step.
func (n *nemesis) isolate(ctx context.Context, owner string) fault {
	before := n.groups(ctx)
	f := n.partition(ctx, []string{owner})
	held := f.effect
	f.effect = func(ctx context.Context) string {
		seen := held(ctx)
		if follower := n.superseded(ctx, owner, before); seen != "" && follower != "" {
			seen += "; " + follower
		}
		return seen
	}
	return f
}

// ring cuts all links except those to the nearest neighbours in a ring of all nodes. Each node
// hears a majority, and no two nodes hear the same one.
func (n *nemesis) ring(ctx context.Context, ring []string) fault {
	near := (len(ring)/2 + 1) / 2 // neighbours on each side, which are a majority with the node itself
	var rules []link.Rule
	for i, from := range ring {
		for j, to := range ring {
			if apart := max(i, j) - min(i, j); min(apart, len(ring)-apart) > near {
				rules = append(rules, between([]string{from}, []string{to})...)
			}
		}
	}
	return n.cut(ctx, strings.Join(ring, "-")+"-"+ring[0], rules)
}

// matrix cuts the links named in the Config.
func (n *nemesis) matrix(ctx context.Context) fault {
	rules, err := n.cfg.matrix(n.nodes)
	f := n.cut(ctx, n.cfg.Links, rules)
	if err != nil { // a named node has left
		f.begin = func(context.Context) error { return err }
	}
	return f
}

// Ranges of the link faults: delays, and fractions of the traffic that they affect.
const (
	minDelay = 20 * time.Millisecond
	maxDelay = 80 * time.Millisecond
	minLoss  = 0.05
	maxLoss  = 0.3
	minShare = 0.5 // for duplicate and reorder, since packets are few
	maxShare = 0.9

	minBandwidth int64 = 32 << 10 // bytes per second
	maxBandwidth int64 = 256 << 10
)

// delay delays links by a drawn time, give or take half of it.
func (n *nemesis) delay(ctx context.Context, nodes []string) fault {
	delay := n.randomTime(minDelay, maxDelay)
	return n.shaped(ctx, nodes, link.Rule{Delay: delay, Jitter: delay / 2})
}

// jitter delays links by a random time up to a maximum. Data sent on one connection may overtake
// data sent on another.
func (n *nemesis) jitter(ctx context.Context, nodes []string) fault {
	most := n.randomTime(2*minDelay, 2*maxDelay)
	return n.shaped(ctx, nodes, link.Rule{Delay: most / 2, Jitter: most / 2})
}

// loss makes links lose a fraction of their traffic.
func (n *nemesis) loss(ctx context.Context, nodes []string) fault {
	part := n.randomShare(minLoss, maxLoss)
	return n.shaped(ctx, nodes, link.Rule{Loss: part})
}

// duplicate delivers packets twice. It does not affect streams, on which only a caller repeats
// data, after a missing answer.
func (n *nemesis) duplicate(ctx context.Context, nodes []string) fault {
	part := n.randomShare(minShare, maxShare)
	return n.shaped(ctx, nodes, link.Rule{Duplicate: part})
}

// reorder delivers packets out of order. It does not affect streams, which keep their order. Only
// different streams can overtake each other, which jitter tests.
func (n *nemesis) reorder(ctx context.Context, nodes []string) fault {
	part := n.randomShare(minShare, maxShare)
	return n.shaped(ctx, nodes, link.Rule{Reorder: part})
}

// bandwidth limits the bandwidth of each connection.
func (n *nemesis) bandwidth(ctx context.Context, nodes []string) fault {
	rate := minBandwidth + n.rng.Int64N(maxBandwidth-minBandwidth)
	return n.shaped(ctx, nodes, link.Rule{Bandwidth: rate})
}

// randomShare draws the fraction of the traffic that a fault affects.
func (n *nemesis) randomShare(least, most float64) float64 {
	return least + (most-least)*n.rng.Float64()
}

// shaped makes links worse without cutting them.
func (n *nemesis) shaped(ctx context.Context, nodes []string, rule link.Rule) fault {
	before := n.linkFaults(ctx)
	links, rules := n.directed(nodes, rule)
	f := n.cut(ctx, links+": "+rule.Describe(), rules)
	f.effect = func(ctx context.Context) string {
		var more uint64
		for node, f := range n.linkFaults(ctx) {
			if b := before[node]; b != nil {
				more = max(more, growth(b.GetDelayed()+b.GetHeld(), f.GetDelayed()+f.GetHeld()))
			}
		}
		if more == 0 {
			return ""
		}
		return fmt.Sprintf("one node delayed or dropped %d reads, writes and packets", more)
	}
	return f
}

// directed draws where the rule applies: on every link, on the links to some nodes, or on the links
// from them.
func (n *nemesis) directed(nodes []string, rule link.Rule) (links string, rules []link.Rule) {
	way := n.rng.IntN(3)
	if way == 0 {
		nodes = []string{link.Any}
	}
	for _, node := range nodes {
		rule.From, rule.To = link.Any, node
		if way == 2 {
			rule.From, rule.To = node, link.Any
		}
		rules = append(rules, rule)
	}
	names := strings.Join(nodes, ",")
	return []string{"every link", "links to " + names, "links from " + names}[way], rules
}

// growth returns how much a counter has grown. A counter below its earlier value has started again
// at 0, with a new process.
func growth(before, now uint64) uint64 {
	if now < before {
		return now
	}
	return now - before
}

// randomTime returns a random duration between least and most.
func (n *nemesis) randomTime(least, most time.Duration) time.Duration {
	return least + time.Duration(n.rng.Int64N(int64(most-least)))
}
