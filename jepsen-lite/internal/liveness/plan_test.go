package liveness

import (
	"math/rand/v2"
	"testing"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

var fiveNodes = []string{"n1", "n2", "n3", "n4", "n5"}

func TestSeedsDrawEachFaultAsHealingAndAsPermanent(t *testing.T) {
	type kind struct {
		name      string
		permanent bool
	}
	drawn := map[kind]bool{}
	var all []fault
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := drawPlan(rng, fiveNodes, false)
		for _, f := range p.faults {
			drawn[kind{f.name, f.permanent}] = true
		}
		all = p.faultsAround(rng, "n1")
	}
	for _, f := range all {
		if !drawn[kind{f.name, false}] || !drawn[kind{f.name, true}] {
			t.Errorf("%s is not drawn in both forms", f.name)
		}
	}
}

func TestPlanWithOnlyCutsNeedsNoOtherRule(t *testing.T) {
	for seed := range uint64(200) {
		nodes := fiveNodes[:1+seed%5]
		p := drawPlan(rand.New(rand.NewPCG(seed, 0)), nodes, true)
		for _, rule := range p.rules(nodes, nodes, p.faults) {
			if rule.Delay != 0 || rule.Action != link.Hole {
				t.Fatalf("seed %d has the rule %+v", seed, rule)
			}
		}
	}
}

func TestVirtualTimeIsDetected(t *testing.T) {
	if inVirtualTime() {
		t.Error("real time counts as virtual")
	}
	linktest.Bubble(t, func(t *testing.T) {
		if !inVirtualTime() {
			t.Error("virtual time counts as real")
		}
	})
}
