package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
)

// TestOutsiderIsRefusedUnderFaults lets a user ask for the keys and leases of others, while leaders
// change and nodes restart.
func TestOutsiderIsRefusedUnderFaults(t *testing.T) {
	linktest.Long(t)
	plan := bugs.Plan{Workload: "ttl", Faults: []string{nemesis.Partition, nemesis.Kill}, Latency: 5 * time.Millisecond, Short: true, Users: true}
	outcome := judge(t, record(t, plan.Options(bugs.Pace{Length: 30 * time.Second, Rate: 100}, *seed), plan.Cluster(*seed)))
	judged := slices.ContainsFunc(outcome.Checkers, func(r check.Result) bool { return r.Name == "rights" })
	if outcome.Verdict != check.Pass || !judged {
		t.Errorf("verdict %s, judged by rights: %t", outcome.Verdict, judged)
	}
}
