package nemesis

import (
	"context"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
)

// The faults.
const (
	Partition = "partition"      // no traffic between two sides
	Isolate   = "isolate-leader" // a leader is cut off, or any node of ap keyspaces
	Ring      = "ring"           // each node hears a majority, and no two hear the same one
	OneWay    = "oneway"         // a minority receives nothing from the others, but they receive what it sends
	Away      = "away"           // one node is cut off for so long that the others may discard what it lacks
	Bridge    = "bridge"         // two halves are cut off from each other, and one node hears both
	Reset     = "reset"          // a partition whose connections fail with errors
	Delay     = "delay"          // links are late by varying times; this and the following faults affect all links, or one direction of some
	Jitter    = "jitter"         // links are late by a random time up to a maximum
	Loss      = "loss"           // links lose packets; streams send lost data again
	Duplicate = "duplicate"      // links deliver packets twice
	Reorder   = "reorder"        // packets overtake each other
	Bandwidth = "bandwidth"      // links have little bandwidth
	Matrix    = "matrix"         // the named links are cut
	Late      = "late"           // connections to a node deliver seconds late, after their senders have given them up
	ClientCut = "client-cut"     // clients are cut off from a minority, which still hears the other nodes

	Kill       = "kill"       // kill -9 of a minority, then a restart
	Zone       = "zone"       // a whole zone loses its power
	Power      = "power"      // all nodes lose their power at once, and their unsynced data
	Restart    = "restart"    // the nodes are shut down cleanly and started again, one after the other
	Pause      = "pause"      // SIGSTOP of a minority, then SIGCONT
	Succession = "succession" // a leader is killed, and every link is delayed from then on
	Down       = "down"       // a node is killed with writes that only it holds, and stays down for seconds
	Revive     = "revive"     // a node is cut off, killed, and started again when the links are healed

	DiskSlow  = "disk-slow"  // every sync of a minority takes longer
	DiskFull  = "disk-full"  // the disks of a minority are full, and the nodes end
	DiskError = "disk-error" // writes and syncs of a minority fail, and the nodes end
	DiskRead  = "disk-read"  // reads from the disks of a minority fail, and the nodes end
	LogLost   = "log-lost"   // a node's log files are deleted or emptied while it is down; it refuses to start, and a new node takes its place
	Torn      = "torn"       // a minority is killed in the middle of a write, so that only a part of it is on disk
	Corrupt   = "corrupt"    // bits on a node's disk are flipped while it is down; it ends, and a new node takes its place
	Stall     = "stall"      // a leader's disk hangs while it is cut off, so that it does not notice

	Skew   = "skew"       // the wall clocks of a minority are wrong by up to ten seconds
	Hours  = "skew-hours" // the wall clock of one node is wrong by hours
	Strobe = "strobe"     // a wall clock jumps ahead and back by seconds, many times a second
	Jump   = "jump"       // a node is cut off and restarted, with its clock set back

	Flood  = "flood"  // many open connections to a minority
	Memory = "memory" // a minority restarts with too little memory, and collects garbage constantly
	CPU    = "cpu"    // a minority runs only a part of the time, as on an overloaded host

	Upgrade = "upgrade" // the nodes run another program, one after the other, and then their own again

	Transfer   = "transfer"   // leaders transfer their groups to other members
	Membership = "membership" // a node leaves, and a new one takes its place
	Rebalance  = "rebalance"  // a node is added, a move to it is disturbed, and a node of that move is removed
	Wipe       = "wipe"       // a node and its disk are lost, and a new node takes its place
	Recover    = "recover"    // a majority is lost and the rest is recovered; then the lost nodes come back

	RecoverLossy    = "recover-lossy"    // as Recover, from nodes that lack acknowledged writes
	SnapshotRestore = "snapshot-restore" // the keyspaces are saved, and later set back to that state
	BackupRestore   = "backup-restore"   // the keyspaces are saved in a backup, and later deleted and restored, at times while a minority is down
	GroupLost       = "group-lost"       // all members of a group are killed, and it is recovered; they are replaced, or come back cut off

	Unmounted = "unmounted" // a node starts without its disk and bootstraps a new cluster; later it gets its disk back
	Backup    = "backup"    // a node starts on an old copy of its disk; later it gets its own disk back
	Clone     = "clone"     // a node hangs and is started from a copy of its disk; later the original wakes up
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
