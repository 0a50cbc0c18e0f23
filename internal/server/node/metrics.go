package node

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/telemetry"
	"github.com/dialkv/dialkv/internal/observe/window"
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
	telemetry.Gauge("kv_node_not_ready_reasons", "Failing readiness checks.",
		func(s *scrape) int { return s.reasons }),
	telemetry.Gauge("kv_node_draining", "1 if the node is drained.",
		func(s *scrape) float64 { return truth(s.node.placement.Draining()) }),
	telemetry.Gauge("kv_node_certificate_remaining_seconds", "Time until the node's certificate or CA expires; absent without TLS.",
		func(s *scrape) float64 { left, ok := s.node.certLeft(); return ifKnown(left.Seconds(), ok) }),
	telemetry.Gauge("kv_node_backup_age_seconds", "Time since the last complete backup started; absent before the first.",
		func(s *scrape) float64 {
			began := s.node.catalog.LastBackup()
			return ifKnown(max(0, s.node.cfg.Clock().Sub(began).Seconds()), !began.IsZero())
		}),
	telemetry.Gauge("kv_node_members", "Live nodes according to gossip, including this one.",
		func(s *scrape) int { return len(s.node.members.List()) }),
	telemetry.Gauge("kv_node_fault_rules", "Active injected network faults.",
		func(s *scrape) int { return len(s.node.endpoint.Rules().List()) }),
	telemetry.Gauge("kv_node_groups", "Groups held by or assigned to the node.",
		func(s *scrape) int { return len(s.groups) }),
	telemetry.Gauge("kv_node_groups_unlisted", "Groups omitted from per-group metrics.",
		func(s *scrape) int { return max(0, len(s.groups)-maxGroups) }),
	telemetry.Gauge("kv_node_requests_in_flight", "Requests in progress.",
		func(s *scrape) int64 { return s.node.traffic.Requests.Load() }),
	telemetry.Gauge("kv_node_streams", "Multiplexed client streams.",
		func(s *scrape) int64 { return s.node.traffic.Streams.Load() }),
	telemetry.Gauge("kv_node_buffer_bytes", "Memory for large incoming requests and unread responses.",
		func(s *scrape) int64 { return s.node.buffers.Used() }),
	telemetry.Gauge("kv_node_watches", "Open watches.",
		func(s *scrape) int64 { return s.node.traffic.Watches.Load() }),
	telemetry.Gauge("kv_node_peer_streams", "Incoming peer streams.",
		func(s *scrape) int64 { return s.node.traffic.PeerStreams.Load() }),
	telemetry.Gauge("kv_node_connections", "Open client and peer connections.",
		func(s *scrape) int { return s.node.endpoint.Connections() }),
	telemetry.Gauge("kv_node_forwarded_connections", "Client connections that the node is forwarding to other nodes.",
		func(s *scrape) int64 { return s.node.endpoint.Forwarded() }),
	telemetry.Counter("kv_node_output_dropped_lines_total", "Log lines dropped because stderr was blocked or failed.",
		func(s *scrape) uint64 { return s.node.cfg.DroppedLines() }),
}

// balanceMetrics are the metrics of balancing.
var balanceMetrics = []telemetry.Row[*Node]{
	telemetry.Gauge("kv_node_balance_paused", "1 if balancing is paused.",
		func(n *Node) float64 { return truth(n.catalog.BalancingPaused()) }),
	telemetry.Gauge("kv_node_balance_running_moves", "Replica moves in progress; only on the catalog leader.",
		func(n *Node) float64 { p := n.balancer.Progress(); return ifKnown(float64(p.GetRunning()), p != nil) }),
	telemetry.Gauge("kv_node_balance_planned_moves", "Pending replica moves; only on the catalog leader.",
		func(n *Node) float64 { p := n.balancer.Progress(); return ifKnown(float64(p.GetPlanned()), p != nil) }),
	telemetry.Counter("kv_node_balance_moves_total", "Balancing moves started by this node.",
		func(n *Node) uint64 { return n.balancer.Begun() }),
}

// storageMetrics are the metrics of the node's storage.
var storageMetrics = []telemetry.Row[*scrape]{
	telemetry.Gauge("kv_node_disk_used_bytes", "Size of the data directory.",
		func(s *scrape) uint64 { return s.disk.Bytes }),
	telemetry.Gauge("kv_node_disk_free_bytes", "Free disk space; absent if unknown.",
		func(s *scrape) float64 { return ifKnown(float64(s.disk.Disk.Free), s.disk.Disk.Total > 0) }),
	telemetry.Gauge("kv_node_disk_size_bytes", "Disk capacity, excluding space reserved for root.",
		func(s *scrape) float64 { return ifKnown(float64(s.disk.Disk.Total), s.disk.Disk.Total > 0) }),
	telemetry.Counter("kv_node_log_written_bytes_total", "Bytes written to the write-ahead log.",
		func(s *scrape) uint64 { return s.disk.Written }),
	telemetry.Gauge("kv_node_memtable_bytes", "Size of the memtables.",
		func(s *scrape) uint64 { return s.disk.MemTable }),
	telemetry.Gauge("kv_node_memory_keyspaces_bytes", "Size of in-memory keyspaces.",
		func(s *scrape) uint64 { return s.memory.Bytes + s.memory.MemTable }),
	telemetry.Counter("kv_node_storage_reads_total", "Key lookups and scanned rows.",
		func(s *scrape) uint64 { return s.disk.Reads }),
	telemetry.Counter("kv_node_cache_hits_total", "Block cache hits.",
		func(s *scrape) uint64 { return s.disk.Hits }),
	telemetry.Counter("kv_node_cache_misses_total", "Block cache misses.",
		func(s *scrape) uint64 { return s.disk.Misses }),
	telemetry.Gauge("kv_node_compaction_debt_bytes", "Estimated compaction backlog.",
		func(s *scrape) uint64 { return s.disk.Debt }),
	telemetry.Gauge("kv_node_level0_sublevels", "Level 0 sublevels; writes stall at twelve.",
		func(s *scrape) int { return s.disk.Sublevels }),
	telemetry.Counter("kv_node_write_stalls_total", "Write stalls waiting for a flush or compaction.",
		func(s *scrape) uint64 { return s.disk.Stalls }),
	telemetry.Gauge("kv_node_recent_write_stalls", "Write stalls in the last 5 minutes.",
		func(s *scrape) uint64 { return s.disk.RecentStalls }),
	telemetry.Gauge("kv_node_recent_fsync_seconds", "Mean of the last 16 fsyncs without the slowest; 0 if there were fewer than 3 in the last 5 minutes.",
		func(s *scrape) float64 { return s.disk.MeanSync.Seconds() }),
}

// cpMetrics are the metrics of each replica of a cp group.
var cpMetrics = []telemetry.Row[cpGroup]{
	telemetry.Gauge("kv_node_raft_leader", "1 if the replica is the leader.",
		func(g cpGroup) float64 { return truth(g.Role == "leader") }, perGroup...),
	telemetry.Gauge("kv_node_raft_leader_known", "1 if the replica knows a leader.",
		func(g cpGroup) float64 { return truth(g.Leader != "") }, perGroup...),
	telemetry.Gauge("kv_node_raft_term", "Current term.",
		func(g cpGroup) uint64 { return g.Term }, perGroup...),
	telemetry.Gauge("kv_node_raft_last_index", "Last log index.",
		func(g cpGroup) uint64 { return g.Last }, perGroup...),
	telemetry.Gauge("kv_node_raft_commit_index", "Commit index.",
		func(g cpGroup) uint64 { return g.Commit }, perGroup...),
	telemetry.Gauge("kv_node_raft_applied_index", "Applied index.",
		func(g cpGroup) uint64 { return g.Applied }, perGroup...),
	telemetry.Gauge("kv_node_raft_last_contact_seconds", "Time since a follower heard from its leader.",
		func(g cpGroup) float64 { return ifKnown(g.Heard.Seconds(), g.Followed) }, perGroup...),
	telemetry.Counter("kv_node_raft_entries_total", "Log entries proposed.",
		func(g cpGroup) uint64 { return g.Entries }, perGroup...),
	telemetry.Counter("kv_node_raft_commands_total", "Commands in proposed entries.",
		func(g cpGroup) uint64 { return g.Commands }, perGroup...),
	telemetry.Gauge("kv_node_raft_queue_bytes", "Commands waiting to be proposed.",
		func(g cpGroup) int64 { return g.Queued }, perGroup...),
	telemetry.Gauge("kv_node_write_sessions", "Write sessions of clients; at the limit, the longest idle ones expire.",
		func(g cpGroup) uint64 { return g.Sessions }, perGroup...),
	telemetry.Gauge("kv_node_raft_commit_stalled_seconds", "Time without progress of the leader's uncommitted entries.",
		func(g cpGroup) float64 { return g.stalls.Commit.Seconds() }, perGroup...),
	telemetry.Gauge("kv_node_raft_disk_stalled_seconds", "Time for which the disk has finished no pending write.",
		func(g cpGroup) float64 { return g.stalls.Disk.Seconds() }, perGroup...),
	telemetry.Counter("kv_node_read_index_rounds_total", "Read-index rounds.",
		func(g cpGroup) uint64 { return g.Rounds }, perGroup...),
	telemetry.Counter("kv_node_read_index_failed_total", "Read-index rounds that confirmed no leader.",
		func(g cpGroup) uint64 { return g.Failed }, perGroup...),
	telemetry.Counter("kv_node_read_index_reads_total", "Reads and follower requests served by read-index rounds.",
		func(g cpGroup) uint64 { return g.Reads }, perGroup...),
}

// apMetrics are the metrics of each replica of an ap group.
var apMetrics = []telemetry.Row[apGroup]{
	telemetry.Gauge("kv_node_ap_writes", "Writes known to the replica, including superseded and lost ones.",
		func(g apGroup) uint64 { return g.Revision }, perGroup...),
	telemetry.Gauge("kv_node_ap_staleness_seconds", "Upper bound on staleness; absent until every member has responded.",
		func(g apGroup) float64 { return ifKnown(g.Age.Seconds(), g.Proved) }, perGroup...),
	telemetry.Gauge("kv_node_ap_actors", "Actors (replica incarnations that accepted writes) in the version vector.",
		func(g apGroup) int { return g.Actors }, perGroup...),
	telemetry.Gauge("kv_node_ap_closed_actors", "Closed actors.",
		func(g apGroup) int { return g.Closed }, perGroup...),
	telemetry.Gauge("kv_node_ap_open_actors", "Actors with writes that are not closed; they accumulate while a member is down.",
		func(g apGroup) int { return g.Open }, perGroup...),
	telemetry.Gauge("kv_node_ap_token_actors", "Actors listed individually in session tokens.",
		func(g apGroup) int { return g.Listed }, perGroup...),
	telemetry.Gauge("kv_node_ap_queue_bytes", "Writes waiting to be applied.",
		func(g apGroup) int64 { return g.Queued }, perGroup...),
	telemetry.Counter("kv_node_ap_emptied_total", "Times a restart emptied the in-memory replica.",
		func(g apGroup) uint64 { return g.Emptied }, perGroup...),
	telemetry.Gauge("kv_node_ap_lost_writes", "Lower bound on writes lost by the in-memory replica.",
		func(g apGroup) uint64 { return g.Lost }, perGroup...),
}

// keyspaceMetrics are the metrics of each keyspace that has a replica on the node.
var keyspaceMetrics = []telemetry.Row[keyspaceSize]{
	telemetry.Gauge("kv_node_keyspace_bytes", "Current keys and values in local replicas, excluding logs and history.",
		func(k keyspaceSize) uint64 { return k.bytes }, "keyspace"),
	telemetry.Gauge("kv_node_keyspace_quota_bytes", "Keyspace quota, or 0 for none.",
		func(k keyspaceSize) uint64 { return k.quota }, "keyspace"),
}

// eventMetrics count what has happened since the node began, or recently.
var eventMetrics = []telemetry.Row[*metrics]{
	telemetry.Counter("kv_node_raft_leader_losses_total", "Times a local replica lost its leader, excluding planned transfers.",
		func(m *metrics) uint64 { return m.replicas.Leaderless.Losses() }),
	telemetry.Gauge("kv_node_recent_leader_losses", "Most leaders that one local replica lost in the last 5 minutes.",
		func(m *metrics) uint64 { return m.replicas.Leaderless.RecentLosses() }),
	telemetry.Counter("kv_node_raft_leaderless_seconds_total", "Time without a leader, summed over local replicas.",
		func(m *metrics) float64 { return m.replicas.Leaderless.Took().Seconds() }),
	telemetry.Counter("kv_node_panics_total", "Panics in request handlers; each is a bug.",
		func(m *metrics) uint64 { return m.panics.Total() }),
	telemetry.Gauge("kv_node_recent_panics", "Panics in the last 5 minutes.",
		func(m *metrics) uint64 { return m.panics.Recent() }),
	telemetry.Counter("kv_node_ap_commits_total", "Committed write batches.",
		func(m *metrics) uint64 { return m.replicas.APCommits.Load() }),
	telemetry.Counter("kv_node_ap_committed_writes_total", "Committed writes, local and replicated.",
		func(m *metrics) uint64 { return m.replicas.APWrites.Load() }),
	telemetry.Counter("kv_node_ap_commit_seconds_total", "Time spent committing.",
		func(m *metrics) float64 { return time.Duration(m.replicas.APCommitTime.Load()).Seconds() }),
	telemetry.Counter("kv_node_ap_snapshots_sent_total", "Snapshots sent to lagging peers.",
		func(m *metrics) uint64 { return m.replicas.SnapshotsSent.Load() }),
	telemetry.Counter("kv_node_ap_snapshots_merged_total", "Peer snapshots merged.",
		func(m *metrics) uint64 { return m.replicas.SnapshotsMerged.Load() }),
	telemetry.Counter("kv_node_scrubs_total", "Replicas scrubbed.",
		func(m *metrics) uint64 { return m.admin.Scrubs.Load() }),
	telemetry.Counter("kv_node_scrub_unreadable_rows_total", "Corrupt rows found by scrubs.",
		func(m *metrics) uint64 { return m.admin.UnreadableRows.Load() }),
}

// These metrics have labels of their own, or are not read from a single value.
var (
	readyMetric    = telemetry.Define("gauge", "kv_node_ready", "1 if /readyz succeeds.")
	infoMetric     = telemetry.Define("gauge", "kv_node_info", "Always 1; the labels describe the node.", "node", "cluster", "zone", "version")
	backlogMetric  = telemetry.Define("gauge", "kv_node_ap_backlog_writes", "Writes that the peer has not confirmed; absent if it is alive but disconnected.", "keyspace", "group", "peer")
	stalledMetric  = telemetry.Define("gauge", "kv_node_ap_stalled_seconds", "Time without receiving any missing write from the peer; absent if it is unreachable.", "keyspace", "group", "peer")
	streamMetric   = telemetry.Define("gauge", "kv_node_ap_disconnected_seconds", "Time without a replication stream from a peer that gossip lists as alive; otherwise absent.", "keyspace", "group", "peer")
	followerMetric = telemetry.Define("gauge", "kv_node_raft_peer_stalled_seconds", "Time without progress of replication from the leader to the peer.", "keyspace", "group", "peer")
	lostMetric     = telemetry.Define("gauge", "kv_node_group_lost", "1 if a group has no live replica or its recovery is unfinished; otherwise absent.", perGroup...)
	missingMetric  = telemetry.Define("gauge", "kv_node_member_missing", "1 if gossip does not list a member of the cluster as alive; otherwise absent.", "peer")
	linkMetric     = telemetry.Define("gauge", "kv_node_link_broken", "1 if the probes of the link to a peer fail; otherwise absent.", "peer", "port", "cause")
	sizeMetric     = telemetry.Define("gauge", "kv_node_group_bytes", "Current keys and values in the replica, without logs and history.", perGroup...)
	fsyncsMetric   = telemetry.Define("histogram", "kv_node_fsync_seconds", "Write-ahead log fsync latency.")
)

// metrics are the metrics of a node, with the counts of what was reported to it.
type metrics struct {
	requests *telemetry.Requests
	limited  telemetry.Limited
	rejected telemetry.Limited // requests, by protocol or as "quota"; only for the log
	replicas replicas.Counters
	admin    admin.Counters
	panics   window.Counter

	lastRejected atomic.Pointer[time.Time] // when a request was last rejected as Overloaded; only for the status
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
	contract.Status
	cp.Figures
	stalls cp.Stalls
}

type apGroup struct {
	contract.Status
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
	n.collectLinks(out)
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

// collectLost puts the missing members and the first maxGroups lost groups. It asks nobody, so it relies on gossip.
func (n *Node) collectLost(out telemetry.Scrape) {
	alive, lost := make(map[string]bool), 0
	for _, m := range n.members.List() {
		alive[m.Name] = true
	}
	for _, member := range n.catalog.Topology().Nodes {
		if !alive[member.Name] {
			out.Put(missingMetric, 1, member.Name)
		}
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

func (n *Node) collectLinks(out telemetry.Scrape) {
	for _, b := range n.links.Broken() {
		port := "listen"
		if b.Gossip {
			port = "gossip"
		}
		out.Put(linkMetric, 1, b.Node, port, string(b.Cause))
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
		stalls := r.Stalls()
		telemetry.Read(out, cpMetrics, cpGroup{g.Status, r.Figures(), stalls}, labels...)
		for peer, stalled := range stalls.Followers {
			out.Put(followerMetric, stalled.Seconds(), append(labels, peer)...)
		}
	case replicas.AP:
		telemetry.Read(out, apMetrics, apGroup{g.Status, r.Figures()}, labels...)
		for peer, stalled := range r.Stalled() {
			out.Put(stalledMetric, stalled.Seconds(), append(labels, peer)...)
		}
		disconnected := r.Disconnected()
		for peer, silent := range disconnected {
			out.Put(streamMetric, silent.Seconds(), append(labels, peer)...)
		}
		for peer, writes := range g.Status.Backlog {
			if _, cut := disconnected[peer]; !cut { // otherwise it may get the writes from other members, and cannot confirm them
				out.Put(backlogMetric, float64(writes), append(labels, peer)...)
			}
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
