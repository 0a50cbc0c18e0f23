package nemesis

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
)

// kind describes one fault.
type kind struct {
	name   string
	nodes  int           // minimum size of the cluster
	on     target        // which nodes are drawn
	slot   time.Duration // minimum slot if above leastSlot, to leave time for an election or a start
	hold   float64       // minimum hold, as a fraction of slot
	links  bool          // uses link rules
	pauses bool          // pauses nodes
	needs  func(Cluster) bool
	make   func(n *nemesis, ctx context.Context, s Step) fault
}

// target determines which nodes are drawn for a fault.
type target int

const (
	aMinority target = iota
	one
	theLeader     // or any node, if there is no leader
	sides         // with any Shape
	leaderOrFew   // the leader, or a minority
	bridgeAndHalf // the bridge comes first
	aThird        // never a majority
	everyNode     // in random order
)

func disks(c Cluster) bool       { _, ok := c.(Disks); return ok }
func clocks(c Cluster) bool      { _, ok := c.(Clocks); return ok }
func clientPorts(c Cluster) bool { _, ok := c.(ClientPorts); return ok }
func members(c Cluster) bool     { _, ok := c.(Members); return ok }
func clients(c Cluster) bool     { _, ok := c.(ClientLinks); return ok }
func hosts(c Cluster) bool       { _, ok := c.(Hosts); return ok }
func programs(c Cluster) bool    { _, ok := c.(Programs); return ok }
func mounts(c Cluster) bool      { _, ok := c.(Mounts); return ok }
func clones(c Cluster) bool      { _, ok := c.(Clones); return ok }
func replaceable(c Cluster) bool { return disks(c) && members(c) }
func recoverable(c Cluster) bool { _, ok := c.(Recoverer); return ok && disks(c) }
func callable(c Cluster) bool    { _, ok := c.(Callable); return ok }
func setsBack(c Cluster) bool    { _, ok := c.(Inspector); return ok && recoverable(c) && callable(c) }
func shaped(c Cluster) bool      { _, silent := c.(Kernel); return !silent }
func stallable(c Cluster) bool   { return disks(c) && shaped(c) }

var kinds = []kind{
	{name: Partition, nodes: 2, on: sides, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.partition(ctx, n.leading(ctx, s)) }},
	{name: OneWay, nodes: 2, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.oneWay(ctx, s.Nodes) }},
	{name: Away, nodes: 2, on: one, slot: 16 * time.Second, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.partition(ctx, s.Nodes) }},
	{name: Bridge, nodes: 3, on: bridgeAndHalf, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.bridge(ctx, s.Nodes[0], s.Nodes[1:]) }},
	{name: Kill, nodes: 3, on: leaderOrFew, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.kill(n.leading(ctx, s)) }},
	{name: Pause, nodes: 3, pauses: true, make: func(n *nemesis, _ context.Context, s Step) fault { return n.pause(s.Nodes) }},
	{name: Reset, nodes: 2, on: sides, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.reset(ctx, n.leading(ctx, s)) }},
	{name: Delay, nodes: 2, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.delay(ctx, s.Nodes) }},
	{name: Power, nodes: 1, slot: 4 * time.Second, make: func(n *nemesis, _ context.Context, _ Step) fault { return n.outage() }},
	{name: DiskSlow, nodes: 2, needs: disks, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.slowDisk(ctx, s.Nodes) }},
	{name: Skew, nodes: 2, needs: clocks, make: func(n *nemesis, _ context.Context, s Step) fault { return n.skew(s.Nodes, minSkew, maxSkew) }},
	{name: Stall, nodes: 3, on: theLeader, slot: 4 * time.Second, hold: 0.73, links: true, needs: stallable, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.stall(ctx, n.leading(ctx, s)[0]) }},
	{name: Succession, nodes: 3, on: theLeader, slot: 6 * time.Second, hold: 0.73, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.succession(ctx, n.leading(ctx, s)[0]) }},
	{name: Transfer, nodes: 2, on: one, make: func(n *nemesis, ctx context.Context, _ Step) fault { return n.transfer(ctx) }},
	{name: Membership, nodes: 2, on: one, slot: 4 * time.Second, needs: members, make: func(n *nemesis, _ context.Context, s Step) fault { return n.membership(s.Nodes[0]) }},
	{name: Revive, nodes: 3, on: one, slot: 8 * time.Second, hold: 0.6, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.revive(ctx, s.Nodes[0]) }},
	{name: Jump, nodes: 3, on: one, slot: 8 * time.Second, hold: 0.6, links: true, needs: clocks, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.jump(ctx, s.Nodes[0], s.Hold) }},
	{name: Wipe, nodes: 3, on: one, slot: 8 * time.Second, needs: members, make: func(n *nemesis, _ context.Context, s Step) fault { return n.wipe(s.Nodes[0]) }},
	{name: Restart, nodes: 3, on: everyNode, slot: 12 * time.Second, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.restart(ctx, s.Nodes) }},
	{name: Isolate, nodes: 3, on: theLeader, slot: 4 * time.Second, hold: 0.73, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.isolate(ctx, n.leading(ctx, s)[0]) }},
	{name: Ring, nodes: 4, on: everyNode, links: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.ring(ctx, s.Nodes) }},
	{name: Zone, nodes: 3, on: aThird, slot: 4 * time.Second, make: func(n *nemesis, _ context.Context, s Step) fault { return n.power(s.Nodes) }},
	// The hold is long, so that the node has to write while its disk fails.
	{name: DiskFull, nodes: 3, slot: 4 * time.Second, hold: 0.73, needs: disks, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.failDisk(ctx, s.Nodes, engine.Full) }},
	{name: DiskError, nodes: 3, slot: 4 * time.Second, hold: 0.73, needs: disks, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.failDisk(ctx, s.Nodes, engine.Broken) }},
	{name: Loss, nodes: 2, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.loss(ctx, s.Nodes) }},
	{name: Jitter, nodes: 2, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.jitter(ctx, s.Nodes) }},
	{name: Duplicate, nodes: 2, slot: 4 * time.Second, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.duplicate(ctx, s.Nodes) }},
	{name: Reorder, nodes: 2, slot: 4 * time.Second, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.reorder(ctx, s.Nodes) }},
	{name: Bandwidth, nodes: 2, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.bandwidth(ctx, s.Nodes) }},
	{name: Matrix, nodes: 2, links: true, make: func(n *nemesis, ctx context.Context, _ Step) fault { return n.matrix(ctx) }},
	{name: Flood, nodes: 2, slot: 2 * time.Second, needs: clientPorts, make: func(n *nemesis, _ context.Context, s Step) fault { return n.flood(s.Nodes) }},
	{name: Torn, nodes: 3, slot: 2 * time.Second, needs: disks, make: func(n *nemesis, _ context.Context, s Step) fault { return n.torn(s.Nodes) }},
	{name: Corrupt, nodes: 3, on: one, slot: 8 * time.Second, needs: replaceable, make: func(n *nemesis, _ context.Context, s Step) fault { return n.corrupt(s.Nodes[0], s.Hold) }},
	{name: ClientCut, nodes: 2, needs: clients, make: func(n *nemesis, _ context.Context, s Step) fault { return n.clientCut(s.Nodes) }},
	{name: CPU, nodes: 3, slot: 2 * time.Second, pauses: true, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.limitCPU(ctx, s.Nodes) }},
	{name: Memory, nodes: 3, slot: 6 * time.Second, needs: hosts, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.limitMemory(ctx, s.Nodes) }},
	{name: Upgrade, nodes: 3, on: everyNode, slot: 12 * time.Second, needs: programs, make: func(n *nemesis, _ context.Context, s Step) fault { return n.upgrade(s.Nodes) }},
	{name: Unmounted, nodes: 3, on: one, slot: 10 * time.Second, hold: 0.4, links: true, needs: mounts, make: func(n *nemesis, _ context.Context, s Step) fault { return n.unmounted(s.Nodes[0]) }},
	{name: Backup, nodes: 3, on: one, slot: 12 * time.Second, hold: 0.4, links: true, needs: mounts, make: func(n *nemesis, _ context.Context, s Step) fault { return n.backup(s.Nodes[0], s.Hold) }},
	{name: Strobe, nodes: 2, on: one, slot: 2 * time.Second, needs: clocks, make: func(n *nemesis, _ context.Context, s Step) fault { return n.strobe(s.Nodes[0]) }},
	{name: Late, nodes: 3, on: one, slot: 18 * time.Second, hold: 0.71, links: true, needs: shaped, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.late(ctx, s.Nodes[0]) }},
	{name: DiskRead, nodes: 3, slot: 6 * time.Second, hold: 0.6, needs: mounts, make: func(n *nemesis, ctx context.Context, s Step) fault { return n.failReads(ctx, s.Nodes) }},
	{name: LogLost, nodes: 3, on: one, slot: 12 * time.Second, hold: 0.4, links: true, needs: replaceable, make: func(n *nemesis, _ context.Context, s Step) fault { return n.logLost(s.Nodes[0], s.Hold) }},
	{name: Hours, nodes: 3, on: one, slot: 6 * time.Second, needs: clocks, make: func(n *nemesis, _ context.Context, s Step) fault { return n.skew(s.Nodes, minHours, maxHours) }},
	{name: Recover, nodes: 3, on: one, slot: 14 * time.Second, hold: 0.5, links: true, needs: recoverable, make: func(n *nemesis, _ context.Context, s Step) fault { return n.recoverFrom(s.Nodes[0]) }},
	{name: Down, nodes: 3, on: one, slot: 10 * time.Second, hold: 0.7, links: true, make: func(n *nemesis, _ context.Context, s Step) fault { return n.down(s.Nodes[0]) }},
	{name: Rebalance, nodes: 3, on: one, slot: 12 * time.Second, links: true, needs: members, make: func(n *nemesis, _ context.Context, _ Step) fault { return n.rebalance() }},
	{name: RecoverLossy, nodes: 3, slot: 16 * time.Second, needs: setsBack, make: func(n *nemesis, _ context.Context, s Step) fault { return n.recoverWithLoss(s.Nodes) }},
	{name: SnapshotRestore, nodes: 1, slot: 10 * time.Second, needs: callable, make: func(n *nemesis, _ context.Context, _ Step) fault { return n.restore(n.saveSnapshots, nil) }},
	{name: BackupRestore, nodes: 1, slot: 10 * time.Second, links: true, needs: callable, make: func(n *nemesis, _ context.Context, s Step) fault { return n.restoreFromBackup(s.Nodes) }},
	{name: GroupLost, nodes: 3, slot: 16 * time.Second, links: true, needs: callable, make: func(n *nemesis, ctx context.Context, _ Step) fault { return n.groupLost(ctx) }},
	{name: Clone, nodes: 3, on: one, slot: 12 * time.Second, hold: 0.4, links: true, needs: clones, make: func(n *nemesis, _ context.Context, s Step) fault { return n.clone(s.Nodes[0], s.Hold) }},
}

// Names lists the faults. Parse also accepts "none", for a run without faults.
var Names = func() (names []string) {
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return names
}()

// kindOf returns the kind of a fault. The name must be one of Names.
func kindOf(name string) kind {
	return kinds[slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })]
}

// Wipes reports whether a fault destroys a disk, and with it the data that no other node has.
func Wipes(fault string) bool { return fault == Wipe || fault == Corrupt || fault == LogLost }

// Restores reports whether a fault sets keyspaces back, and so loses acknowledged writes.
func Restores(fault string) bool {
	return fault == RecoverLossy || fault == SnapshotRestore || fault == BackupRestore || fault == GroupLost
}

// Crashes reports whether a fault ends nodes before they can write buffered data to disk.
func Crashes(fault string) bool {
	return Wipes(fault) || slices.Contains([]string{Kill, Zone, Power, Succession, Revive, Down, Jump, Unmounted, Backup, Clone, Torn, DiskFull, DiskError, DiskRead, Recover, RecoverLossy, BackupRestore, GroupLost, Rebalance}, fault)
}
