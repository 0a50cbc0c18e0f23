package clienttest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/store"
)

// The names of faults in a history.
const (
	faultPartition = "partition"
	faultOneWay    = "oneway"
	faultDelay     = "delay"
	faultKill      = "kill"
	faultNarrow    = "narrow"
	faultUplink    = "uplink"
	faultMTU       = "mtu"
	faultFirewall  = "firewall"
	faultSlowDisk  = "slow-disk"
)

// Cut creates a network partition: in Cut("n1|n2,n3") the two sides cannot reach each other. Every node must be named
// once. It replaces earlier partitions. Messages between the sides get no error: they wait, as in a network that drops
// packets, and arrive after Heal. With an arrow, as in Cut("n1->n2"), it adds a cut of those links, which lasts until Heal.
func (c *Cluster) Cut(sides string) {
	c.t.Helper()
	if strings.Contains(sides, "->") {
		c.degrade(faultOneWay, sides, "", link.Rule{Action: link.Hole})
		return
	}
	cuts, err := link.ParsePartition(sides, c.Nodes())
	c.must(err)
	c.cuts = cuts
	c.log.EndFaults(faultPartition, "")
	c.log.BeginFault(faultPartition, sides)
	c.setRules()
}

// Isolate partitions a node from all others, in addition to earlier partitions.
func (c *Cluster) Isolate(node string) {
	c.t.Helper()
	c.known(node)
	c.cuts = append(c.cuts, link.Isolate(node, c.Nodes())...)
	others := slices.DeleteFunc(c.Nodes(), func(other string) bool { return other == node })
	c.log.BeginFault(faultPartition, node+"|"+strings.Join(others, ","))
	c.setRules()
}

// Slow adds a delay to links: "n1->n2" is one direction, "n1<->n2" both, "n1,n2,n3" all among them,
// and "*" all. Links to clients do not change.
func (c *Cluster) Slow(links string, delay time.Duration) {
	c.t.Helper()
	c.degrade(faultDelay, links, fmt.Sprint(" by ", delay), link.Rule{Delay: delay})
}

// Narrow limits the bandwidth of each connection on links, which are named as for Slow.
func (c *Cluster) Narrow(links string, bytesPerSecond int64) {
	c.t.Helper()
	if bytesPerSecond <= 0 {
		c.t.Fatalf("clienttest: the bandwidth is %d bytes per second; it must be positive", bytesPerSecond)
	}
	c.degrade(faultNarrow, links, fmt.Sprint(" to ", bytesPerSecond, " B/s"), link.Rule{Bandwidth: bytesPerSecond})
}

// degrade applies a rule to links, and records the fault.
func (c *Cluster) degrade(fault, links, detail string, rule link.Rule) {
	c.t.Helper()
	pairs, err := link.ParseLinks(links, c.Nodes())
	c.must(err)
	for _, p := range pairs {
		rule.From, rule.To = p.From, p.To
		c.slow = append(c.slow, rule)
	}
	c.log.BeginFault(fault, links+detail)
	c.setRules()
}

// SlowDisk adds a delay to each sync of a running node's log, like the faults slow-disk and disk-slow.
func (c *Cluster) SlowDisk(node string, delay time.Duration) {
	c.t.Helper()
	if delay <= 0 {
		c.t.Fatalf("clienttest: the disk delay is %v; it must be positive", delay)
	}
	c.must(c.nodes.SlowDisk(c.t.Context(), node, delay))
	c.log.BeginFault(faultSlowDisk, fmt.Sprint(node, " by ", delay))
}

// Heal removes all network and disk faults. The cluster then needs a moment: see Settle. Stopped nodes
// stay stopped.
func (c *Cluster) Heal() {
	c.t.Helper()
	c.cuts, c.slow = nil, nil
	for _, fault := range []string{faultPartition, faultOneWay, faultDelay, faultNarrow, faultUplink, faultMTU, faultFirewall, faultSlowDisk} {
		c.log.EndFaults(fault, "")
	}
	for _, node := range c.Nodes() {
		c.must(c.nodes.SlowDisk(c.t.Context(), node, 0))
	}
	c.setRules()
}

func (c *Cluster) setRules() {
	c.t.Helper()
	c.must(c.nodes.SetFaults(c.t.Context(), slices.Concat(c.cuts, c.slow)))
}

// Stop shuts a node down gracefully: it transfers its leaderships and finishes its requests. Its disk stays for
// Restart.
func (c *Cluster) Stop(node string) {
	c.t.Helper()
	c.must(c.nodes.Stop(c.t.Context(), node))
}

// Kill crashes a node like a power failure: data that was not synced to its disk is lost.
func (c *Cluster) Kill(node string) {
	c.t.Helper()
	c.log.BeginFault(faultKill, node)
	c.must(c.nodes.Kill(c.t.Context(), node))
}

// Restart starts a node again with the data on its disk, and returns when it serves, for which it
// must reach the others. A running node is stopped first. If most nodes are down, use RestartAll.
func (c *Cluster) Restart(node string) {
	c.t.Helper()
	ctx, cancel := c.patient()
	defer cancel()
	c.must(c.nodes.Restart(ctx, node))
	c.log.EndFaults(faultKill, node)
}

// RestartAll stops all running nodes, starts every node again with the data on its disk, and returns when all serve,
// for which they must reach each other. For a power failure of the whole cluster, Kill each node first.
func (c *Cluster) RestartAll() {
	c.t.Helper()
	ctx, cancel := c.patient()
	defer cancel()
	c.must(c.nodes.RestartAll(ctx))
	c.log.EndFaults(faultKill, "")
}

// Add adds a node to the cluster and returns its name when it serves. Earlier partitions do not apply to it.
func (c *Cluster) Add() string {
	c.t.Helper()
	ctx, cancel := c.patient()
	defer cancel()
	node, err := c.nodes.Add(ctx, "")
	c.must(err)
	return node
}

func (c *Cluster) known(node string) {
	c.t.Helper()
	if !slices.Contains(c.Nodes(), node) {
		c.must(&store.Error{Code: store.Invalid, Msg: fmt.Sprintf("there is no node %q", node), Try: "one of " + strings.Join(c.Nodes(), ", ")})
	}
}
