package liveness

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/link"
)

// statesOf returns the states that the rules of a plan give the links between its nodes.
func statesOf(p *plan) Links {
	links := Links{}
	for _, rule := range p.rules(p.nodes, p.nodes, p.faults) {
		switch ends := [2]string{rule.From, rule.To}; {
		case rule.Action == link.Hole:
			links[ends] = Cut
		case rule.Bandwidth > 0:
			links[ends] = Narrow
		case rule.MTU > 0:
			links[ends] = WrongMTU
		}
	}
	return links
}

func TestSeedsDrawEachPairOfStatesForTheDirectionsOfALink(t *testing.T) {
	for inMemory, states := range map[bool]int{true: 4, false: 3} {
		drawn := map[[2]LinkState]bool{}
		for seed := range uint64(500) {
			p := newPlan(fiveNodes[:3])
			p.drawLinks(rand.New(rand.NewPCG(seed, 0)), inMemory, maxRealTransfer)
			links := statesOf(p)
			drawn[[2]LinkState{links[[2]string{"n1", "n2"}], links[[2]string{"n2", "n1"}]}] = true
		}
		if len(drawn) != states*states {
			t.Errorf("in memory: %v: drew %q, want all pairs of %d states", inMemory, slices.Collect(maps.Keys(drawn)), states)
		}
	}
}

func TestPresetHasTheStatesOfItsName(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	want := Links{{"n1", "n2"}: WrongMTU, {"n2", "n1"}: Narrow, {"n1", "n3"}: Cut}
	p, err := presetPlan(rng, fiveNodes, want.Preset())
	if err != nil {
		t.Fatal(err)
	}
	if got := statesOf(p); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	for _, bad := range []string{"n1->n2", "n1->n2=slow", "n1->n1=cut", "n1->n9=cut"} {
		if _, err := presetPlan(rng, fiveNodes, linksPrefix+bad); err == nil || !strings.Contains(err.Error(), bad) {
			t.Errorf("%s: got %v, want an error that names the link", bad, err)
		}
	}
}
