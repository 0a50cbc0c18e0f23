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

// TestClientsOutliveRestores sets the keyspaces of each workload back in each way, while its clients run.
func TestClientsOutliveRestores(t *testing.T) {
	linktest.Long(t)
	on := short
	on.Nodes = 5
	on.Latency = 5 * time.Millisecond // so that enough operations overlap
	for _, fault := range []string{nemesis.SnapshotRestore, nemesis.BackupRestore, nemesis.RecoverLossy} {
		for _, entry := range []workload.Entry{workload.Mixed, workload.Redis} {
			for i, name := range entry.Workloads() {
				load := workload.Config{Workload: name, Duration: 25 * time.Second, Rate: 100, Seed: *seed + int64(i)}
				o := scenario.Options{Load: load, Faults: []string{fault}, Entry: entry}
				if o.CheckPlan(on.Nodes) != nil {
					continue
				}
				t.Run(fault+"/"+name+"/"+string(entry), func(t *testing.T) {
					if outcome := judge(t, record(t, o, on)); outcome.Verdict != check.Pass {
						t.Errorf("verdict %s", outcome.Verdict)
					}
				})
			}
		}
	}
}
