package scenario

import (
	"reflect"
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/nemesis"
	"github.com/dialkv/dialkv/jepsen-lite/workload"
)

func TestSwarmDrawsOnlyWhatCanRun(t *testing.T) {
	all, _ := nemesis.ParseEvents("all")
	for _, s := range []Swarm{{}, {World: "local"}, {World: "procs"}, {Restores: true}, {Operator: true}, {Events: all}, {Events: []string{"reshard", "convert"}}} {
		for seed := range int64(200) {
			c := s.Draw(seed)
			if again := s.Draw(seed); !reflect.DeepEqual(c, again) {
				t.Fatalf("seed %d draws %+v, and then %+v", seed, c, again)
			}
			switch {
			case !c.fits(), len(c.Faults)+len(c.Events) == 0, len(c.Faults) > maxSwarmFaults,
				s.World != "" && c.Processes != (s.World == "procs"),
				s.Restores && !nemesis.Restores(c.Faults[0]),
				s.Operator && len(c.Events) == 0,
				s.Events != nil && !slices.Equal(c.Events, s.Events):
				t.Errorf("seed %d of %+v draws %+v", seed, s, c)
			}
		}
	}
}

func TestSwarmDrawsEveryWorkloadAndEntry(t *testing.T) {
	drawn := map[string]bool{}
	for seed := range int64(500) {
		c := Draw(seed)
		drawn[c.Workload], drawn[string(c.Entry)] = true, true
		drawn["backups"] = drawn["backups"] || c.Backups
		drawn["watches"] = drawn["watches"] || c.Watches > 0
		drawn["fewer replicas"] = drawn["fewer replicas"] || c.Replicas > 0
	}
	for _, name := range slices.Concat(workload.Names, workload.EntryNames, []string{"fewer replicas", "backups", "watches"}) {
		if !drawn[name] {
			t.Errorf("%s was not drawn", name)
		}
	}
}

func TestEveryPairIsDrawnOrExcluded(t *testing.T) {
	linktest.Large(t)
	c := Swarm{}.Coverage(1, 30_000)
	if len(c.NotDrawn) > 0 {
		t.Errorf("%d pairs are neither drawn nor excluded: %v", len(c.NotDrawn), c.NotDrawn)
	}
	if one := (Swarm{}).Coverage(1, 1); one.Excluded != c.Excluded || one.Drawn == 0 || one.Drawn+len(one.NotDrawn) != c.Drawn+len(c.NotDrawn) {
		t.Errorf("one seed has %d pairs drawn, %d not and %d excluded; many have %d and %d", one.Drawn, len(one.NotDrawn), one.Excluded, c.Drawn, c.Excluded)
	}
}

func TestEveryWorkloadHasTraits(t *testing.T) {
	for _, name := range workload.Names {
		if len(workload.TraitsOf(name).Levels) == 0 {
			t.Errorf("%s has no traits", name)
		}
	}
}
