package doctor_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
)

func startedHoursAgo() string {
	return fmt.Sprintf("process_start_time_seconds %d\n", time.Now().Add(-3*time.Hour).Unix())
}

func TestOnlyRecentEventsAreFindings(t *testing.T) {
	for _, c := range []struct{ recent, total, count, severity, says string }{
		{"kv_node_recent_panics", "kv_node_panics_total", " 2", doctor.Fault, "2 requests failed with a panic in n2"},
		{"kv_node_recent_shed", "kv_node_shed_total", `{limit="queue"} 5`, doctor.Warning, "n2 rejected 5 requests as overloaded"},
		{"kv_node_recent_shed", "kv_node_shed_total", `{limit="rate"} 2`, doctor.Warning, "n2 rejected 2 requests from hosts"},
		{"kv_node_recent_write_stalls", "kv_node_write_stalls_total", " 1", doctor.Warning, "stopped writes once"},
		{"kv_node_recent_leader_losses", "kv_node_raft_leader_losses_total", " 4", doctor.Warning, "n2 lost the leader of a group 4 times"},
	} {
		recent, total := c.recent+c.count+"\n", c.total+c.count+"\n"
		for name, node := range map[string]struct {
			metrics string
			found   int
		}{
			"recent": {metrics: recent + total, found: 1},
			"old":    {metrics: total},
		} {
			e := doctortest.Healthy(t)
			e.Metrics[1] = doctortest.Metrics(t, node.metrics)
			d := doctor.Diagnose(e)
			if len(d.Findings) != node.found || len(d.Unchecked) != 0 {
				t.Errorf("%s, %s: findings %+v, unchecked %q", c.total, name, d.Findings, d.Unchecked)
			} else if node.found > 0 && (d.Findings[0].Severity != c.severity || !strings.Contains(d.Findings[0].What, c.says)) {
				t.Errorf("%s, %s: %+v, want %s %q", c.total, name, d.Findings[0], c.severity, c.says)
			}
		}
	}
}

func TestFewLossesOfLeadersInEachGroupAreNoFinding(t *testing.T) {
	e := doctortest.Healthy(t)
	e.Metrics[1] = doctortest.Metrics(t, "kv_node_recent_leader_losses 3\n")
	if found := doctor.Diagnose(e).Findings; len(found) > 0 {
		t.Errorf("%+v", found)
	}
}
