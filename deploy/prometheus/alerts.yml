# Alerting rules for dialkv nodes and clients. When one fires, run `kvctl doctor`.
# Each cluster needs its own job: see prometheus.yml.
groups:
  - name: dialkv
    rules:
      - alert: NodeDown
        # A target is a node if the name of its job says so, or if it was one within the last day.
        expr: |
          up{job=~"dialkv.*"} == 0
            or (up == 0 and on (job, instance) last_over_time(kv_node_ready[1d]))
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is unreachable"
      - alert: MemberMissing
        # The other nodes report it, so it needs no target. Partitioned nodes, which see fewer members, are ignored.
        expr: |
          max by (job, peer) (
            kv_node_member_missing
              unless on (job, instance) (kv_node_members < on (job) group_left () max by (job) (kv_node_members))
          ) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.peer }} is missing from {{ $labels.job }}, but still counts toward its quorum"
          description: "Start the node. If it is permanently lost or was scaled away, run kvctl cluster remove with --dead."
      - alert: LinkBroken
        # A peer that gossip misses is down or partitioned, which NodeDown and MemberMissing report.
        # The range bridges streams that open for a moment.
        expr: |
          group by (job, instance, peer) (
            kv_node_link_broken{port="listen"} or max_over_time(kv_node_ap_disconnected_seconds[1m]) > 10
          ) unless on (job, instance, peer) kv_node_member_missing
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} cannot connect to {{ $labels.peer }}, although that node is alive"
          description: "kvctl doctor probes the link, and names the cause. Writes arrive only as long as other members pass them on."
      - alert: NodeNotReady
        expr: kv_node_ready == 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is up, but not ready"
          description: "Check /readyz for the reasons."
      - alert: ClustersShareJob
        # Prometheus renames the label cluster to exported_cluster if the target has one, too.
        expr: count by (job) (count by (job, cluster, exported_cluster) (kv_node_info)) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "the nodes of {{ $labels.job }} belong to {{ humanize $value }} clusters, which can hide each other's faults"
          description: "Give each cluster its own job. If there should be only one, a node has started another: see kv_node_info."
      - alert: CertificateEnds
        expr: kv_node_certificate_remaining_seconds < 14 * 86400
        labels: {severity: ticket}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires within two weeks"
          description: "Renew it with kvctl cert node, or clients and peers will fail to connect."
      - alert: BackupOld
        expr: min by (job) (kv_node_backup_age_seconds) > 30 * 3600
        labels: {severity: ticket}
        annotations:
          summary: "the last backup of {{ $labels.job }} is more than 30 hours old"
          description: "Check the log of dialkv-backup, or run kvctl backup save. Before the first backup this alert cannot fire."
      - alert: GroupLost
        # Ignore partitioned nodes, which see fewer members and report the groups of the others as lost.
        expr: |
          max by (job, keyspace, group) (
            kv_node_group_lost
              unless on (job, instance) (kv_node_members < on (job) group_left () max by (job) (kv_node_members))
          ) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "no replica of group {{ $labels.group }} of {{ $labels.keyspace }} in {{ $labels.job }} is alive"
          description: "Bring one of its nodes back. If they are permanently lost, run kvctl keyspace recover."
      - alert: NoLeader
        # The leader's own series is absent if its node is not scraped, or has too many groups to list.
        expr: |
          sum by (job, keyspace, group) (kv_node_raft_leader) == 0
            unless max by (job, keyspace, group) (kv_node_raft_leader_known) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.keyspace }} in {{ $labels.job }} has no leader: no writes, no strong reads"
          description: "Check that a majority of its members is up and connected. After permanent quorum loss, see docs/disaster-recovery.md."
      - alert: CommitsStuck
        expr: kv_node_raft_commit_stalled_seconds > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "group {{ $labels.group }} of {{ $labels.keyspace }} commits nothing, although {{ $labels.instance }} leads it"
          description: "FollowerStuck names the links, and DiskStuck the disks."
      - alert: FollowerStuck
        expr: max by (job, instance, peer) (kv_node_raft_peer_stalled_seconds) > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is connected to {{ $labels.peer }}, but cannot replicate cp writes to it"
          description: "Check whether the link passes large packets (MTU), and the disk and the log of the follower."
      - alert: DiskStuck
        # One sample is enough, because the node exits after 10 s.
        expr: max by (job, instance) (max_over_time(kv_node_raft_disk_stalled_seconds[5m])) > 5
        labels: {severity: ticket}
        annotations:
          summary: "the disk of {{ $labels.instance }} finished no write for more than 5 s"
      - alert: LeaderChanges
        # The limit is for each group, because a single crash changes the leaders of many. Planned transfers do not count.
        expr: |
          sum by (job, instance) (increase(kv_node_raft_leader_losses_total[15m]))
            / count by (job, instance) (kv_node_raft_leader) > 5
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} sees frequent leader changes"
          description: "Check for a slow disk, CPU starvation or network problems."
      - alert: FollowerBehind
        expr: kv_node_raft_commit_index - kv_node_raft_applied_index > 10000
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is lagging in group {{ $labels.group }} of {{ $labels.keyspace }}"
      - alert: PeerBehind
        expr: kv_node_ap_backlog_writes > 10000
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.peer }} lacks {{ humanize $value }} writes of {{ $labels.keyspace }} that {{ $labels.instance }} has"
      - alert: ReplicationStuck
        expr: kv_node_ap_stalled_seconds > 10
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} is connected to {{ $labels.peer }}, but does not receive its writes to {{ $labels.keyspace }}"
          description: "Check whether the link passes large packets (MTU), and the disk and the log of the receiver. The peer may have the only copy of these writes."
      - alert: Stale
        expr: kv_node_ap_staleness_seconds > 60
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has not heard from all members of {{ $labels.keyspace }} for {{ humanizeDuration $value }}"
          description: "Writes continue; quorum reads need a majority, and bounded reads fail."
      - alert: WritesLost
        # increase would miss the restart of a node that was down for longer than its range.
        expr: |
          kv_node_ap_lost_writes > 0
            unless kv_node_ap_emptied_total <= max_over_time(kv_node_ap_emptied_total[1d] offset 10m)
        labels: {severity: ticket}
        annotations:
          summary: "{{ humanize $value }} writes of {{ $labels.keyspace }}, which is kept in memory, were lost when {{ $labels.instance }} restarted"
      - alert: Errors
        # These codes occur in normal operation, for example when a lock is taken.
        expr: |
          sum by (job, keyspace) (rate(kv_node_errors_total{code!~"Conflict|NotFound|AlreadyExists|Compacted|NotLeader"}[5m]))
            / sum by (job, keyspace) (rate(kv_node_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "more than 5 % of the requests to {{ $labels.keyspace }} in {{ $labels.job }} fail"
          description: "kv_node_errors_total has their codes."
      - alert: QuotaFull
        # A node lists the sizes of only 512 groups, so its rejections count as well.
        expr: |
          sum by (job, keyspace) (max by (job, keyspace, group) (kv_node_group_bytes))
              >= max by (job, keyspace) (kv_node_keyspace_quota_bytes > 0)
            or sum by (job, keyspace) (rate(kv_node_quota_rejections_total[2m])) > 0
        for: 3m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.keyspace }} in {{ $labels.job }} has reached its quota, and rejects new data"
          description: "Delete keys, or raise the quota with kvctl keyspace alter."
      - alert: Shedding
        expr: sum by (job, instance) (rate(kv_node_shed_total[5m])) > 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} is overloaded and rejects requests"
      - alert: SlowSyncs
        expr: rate(kv_node_fsync_seconds_sum[5m]) / rate(kv_node_fsync_seconds_count[5m]) > 0.05
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes more than 50 ms per fsync, which delays writes"
      - alert: DiskNearlyFull
        expr: kv_node_disk_free_bytes / kv_node_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "the disk of {{ $labels.instance }} has less than 10 % free"
          description: "A node whose disk is full stops."
      - alert: WritesStalled
        expr: increase(kv_node_write_stalls_total[10m]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "the storage of {{ $labels.instance }} stalled writes for a flush or compaction"
      - alert: UnreadableRows
        expr: increase(kv_node_scrub_unreadable_rows_total[1h]) > 0
        labels: {severity: page}
        annotations:
          summary: "the disk of {{ $labels.instance }} returns damaged data"
      - alert: FaultsInForce
        expr: kv_node_fault_rules > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has injected network faults"
      - alert: Bug
        expr: increase(kv_node_panics_total[1h]) > 0
        labels: {severity: ticket}
        annotations:
          summary: "a request panicked on {{ $labels.instance }}; its log has the stack"

  # These rules need the client metrics of client/clientprom. An application
  # with clients of several clusters tells them apart with the label client.
  - name: dialkv-clients
    rules:
      - alert: ClientsGiveUp
        expr: |
          sum by (job, client) (rate(kv_client_retries_refused_total[5m]))
            / sum by (job, client) (rate(kv_client_call_seconds_count[5m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "more than 1 % of the calls of {{ $labels.job }} fail, and it has no retries left"
          description: "The retry budget is exhausted. Check kv_client_failures_total, and run kvctl doctor."
      - alert: OutcomesUnknown
        expr: |
          sum by (job, client) (rate(kv_client_call_seconds_count{outcome="unknown"}[5m]))
            / sum by (job, client) (rate(kv_client_call_seconds_count[5m])) > 0.01
        for: 5m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.job }} does not know whether more than 1 % of its calls were applied"
          description: "Nodes accept writes but do not respond, or cannot forward them: a node hangs, or a link is down."
      - alert: CircuitOpen
        expr: max by (job, client, node) (kv_client_breaker_state) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} has not reached {{ $labels.node }} for five minutes"
          description: "If the node is ready, check the network between them."
      - alert: ClientsCrowded
        expr: sum by (job, client, node) (rate(kv_client_bulkhead_rejections_total[5m])) > 1
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.job }} has more calls in progress at {{ $labels.node }} than its bulkhead allows"
          description: "Check whether the node is slow, or raise Resilience.Bulkhead.Calls together with Wait."
