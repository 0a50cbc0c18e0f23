package node

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/telemetry"
	"github.com/dialkv/dialkv/internal/server/node/internal/admin"
	"github.com/dialkv/dialkv/internal/server/node/internal/replicas"
	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/ap"
	"github.com/dialkv/dialkv/store/cp"
)

// A metric is a row in one of the tables below: its name, its help, and a function that reads its
// value for each request of /metrics. To add one:
//
//  1. Count the event where it happens, in a field that the row can read: of rpc.Traffic, of
//     cp.Figures or ap.Figures, of replicas.Counters or admin.Counters, or of the type metrics if a hook
//     reports it to the node. What the node has now, such as the number of its groups, needs no counter.
//  2. Add the row.
//  3. Add the line that TestThePageOfMetricsIsComplete then asks for to docs/metrics.md.

// nodeMetrics are the metrics of the node itself.
var nodeMetrics = []telemetry.Row[*scrape]{
	telemetry.Gauge("kv_node_not_ready_reasons", "How many reasons the node has not to be ready.",
		func(s *scrape) int { return s.reasons }),
	telemetry.Gauge("kv_node_draining", "1 if the node leads nothing any more, as it was told to.",
		func(s *scrape) float64 { return truth(s.node.placement.Draining()) }),
	telemetry.Gauge("kv_node_certificate_remaining_seconds", "Time until the node's certificate or its CA ends; absent without certificates.",
		func(s *scrape) float64 { left, ok := s.node.certLeft(); return ifKnown(left.Seconds(), ok) }),
	telemetry.Gauge("kv_node_backup_age_seconds", "Time since the last complete backup of the cluster began; absent before the first one.",
		func(s *scrape) float64 {
			began := s.node.catalog.LastBackup()
			return ifKnown(max(0, s.node.cfg.Clock().Sub(began).Seconds()), !began.IsZero())
		}),
	telemetry.Gauge("kv_node_members", "Nodes that gossip counts as alive, with this one.",
		func(s *scrape) int { return len(s.node.members.List()) }),
	telemetry.Gauge("kv_node_fault_rules", "Rules in force that cut or slow this node's links on purpose.",
		func(s *scrape) int { return len(s.node.endpoint.Rules().List()) }),
	telemetry.Gauge("kv_node_groups", "Groups of which the node holds a replica, or shall hold one.",
		func(s *scrape) int { return len(s.groups) }),
	telemetry.Gauge("kv_node_groups_unlisted", "Groups that are left out of the metrics by group, because there are too many.",
		func(s *scrape) int { return max(0, len(s.groups)-maxGroups) }),
	telemetry.Gauge("kv_node_requests_in_flight", "Reads and writes that are being served.",
		func(s *scrape) int64 { return s.node.traffic.Requests.Load() }),
	telemetry.Gauge("kv_node_streams", "Streams by which clients send many requests.",
		func(s *scrape) int64 { return s.node.traffic.Streams.Load() }),
	telemetry.Gauge("kv_node_buffer_bytes", "Memory for large requests that arrive and for answers that clients have not read.",
		func(s *scrape) int64 { return s.node.buffers.Used() }),
	telemetry.Gauge("kv_node_watches", "Watches that are open.",
		func(s *scrape) int64 { return s.node.traffic.Watches.Load() }),
	telemetry.Gauge("kv_node_peer_streams", "Streams that other nodes have opened to replicas here.",
		func(s *scrape) int64 { return s.node.traffic.PeerStreams.Load() }),
	telemetry.Gauge("kv_node_connections", "Connections that are open, of clients and between nodes, either way.",
		func(s *scrape) int { return s.node.endpoint.Connections() }),
	telemetry.Counter("kv_node_output_dropped_lines_total", "Lines for stderr that were dropped, because they were not read or could not be written.",
		func(s *scrape) uint64 { return s.node.cfg.DroppedLines() }),
}

// balanceMetrics are the metrics of balancing.
var balanceMetrics = []telemetry.Row[*Node]{
	telemetry.Gauge("kv_node_balance_paused", "1 if an operator has paused balancing.",
		func(n *Node) float64 { return truth(n.catalog.BalancingPaused()) }),
	telemetry.Gauge("kv_node_balance_running_moves", "Moves of replicas in progress in the cluster; only at the catalog's leader.",
		func(n *Node) float64 { p := n.balancer.Progress(); return ifKnown(float64(p.GetRunning()), p != nil) }),
	telemetry.Gauge("kv_node_balance_planned_moves", "Moves of replicas that have not begun; only at the catalog's leader.",
		func(n *Node) float64 { p := n.balancer.Progress(); return ifKnown(float64(p.GetPlanned()), p != nil) }),
	telemetry.Counter("kv_node_balance_moves_total", "Moves of replicas that this node began for balance.",
		func(n *Node) uint64 { return n.balancer.Begun() }),
}

// storageMetrics are the metrics of the node's storage.
var storageMetrics = []telemetry.Row[*scrape]{
	telemetry.Gauge("kv_node_disk_used_bytes", "Size of the files in the data directory.",
		func(s *scrape) uint64 { return s.disk.Bytes }),
	telemetry.Gauge("kv_node_disk_free_bytes", "What is left of the disk they are on; absent where nobody can say.",
		func(s *scrape) float64 { return ifKnown(float64(s.disk.Disk.Free), s.disk.Disk.Total > 0) }),
	telemetry.Gauge("kv_node_disk_size_bytes", "Size of that disk, without what is reserved for root.",
		func(s *scrape) float64 { return ifKnown(float64(s.disk.Disk.Total), s.disk.Disk.Total > 0) }),
	telemetry.Counter("kv_node_log_written_bytes_total", "Written to the storage's log.",
		func(s *scrape) uint64 { return s.disk.Written }),
	telemetry.Gauge("kv_node_memtable_bytes", "In memory, to be written to tables on disk.",
		func(s *scrape) uint64 { return s.disk.MemTable }),
	telemetry.Gauge("kv_node_memory_keyspaces_bytes", "What keyspaces with durability memory hold.",
		func(s *scrape) uint64 { return s.memory.Bytes + s.memory.MemTable }),
	telemetry.Counter("kv_node_storage_reads_total", "Searches for a key in the storage, and rows that scans have stepped over.",
		func(s *scrape) uint64 { return s.disk.Reads }),
	telemetry.Counter("kv_node_cache_hits_total", "Blocks of tables that were found in the cache.",
		func(s *scrape) uint64 { return s.disk.Hits }),
	telemetry.Counter("kv_node_cache_misses_total", "Blocks of tables that had to be read.",
		func(s *scrape) uint64 { return s.disk.Misses }),
	telemetry.Gauge("kv_node_compaction_debt_bytes", "What is to be compacted, an estimate.",
		func(s *scrape) uint64 { return s.disk.Debt }),
	telemetry.Gauge("kv_node_level0_sublevels", "Layers of tables that are not compacted yet; writes are stopped at twelve.",
		func(s *scrape) int { return s.disk.Sublevels }),
	telemetry.Counter("kv_node_write_stalls_total", "How often writes were stopped until something was flushed or compacted.",
		func(s *scrape) uint64 { return s.disk.Stalls }),
}

// cpMetrics are the metrics of each replica of a cp group.
var cpMetrics = []telemetry.Row[cpGroup]{
	telemetry.Gauge("kv_node_raft_leader", "1 if this replica leads its group.",
		func(g cpGroup) float64 { return truth(g.Role == "leader") }, perGroup...),
	telemetry.Gauge("kv_node_raft_leader_known", "1 if the replica knows a leader of its group.",
		func(g cpGroup) float64 { return truth(g.Leader != "") }, perGroup...),
	telemetry.Gauge("kv_node_raft_term", "The term the replica is at.",
		func(g cpGroup) uint64 { return g.Term }, perGroup...),
	telemetry.Gauge("kv_node_raft_last_index", "Index of the last entry in the replica's log.",
		func(g cpGroup) uint64 { return g.Last }, perGroup...),
	telemetry.Gauge("kv_node_raft_commit_index", "Index up to which the replica knows the log to be committed.",
		func(g cpGroup) uint64 { return g.Commit }, perGroup...),
	telemetry.Gauge("kv_node_raft_applied_index", "Index of the last entry in the replica's state.",
		func(g cpGroup) uint64 { return g.Applied }, perGroup...),
	telemetry.Gauge("kv_node_raft_last_contact_seconds", "How long ago a replica that does not lead heard its leader.",
		func(g cpGroup) float64 { return ifKnown(g.Heard.Seconds(), g.Followed) }, perGroup...),
	telemetry.Counter("kv_node_raft_entries_total", "Log entries that this replica proposed as leader.",
		func(g cpGroup) uint64 { return g.Entries }, perGroup...),
	telemetry.Counter("kv_node_raft_commands_total", "Commands in those entries.",
		func(g cpGroup) uint64 { return g.Commands }, perGroup...),
	telemetry.Gauge("kv_node_raft_queue_bytes", "Commands that wait to be proposed.",
		func(g cpGroup) int64 { return g.Queued }, perGroup...),
	telemetry.Counter("kv_node_read_index_rounds_total", "Read-index rounds that the replica ran.",
		func(g cpGroup) uint64 { return g.Rounds }, perGroup...),
	telemetry.Counter("kv_node_read_index_failed_total", "Of those, the ones that confirmed no leader.",
		func(g cpGroup) uint64 { return g.Failed }, perGroup...),
	telemetry.Counter("kv_node_read_index_reads_total", "Reads, and questions of other replicas, that those rounds served.",
		func(g cpGroup) uint64 { return g.Reads }, perGroup...),
}

// apMetrics are the metrics of each replica of an ap group.
var apMetrics = []telemetry.Row[apGroup]{
	telemetry.Gauge("kv_node_ap_writes", "Writes that the replica has, with those that were superseded or lost since.",
		func(g apGroup) uint64 { return g.Revision }, perGroup...),
	telemetry.Gauge("kv_node_ap_staleness_seconds", "How old the replica's state is at most, by what all members have proved; absent while one was never heard.",
		func(g apGroup) float64 { return ifKnown(g.Age.Seconds(), g.Proved) }, perGroup...),
	telemetry.Gauge("kv_node_ap_actors", "Actors that the replica's vector names: lives of replicas that took writes.",
		func(g apGroup) int { return g.Actors }, perGroup...),
	telemetry.Gauge("kv_node_ap_closed_actors", "Actors that have ended and were closed.",
		func(g apGroup) int { return g.Closed }, perGroup...),
	telemetry.Gauge("kv_node_ap_open_actors", "Actors with writes that are not closed yet; they accumulate while a member is away.",
		func(g apGroup) int { return g.Open }, perGroup...),
	telemetry.Gauge("kv_node_ap_token_actors", "Actors that session tokens list one by one.",
		func(g apGroup) int { return g.Listed }, perGroup...),
	telemetry.Gauge("kv_node_ap_queue_bytes", "Writes that wait to be applied.",
		func(g apGroup) int64 { return g.Queued }, perGroup...),
	telemetry.Counter("kv_node_ap_emptied_total", "In memory: how often the end of its process emptied the replica.",
		func(g apGroup) uint64 { return g.Emptied }, perGroup...),
	telemetry.Gauge("kv_node_ap_lost_writes", "In memory: writes that the replica held and that are gone, at least.",
		func(g apGroup) uint64 { return g.Lost }, perGroup...),
}

// keyspaceMetrics are the metrics of each keyspace that has a replica on the node.
var keyspaceMetrics = []telemetry.Row[keyspaceSize]{
	telemetry.Gauge("kv_node_keyspace_bytes", "Current keys and values in the node's replicas of the keyspace, without logs and history.",
		func(k keyspaceSize) uint64 { return k.bytes }, "keyspace"),
	telemetry.Gauge("kv_node_keyspace_quota_bytes", "Quota of the whole keyspace; 0 if it has none.",
		func(k keyspaceSize) uint64 { return k.quota }, "keyspace"),
}

// eventMetrics count what has happened since the node began.
var eventMetrics = []telemetry.Row[*metrics]{
	telemetry.Counter("kv_node_raft_leader_losses_total", "How often a replica here ceased to know a leader.",
		func(m *metrics) uint64 { return m.replicas.Leaderless.Losses() }),
	telemetry.Counter("kv_node_raft_leaderless_seconds_total", "How long replicas here knew no leader, all together.",
		func(m *metrics) float64 { return m.replicas.Leaderless.Took().Seconds() }),
	telemetry.Counter("kv_node_panics_total", "Requests that ended because the code that served them failed; each is a bug.",
		func(m *metrics) uint64 { return m.panics.Load() }),
	telemetry.Counter("kv_node_ap_commits_total", "Batches of writes that were committed, over all groups.",
		func(m *metrics) uint64 { return m.replicas.APCommits.Load() }),
	telemetry.Counter("kv_node_ap_committed_writes_total", "Writes in those batches, own and of peers.",
		func(m *metrics) uint64 { return m.replicas.APWrites.Load() }),
	telemetry.Counter("kv_node_ap_commit_seconds_total", "How long those commits took, all together.",
		func(m *metrics) float64 { return time.Duration(m.replicas.APCommitTime.Load()).Seconds() }),
	telemetry.Counter("kv_node_ap_snapshots_sent_total", "Snapshots that were sent to peers behind the log.",
		func(m *metrics) uint64 { return m.replicas.SnapshotsSent.Load() }),
	telemetry.Counter("kv_node_ap_snapshots_merged_total", "Snapshots of peers that were merged.",
		func(m *metrics) uint64 { return m.replicas.SnapshotsMerged.Load() }),
	telemetry.Counter("kv_node_scrubs_total", "Replicas that were digested for a scrub.",
		func(m *metrics) uint64 { return m.admin.Scrubs.Load() }),
	telemetry.Counter("kv_node_scrub_unreadable_rows_total", "Rows that scrubs found not to read as they were written.",
		func(m *metrics) uint64 { return m.admin.UnreadableRows.Load() }),
}

// These metrics have labels of their own, or are not read from a single value.
var (
	readyMetric   = telemetry.Define("gauge", "kv_node_ready", "1 if the node serves, as /readyz says.")
	infoMetric    = telemetry.Define("gauge", "kv_node_info", "1; what the node is stands in the labels.", "node", "cluster", "zone", "version")
	backlogMetric = telemetry.Define("gauge", "kv_node_ap_backlog_writes", "Of the writes that are here, those that a peer has not confirmed to hold.", "keyspace", "group", "peer")
	stalledMetric = telemetry.Define("gauge", "kv_node_ap_stalled_seconds", "How long the replica has received none of the writes that a reachable peer has and it lacks; absent for unreachable peers.", "keyspace", "group", "peer")
	lostMetric    = telemetry.Define("gauge", "kv_node_group_lost", "1 for a group of the cluster of which gossip counts no replica as alive, or whose recovery is not finished; absent for others.", perGroup...)
	sizeMetric    = telemetry.Define("gauge", "kv_node_group_bytes", "Current keys and values in the replica, without logs and history.", perGroup...)
	fsyncsMetric  = telemetry.Define("histogram", "kv_node_fsync_seconds", "Syncs of the storage's log.")
)

// metrics are the metrics of a node, with the counts of what was reported to it.
type metrics struct {
	requests *telemetry.Requests
	limited  telemetry.Limited
	replicas replicas.Counters
	admin    admin.Counters
	panics   atomic.Uint64
}

// scrape is what the metrics of a node are read from.
type scrape struct {
	node         *Node
	reasons      int // why the node is not ready
	groups       []replicas.State
	disk, memory engine.Figures
}

type keyspaceSize struct{ bytes, quota uint64 }

type cpGroup struct {
	store.Status
	cp.Figures
}

type apGroup struct {
	store.Status
	ap.Figures
}

// perGroup are the labels of cpMetrics and apMetrics.
var perGroup = []string{"keyspace", "group"}

// maxGroups limits the groups with metrics of their own. Their IDs decide which are left out.
const maxGroups = 512

// collect puts the values of all metrics. While the node belongs to no cluster, it has only counts.
func (n *Node) collect(out telemetry.Scrape) {
	if n.joined.Load() {
		n.collectState(out)
	} else {
		out.Put(readyMetric, 0)
	}
	n.metrics.requests.Collect(out)
	n.metrics.limited.Collect(out)
	telemetry.Read(out, eventMetrics, n.metrics)
}

func (n *Node) collectState(out telemetry.Scrape) {
	s := &scrape{node: n, groups: n.replicas.States(n.catalog.Topology()), disk: n.engine.Figures(), memory: n.replicas.MemoryFigures()}
	if health := n.Health(); !health.Ready { // the reasons of a ready node are only warnings
		s.reasons = len(health.Reasons)
	}
	out.Put(readyMetric, truth(s.reasons == 0))
	out.Put(infoMetric, 1, n.cfg.Node, n.member.Identity().Cluster, n.cfg.Zone, Version())
	telemetry.Read(out, nodeMetrics, s)
	telemetry.Read(out, balanceMetrics, n)
	telemetry.Read(out, storageMetrics, s)
	out.PutHistogram(fsyncsMetric, s.disk.Syncs.Count, s.disk.Syncs.Took.Seconds(), s.disk.Syncs.Within)
	for _, g := range s.groups[:min(len(s.groups), maxGroups)] {
		n.collectGroup(out, g)
	}
	n.collectLost(out)
	n.collectKeyspaces(out)
	keyspaces := n.Topology().Keyspaces
	n.metrics.requests.Keep(func(name string) bool {
		return slices.ContainsFunc(keyspaces, func(k shard.Keyspace) bool { return k.Name == name })
	})
	n.metrics.replicas.Leaderless.Keep(func(id store.GroupID) bool {
		return slices.ContainsFunc(s.groups, func(g replicas.State) bool { return g.Status.Group == id })
	})
}

func (n *Node) collectKeyspaces(out telemetry.Scrape) {
	sizes := make(map[uint64]uint64)
	for id, r := range n.replicas.All() {
		sizes[id.Keyspace] += r.Size()
	}
	for _, k := range n.catalog.Topology().Keyspaces {
		if bytes, hosted := sizes[k.ID]; hosted {
			telemetry.Read(out, keyspaceMetrics, keyspaceSize{bytes, k.Quota}, k.Name)
		}
	}
}

// collectLost puts the first maxGroups lost groups. It asks nobody, so it relies on gossip.
func (n *Node) collectLost(out telemetry.Scrape) {
	alive, lost := make(map[string]bool), 0
	for _, m := range n.members.List() {
		alive[m.Name] = true
	}
	for _, k := range n.catalog.Topology().Keyspaces {
		for s := uint32(0); s < k.Groups && lost < maxGroups; s++ {
			if k.Move(s).Recovering || !slices.ContainsFunc(k.Serving(s), func(node string) bool { return alive[node] }) {
				out.Put(lostMetric, 1, k.Name, store.GroupID{Keyspace: k.ID, Shard: s}.String())
				lost++
			}
		}
	}
}

func (n *Node) collectGroup(out telemetry.Scrape, g replicas.State) {
	replica, open := n.replicas.Find(g.Status.Group)
	labels := []string{g.Keyspace, g.Status.Group.String()}
	if open {
		out.Put(sizeMetric, float64(replica.Size()), labels...)
	}
	switch r := replica.(type) {
	case replicas.CP:
		telemetry.Read(out, cpMetrics, cpGroup{g.Status, r.Figures()}, labels...)
	case replicas.AP:
		telemetry.Read(out, apMetrics, apGroup{g.Status, r.Figures()}, labels...)
		for peer, stalled := range r.Stalled() {
			out.Put(stalledMetric, stalled.Seconds(), append(labels, peer)...)
		}
		for peer, writes := range g.Status.Backlog {
			out.Put(backlogMetric, float64(writes), append(labels, peer)...)
		}
	}
}

func truth(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// ifKnown returns the value, or NaN if it is not known. The metric is then absent.
func ifKnown(value float64, known bool) float64 {
	if !known {
		return math.NaN()
	}
	return value
}
