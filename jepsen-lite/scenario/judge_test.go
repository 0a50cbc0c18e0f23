package scenario

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

func TestClaimsFollowTheRecordedLosses(t *testing.T) {
	o := Options{Load: workload.Config{Workload: "bounded"}, Faults: []string{"wipe"}}
	h := &history.History{Ops: []history.Op{{Call: history.Call{Mode: "ap"}}}}
	if got := o.checkOptions(h); got.Wiped || !slices.Contains(got.Claims, "staleness") {
		t.Errorf("without a loss: %+v", got)
	}
	h.Losses = []history.Loss{{Nodes: []string{"n1"}}}
	if got := o.checkOptions(h); slices.Contains(got.Claims, "staleness") || !slices.Contains(got.Claims, "siblings") {
		t.Errorf("with a loss: %+v", got)
	}
}
