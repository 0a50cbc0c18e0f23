package sim_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

// TestClientsOutliveRestores sets the keyspace of each cp workload back in each way, while its clients run.
func TestClientsOutliveRestores(t *testing.T) {
	linktest.Long(t)
	on := short
	on.Latency = 5 * time.Millisecond // so that enough operations overlap
	for _, fault := range []string{nemesis.SnapshotRestore, nemesis.BackupRestore, nemesis.RecoverLossy} {
		for i, name := range []string{"register", "bank", "scan", "watch", "exactly-once", "lock", "ttl", "list-append"} {
			t.Run(fault+"/"+name, func(t *testing.T) {
				load := workload.Config{Workload: name, Duration: 25 * time.Second, Rate: 100, Seed: *seed + int64(i)}
				outcome := judge(t, record(t, scenario.Options{Load: load, Faults: []string{fault}}, on))
				if outcome.Verdict != check.Pass {
					t.Errorf("verdict %s", outcome.Verdict)
				}
			})
		}
	}
}
