package nemesis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

// partition cuts the links between one side and all other nodes, in both directions.
func (n *nemesis) partition(ctx context.Context, side []string) fault {
	return n.cut(ctx, link.FormatPartition(side, n.view.without(side...)), n.view.isolateSide(side))
}

// oneWay drops everything that the other nodes send to one side. What the side sends arrives, so
// its requests are carried out and the answers are lost.
func (n *nemesis) oneWay(ctx context.Context, side []string) fault {
	others := n.view.without(side...)
	return n.cut(ctx, strings.Join(others, ",")+"->"+strings.Join(side, ","), between(others, side))
}

// bridge cuts the links between one half and the others, except for one node that hears both.
func (n *nemesis) bridge(ctx context.Context, bridge string, half []string) fault {
	others := n.view.without(append(half, bridge)...)
	detail := link.FormatPartition(half, others) + " around " + bridge
	return n.cut(ctx, detail, between(half, others), between(others, half))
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

// cut returns a fault that sets link rules. Its effect is the traffic that they have held
// back. Its heal removes all rules, and verifies that the links work again.
func (n *nemesis) cut(ctx context.Context, detail string, rules ...[]link.Rule) fault {
	before := n.view.linkFaults(ctx)
	return fault{
		detail:    detail,
		counts:    true,
		extension: maxQuiet,
		begin: func(ctx context.Context) error {
			if mutant.SkipLinkFaults {
				return nil
			}
			return n.cluster.SetFaults(ctx, slices.Concat(rules...))
		},
		effect: func(ctx context.Context) string { return cutEffect(before, n.view.linkFaults(ctx)) },
		heal: func(ctx context.Context) error {
			return errors.Join(n.cluster.SetFaults(ctx, nil), n.view.verifyLinks(ctx))
		},
	}
}

// reset is like partition, but connections fail with errors, as if the host refused them.
func (n *nemesis) reset(ctx context.Context, side []string) fault {
	rules := n.view.isolateSide(side)
	for i := range rules {
		rules[i].Action = link.Reset
	}
	return n.cut(ctx, link.FormatPartition(side, n.view.without(side...)), rules)
}

// isolate cuts off the leader of a group for long enough that the others elect a new one. If no
// node leads, as in ap keyspaces, owner is the node drawn for the step.
func (n *nemesis) isolate(ctx context.Context, owner string) fault {
	before := n.view.groups(ctx)
	f := n.partition(ctx, []string{owner})
	held := f.effect
	f.effect = func(ctx context.Context) string {
		seen := held(ctx)
		if follower := n.view.superseded(ctx, owner, before); seen != "" && follower != "" {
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
	rules, err := parseLinks(n.links, n.view.nodes)
	f := n.cut(ctx, n.links, rules)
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
	delay := n.dice.randomTime(minDelay, maxDelay)
	return n.shaped(ctx, nodes, link.Rule{Delay: delay, Jitter: delay / 2})
}

// jitter delays links by a random time up to a maximum. Data sent on one connection may overtake
// data sent on another.
func (n *nemesis) jitter(ctx context.Context, nodes []string) fault {
	most := n.dice.randomTime(2*minDelay, 2*maxDelay)
	return n.shaped(ctx, nodes, link.Rule{Delay: most / 2, Jitter: most / 2})
}

// loss makes links lose a fraction of their traffic.
func (n *nemesis) loss(ctx context.Context, nodes []string) fault {
	part := n.dice.randomShare(minLoss, maxLoss)
	return n.shaped(ctx, nodes, link.Rule{Loss: part})
}

// duplicate delivers packets twice. It does not affect streams, on which only a caller repeats
// data, after a missing answer.
func (n *nemesis) duplicate(ctx context.Context, nodes []string) fault {
	part := n.dice.randomShare(minShare, maxShare)
	return n.shaped(ctx, nodes, link.Rule{Duplicate: part})
}

// reorder delivers packets out of order. It does not affect streams, which keep their order. Only
// different streams can overtake each other, which jitter tests.
func (n *nemesis) reorder(ctx context.Context, nodes []string) fault {
	part := n.dice.randomShare(minShare, maxShare)
	return n.shaped(ctx, nodes, link.Rule{Reorder: part})
}

// bandwidth limits the bandwidth of each connection.
func (n *nemesis) bandwidth(ctx context.Context, nodes []string) fault {
	rate := minBandwidth + n.dice.rng.Int64N(maxBandwidth-minBandwidth)
	return n.shaped(ctx, nodes, link.Rule{Bandwidth: rate})
}

// shaped makes links worse without cutting them.
func (n *nemesis) shaped(ctx context.Context, nodes []string, rule link.Rule) fault {
	before := n.view.linkFaults(ctx)
	links, rules := n.dice.directed(nodes, rule)
	f := n.cut(ctx, links+": "+rule.Describe(), rules)
	f.effect = func(ctx context.Context) string {
		var more uint64
		for node, f := range n.view.linkFaults(ctx) {
			if b := before[node]; b != nil {
				more = max(more, growth(b.GetDelayed()+b.GetHeld(), f.GetDelayed()+f.GetHeld()))
			}
		}
		if more == 0 {
			return ""
		}
		return fmt.Sprintf("it delayed or dropped at least %d network operations", more)
	}
	return f
}

// growth returns how much a counter has grown. A counter below its earlier value has started again
// at 0, with a new process.
func growth(before, now uint64) uint64 {
	if now < before {
		return now
	}
	return now - before
}

// ClientLinks is a cluster whose clients have their own links to its nodes.
type ClientLinks interface {
	// SetClientFaults replaces the rules of these links, and no others. The rules name the clients
	// link.Client; nil heals.
	SetClientFaults(rules []link.Rule) error
	// HeldOfClients returns how many reads, writes and dials of clients were held back so far.
	HeldOfClients() uint64
}

// clientCut cuts the links between clients and some nodes. The nodes still hear each other, so none
// is considered failed, and the clients have to detect the cut themselves.
func (n *nemesis) clientCut(nodes []string) fault {
	outside, client := n.cluster.(ClientLinks), []string{link.Client}
	before := outside.HeldOfClients()
	return fault{
		detail:    link.FormatPartition([]string{"clients"}, nodes),
		counts:    true,
		extension: maxQuiet,
		begin: func(context.Context) error {
			return outside.SetClientFaults(slices.Concat(between(client, nodes), between(nodes, client)))
		},
		effect: func(context.Context) string {
			held := outside.HeldOfClients()
			if held == before {
				return ""
			}
			return fmt.Sprintf("it blocked %d network operations of clients", held-before)
		},
		heal: func(ctx context.Context) error {
			if err := outside.SetClientFaults(nil); err != nil {
				return err
			}
			held := outside.HeldOfClients()
			if err := sleep.For(ctx, 4*pollInterval); err != nil {
				return err
			}
			if outside.HeldOfClients() != held {
				return unhealed("links of clients still hold traffic back")
			}
			return nil
		},
	}
}
