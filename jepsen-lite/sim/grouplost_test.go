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

// TestClientsOutliveLostGroups loses and recovers groups of one and of two replicas, while their clients run.
func TestClientsOutliveLostGroups(t *testing.T) {
	linktest.Long(t)
	on := short
	on.Latency = 5 * time.Millisecond // so that enough operations overlap
	for i, name := range []string{"register", "lock", "watch", "causal", "ap-watch", "counter"} {
		t.Run(name, func(t *testing.T) {
			load := workload.Config{Workload: name, Duration: 40 * time.Second, Rate: 100, Seed: *seed + int64(i)}
			o := scenario.Options{Load: load, Faults: []string{nemesis.GroupLost}, Replicas: 1 + int(load.Seed%2), Mirror: name == "ap-watch"}
			if outcome := judge(t, record(t, o, on)); outcome.Verdict != check.Pass {
				t.Errorf("verdict %s", outcome.Verdict)
			}
		})
	}
}
