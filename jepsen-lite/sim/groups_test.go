package sim_test

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/scenario"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

func TestEveryWorkloadRunsOnSeveralGroupsWithMirrors(t *testing.T) {
	linktest.Long(t)
	for _, name := range workload.Names {
		t.Run(name, func(t *testing.T) {
			o := scenario.Options{Load: workload.Config{Workload: name, Duration: 8 * time.Second, Rate: 150, Seed: *seed}, Groups: 3, Mirror: true}
			on := short
			on.Nodes, on.Latency = 3, 5*time.Millisecond // so that enough operations overlap
			on.Storage.CausalLog += o.LogRoom()
			if outcome := judge(t, record(t, o, on)); outcome.Verdict != check.Pass {
				t.Errorf("verdict %s", outcome.Verdict)
			}
		})
	}
}
