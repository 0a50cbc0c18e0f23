package external

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// alertCase holds the series of two clusters: a broken one that fires an alert, and a healthy one that almost does.
// Each line has a selector and one value for each minute. The instance is n1 unless the selector names another.
type alertCase struct {
	alert, labels   string // of the only alert that fires
	at              string // when it fires; 20m if empty
	broken, healthy string
}

const (
	ofN1    = `instance="n1"`
	ofGroup = `keyspace="k",group="2/0"`
)

var alertCases = []alertCase{
	{
		alert: "NodeDown", labels: ofN1,
		broken: `
			up 1 0x20
			kv_node_ready 1 stale
			up{instance="no-node"} 0x20`,
		healthy: `
			up 1x5 0 1x20
			kv_node_ready 1x5 stale 1x20`,
	},
	{
		alert: "MemberMissing", labels: `peer="n3"`,
		broken: `
			kv_node_members 2x20
			kv_node_member_missing{peer="n3"} 1x20`,
		healthy: `
			kv_node_members 1x20
			kv_node_members{instance="n2"} 4x20
			kv_node_member_missing{peer="n2"} 1x20
			kv_node_member_missing{instance="n2",peer="n3"} 1x3 stale`, // n1 is partitioned, and n3 restarts
	},
	{
		alert: "LinkBroken", labels: ofN1 + `,peer="n2"`,
		broken: `kv_node_link_broken{peer="n2",port="listen",cause="silent"} 1x20`,
		healthy: `
			kv_node_link_broken{peer="n2",port="gossip",cause="packets"} 1x20
			kv_node_link_broken{peer="n3",port="listen",cause="refused"} 1x4 stale
			kv_node_member_missing{peer="n3"} _ 1x3 stale`, // n3 restarts
	},
	{
		alert: "LinkBroken", labels: ofN1 + `,peer="n2"`,
		broken:  `kv_node_ap_disconnected_seconds{keyspace="k",group="2/0",peer="n2"} 0+60x20`,
		healthy: `kv_node_ap_disconnected_seconds{keyspace="k",group="2/0",peer="n2"} 7x20`,
	},
	{alert: "NodeNotReady", labels: ofN1, broken: `kv_node_ready 0x20`, healthy: `kv_node_ready 0 0 1x20`},
	{
		alert: "ClustersShareJob",
		broken: `
			kv_node_info{cluster="a"} 1x20
			kv_node_info{instance="n2",cluster="b"} 1x20`,
		healthy: `
			kv_node_info{cluster="c",version="1"} 1x20
			kv_node_info{instance="n2",cluster="c",version="2"} 1x20`,
	},
	{
		alert: "ClustersShareJob",
		broken: `
			kv_node_info{cluster="kubernetes",exported_cluster="a"} 1x20
			kv_node_info{instance="n2",cluster="kubernetes",exported_cluster="b"} 1x20`,
		healthy: `kv_node_info{cluster="kubernetes",exported_cluster="c"} 1x20`,
	},
	{
		alert: "CertificateEnds", labels: ofN1,
		broken:  `kv_node_certificate_remaining_seconds 1200000x20`,
		healthy: `kv_node_certificate_remaining_seconds 1300000x20`,
	},
	{
		alert:  "BackupOld",
		broken: `kv_node_backup_age_seconds 110000x20`,
		healthy: `
			kv_node_backup_age_seconds 100000x20
			kv_node_backup_age_seconds{instance="n2"} 200000x20`, // n2 has not heard of the last one
	},
	{
		alert: "GroupLost", labels: ofGroup,
		broken: `
			kv_node_members 2x20
			kv_node_group_lost{keyspace="k",group="2/0"} 1x20`,
		healthy: `
			kv_node_members 1x20
			kv_node_members{instance="n2"} 4x20
			kv_node_group_lost{keyspace="k",group="2/0"} 1x20`, // n1 is cut off
	},
	{
		alert: "NoLeader", labels: ofGroup,
		broken: `
			kv_node_raft_leader{keyspace="k",group="2/0"} 0x20
			kv_node_raft_leader_known{keyspace="k",group="2/0"} 0x20`,
		healthy: `
			kv_node_raft_leader{keyspace="k",group="2/0"} 0x20
			kv_node_raft_leader{instance="n2",keyspace="k",group="2/0"} 1x20
			kv_node_raft_leader_known{instance="n2",keyspace="k",group="2/0"} 1x20
			kv_node_raft_leader{keyspace="k",group="2/1"} 0x20
			kv_node_raft_leader_known{keyspace="k",group="2/1"} 1x20`, // the leader of 2/1 does not list it
	},
	{
		alert: "CommitsStuck", labels: ofN1 + "," + ofGroup,
		broken:  `kv_node_raft_commit_stalled_seconds{keyspace="k",group="2/0"} 0+60x20`,
		healthy: `kv_node_raft_commit_stalled_seconds{keyspace="k",group="2/0"} 7x10 12 7x10`,
	},
	{
		alert: "FollowerStuck", labels: ofN1 + `,peer="n2"`,
		broken:  `kv_node_raft_peer_stalled_seconds{keyspace="k",group="2/0",peer="n2"} 0+60x20`,
		healthy: `kv_node_raft_peer_stalled_seconds{keyspace="k",group="2/0",peer="n2"} 7x10 12 7x10`,
	},
	{
		alert: "DiskStuck", labels: ofN1,
		broken:  `kv_node_raft_disk_stalled_seconds{keyspace="k",group="2/0"} 0x17 8 0 0`,
		healthy: `kv_node_raft_disk_stalled_seconds{keyspace="k",group="2/0"} 1x20`,
	},
	{
		alert: "LeaderChanges", labels: ofN1,
		broken: `
			kv_node_raft_leader_losses_total 0+0.5x20
			kv_node_raft_leader{keyspace="k",group="2/0"} 1x20`,
		healthy: `
			kv_node_raft_leader_losses_total 0x10 9x10
			kv_node_raft_leader{keyspace="k",group="2/0"} 1x20
			kv_node_raft_leader{keyspace="k",group="2/1"} 1x20
			kv_node_raft_leader{keyspace="k",group="2/2"} 1x20`, // each of three nodes has restarted
	},
	{
		alert: "FollowerBehind", labels: ofN1 + "," + ofGroup,
		broken: `
			kv_node_raft_commit_index{keyspace="k",group="2/0"} 0+2000x20
			kv_node_raft_applied_index{keyspace="k",group="2/0"} 0+1000x20`,
		healthy: `
			kv_node_raft_commit_index{keyspace="k",group="2/0"} 9000+2000x20
			kv_node_raft_applied_index{keyspace="k",group="2/0"} 0+2000x20`,
	},
	{
		alert: "PeerBehind", labels: ofN1 + "," + ofGroup + `,peer="n2"`,
		broken:  `kv_node_ap_backlog_writes{keyspace="k",group="2/0",peer="n2"} 11000x20`,
		healthy: `kv_node_ap_backlog_writes{keyspace="k",group="2/0",peer="n2"} 11000x8 9000x12`,
	},
	{
		alert: "ReplicationStuck", labels: ofN1 + "," + ofGroup + `,peer="n2"`,
		broken:  `kv_node_ap_stalled_seconds{keyspace="k",group="2/0",peer="n2"} 0+60x20`,
		healthy: `kv_node_ap_stalled_seconds{keyspace="k",group="2/0",peer="n2"} 7x20`,
	},
	{
		alert: "Stale", labels: ofN1 + "," + ofGroup,
		broken:  `kv_node_ap_staleness_seconds{keyspace="k",group="2/0"} 0+60x20`,
		healthy: `kv_node_ap_staleness_seconds{keyspace="k",group="2/0"} 50x20`,
	},
	{
		alert: "WritesLost", labels: ofN1 + "," + ofGroup, at: "22m",
		broken: `
			kv_node_ap_emptied_total{keyspace="k",group="2/0"} 0 stale _x18 1x2
			kv_node_ap_lost_writes{keyspace="k",group="2/0"} 0 stale _x18 7x2`, // the node was down for long
		healthy: `
			kv_node_ap_emptied_total{keyspace="k",group="2/0"} 0x15 1x10
			kv_node_ap_lost_writes{keyspace="k",group="2/0"} 0x25`, // the others had the writes
	},
	{
		alert: "Errors", labels: `keyspace="k"`,
		broken: `
			kv_node_requests_total{keyspace="k",outcome="ok"} 0+94x20
			kv_node_requests_total{keyspace="k",outcome="fail"} 0+6x20
			kv_node_errors_total{keyspace="k",code="Unavailable"} 0+6x20`,
		healthy: `
			kv_node_requests_total{keyspace="k",outcome="ok"} 0+460x20
			kv_node_requests_total{keyspace="k",outcome="fail"} 0+540x20
			kv_node_errors_total{keyspace="k",code="Unavailable"} 0+40x20
			kv_node_errors_total{keyspace="k",code="Conflict"} 0+100x20
			kv_node_errors_total{keyspace="k",code="NotFound"} 0+100x20
			kv_node_errors_total{keyspace="k",code="AlreadyExists"} 0+100x20
			kv_node_errors_total{keyspace="k",code="Compacted"} 0+100x20
			kv_node_errors_total{keyspace="k",code="NotLeader"} 0+100x20`,
	},
	{
		alert: "QuotaFull", labels: `keyspace="k"`,
		broken: `
			kv_node_keyspace_quota_bytes{keyspace="k"} 100x20
			kv_node_group_bytes{keyspace="k",group="2/0"} 50x20
			kv_node_group_bytes{instance="n2",keyspace="k",group="2/1"} 50x20`,
		healthy: `
			kv_node_keyspace_quota_bytes{keyspace="k"} 100x20
			kv_node_group_bytes{keyspace="k",group="2/0"} 99x20
			kv_node_group_bytes{instance="n2",keyspace="k",group="2/0"} 99x20
			kv_node_keyspace_quota_bytes{keyspace="unlimited"} 0x20
			kv_node_group_bytes{keyspace="unlimited",group="3/0"} 99x20`,
	},
	{
		alert: "QuotaFull", labels: `keyspace="k"`,
		broken:  `kv_node_quota_rejections_total{keyspace="k"} 0+1x20`,
		healthy: `kv_node_quota_rejections_total{keyspace="k"} 0 9x20`,
	},
	{
		alert: "QuotaFull", labels: `keyspace="k"`,
		broken: `
			kv_node_errors_total{keyspace="k",code="QuotaExceeded"} 0+1x20
			kv_node_quota_rejections_total{keyspace="k"} 0+1x20`,
		healthy: `kv_node_errors_total{keyspace="k",code="QuotaExceeded"} 0+1x20`, // a full lease
	},
	{alert: "Shedding", labels: ofN1, broken: `kv_node_shed_total{op="put"} 0+70x20`, healthy: `kv_node_shed_total{op="put"} 0+50x20`},
	{
		alert: "SlowSyncs", labels: ofN1,
		broken: `
			kv_node_fsync_seconds_sum 0+6x20
			kv_node_fsync_seconds_count 0+100x20`,
		healthy: `
			kv_node_fsync_seconds_sum 0+4x20
			kv_node_fsync_seconds_count 0+100x20`,
	},
	{
		alert: "DiskNearlyFull", labels: ofN1,
		broken: `
			kv_node_disk_free_bytes 9x20
			kv_node_disk_size_bytes 100x20`,
		healthy: `
			kv_node_disk_free_bytes 11x20
			kv_node_disk_size_bytes 100x20`,
	},
	{alert: "WritesStalled", labels: ofN1, broken: `kv_node_write_stalls_total 0x15 1x5`, healthy: `kv_node_write_stalls_total 3x15 0x5`},
	{
		alert: "UnreadableRows", labels: ofN1,
		broken:  `kv_node_scrub_unreadable_rows_total 0 1x20`,
		healthy: `kv_node_scrub_unreadable_rows_total 0x20`,
	},
	{alert: "FaultsInForce", labels: ofN1, at: "61m", broken: `kv_node_fault_rules 1x61`, healthy: `kv_node_fault_rules 1x55 0x6`},
	{alert: "Bug", labels: ofN1, broken: `kv_node_panics_total 0 1x20`, healthy: `kv_node_panics_total 0x20`},
	{
		alert: "ClientsGiveUp", labels: `client="a"`,
		broken: `
			kv_client_retries_refused_total{client="a"} 0+2x20
			kv_client_call_seconds_count{client="a",outcome="ok"} 0+100x20
			kv_client_call_seconds_count{client="b",outcome="ok"} 0+9000x20`,
		healthy: `
			kv_client_retries_refused_total 0+2x20
			kv_client_call_seconds_count{outcome="ok"} 0+300x20`,
	},
	{
		alert: "OutcomesUnknown", labels: `client="a"`,
		broken: `
			kv_client_call_seconds_count{client="a",outcome="unknown"} 0+2x20
			kv_client_call_seconds_count{client="a",outcome="ok"} 0+100x20
			kv_client_call_seconds_count{client="b",outcome="ok"} 0+9000x20`,
		healthy: `
			kv_client_call_seconds_count{outcome="unknown"} 0+2x20
			kv_client_call_seconds_count{outcome="fail"} 0+300x20`,
	},
	{
		alert: "CircuitOpen", labels: `node="n2"`,
		broken:  `kv_client_breaker_state{node="n2"} 2x17 1 2 2`,
		healthy: `kv_client_breaker_state{node="n2"} 2x2 1 0x17`,
	},
	{
		alert: "ClientsCrowded", labels: `node="n2"`,
		broken:  `kv_client_bulkhead_rejections_total{node="n2"} 0+70x20`,
		healthy: `kv_client_bulkhead_rejections_total{node="n2"} 0+50x20`,
	},
}

// parseSeries returns the series of one cluster of an alertCase.
func parseSeries(job, lines string) (all []series) {
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		selector, values, _ := strings.Cut(strings.TrimSpace(line), " ")
		if !strings.Contains(selector, "instance=") {
			selector = withLabels(selector, ofN1)
		}
		all = append(all, series{withLabels(selector, fmt.Sprintf("job=%q", job)), values})
	}
	return all
}

// All clusters are in one Prometheus, and their nodes and keyspaces have the same names.
func TestAlertsFireOnlyForBrokenClusters(t *testing.T) {
	t.Parallel()
	needPromtool(t)
	firing := func(job string) string {
		return fmt.Sprintf(`group without (alertstate, severity, job) (ALERTS{alertstate="firing",job=%q})`, job)
	}
	input := slices.Concat(
		parseSeries("dialkv-never-seen", "up 0x2"),
		parseSeries("old-loss", "kv_node_ap_emptied_total 0 1x12\nkv_node_ap_lost_writes 0 7x12"),
	)
	tests := []queryTest{
		{firing("dialkv-never-seen"), "2m", ones(`alertname="NodeDown",` + ofN1)},
		{firing("old-loss"), "12m", nil},
	}
	for i, c := range alertCases {
		at, broken, healthy := cmp.Or(c.at, "20m"), fmt.Sprint("broken-", c.alert, i), fmt.Sprint("healthy-", c.alert, i)
		input = slices.Concat(input, parseSeries(broken, c.broken), parseSeries(healthy, c.healthy))
		tests = append(tests,
			queryTest{firing(broken), at, ones(fmt.Sprintf("alertname=%q,%s", c.alert, c.labels))},
			queryTest{fmt.Sprintf(`last_over_time(ALERTS{alertstate="firing",job=%q}[2h])`, healthy), at, nil},
		)
	}
	testRules(t, time.Minute, input, tests)
}

var templateLabel = regexp.MustCompile(`\$labels\.(\w+)`)

func TestEveryAlertHasACaseWithTheLabelsOfItsTexts(t *testing.T) {
	text, err := os.ReadFile(alertsFile)
	must(t, err)
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert       string
				Annotations struct{ Summary, Description string }
			}
		}
	}
	must(t, yaml.Unmarshal(text, &file))
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			i := slices.IndexFunc(alertCases, func(c alertCase) bool { return c.alert == rule.Alert })
			if i < 0 {
				t.Errorf("%s has no case", rule.Alert)
				continue
			}
			if strings.Contains(rule.Annotations.Summary+rule.Annotations.Description, "{{ $value }}") {
				t.Errorf("%s prints its value with all digits; use humanize or humanizeDuration", rule.Alert)
			}
			for _, label := range templateLabel.FindAllStringSubmatch(rule.Annotations.Summary+rule.Annotations.Description, -1) {
				if label[1] != "job" && !strings.Contains(alertCases[i].labels, label[1]+"=") {
					t.Errorf("the texts of %s use %s, but it has only job and %s", rule.Alert, label[0], alertCases[i].labels)
				}
			}
		}
	}
}
