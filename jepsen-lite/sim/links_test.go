package sim_test

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/jepsen-lite/bugs"
	"github.com/dialkv/dialkv/jepsen-lite/internal/liveness"
)

// linkCombinations returns the presets of all combinations of healthy, cut and wrong MTU on the six directed links of
// three nodes. Of those that differ only in the names of the nodes, it returns one.
func linkCombinations() []string {
	orders := [][3]string{
		{"n1", "n2", "n3"}, {"n1", "n3", "n2"}, {"n2", "n1", "n3"}, {"n2", "n3", "n1"}, {"n3", "n1", "n2"}, {"n3", "n2", "n1"},
	}
	directed := [][2]int{{0, 1}, {1, 0}, {0, 2}, {2, 0}, {1, 2}, {2, 1}}
	states := []liveness.LinkState{liveness.Healthy, liveness.Cut, liveness.WrongMTU}
	var presets []string
	for combination := range 3 * 3 * 3 * 3 * 3 * 3 {
		var renamed []string
		for _, nodes := range orders {
			links, digits := liveness.Links{}, combination
			for _, ends := range directed {
				links[[2]string{nodes[ends[0]], nodes[ends[1]]}] = states[digits%len(states)]
				digits /= len(states)
			}
			renamed = append(renamed, links.Preset())
		}
		presets = append(presets, slices.Min(renamed))
	}
	slices.Sort(presets)
	return slices.Compact(presets)
}

func TestLinkCombinationsAreComplete(t *testing.T) {
	// By Burnside's lemma: the identity keeps 3⁶ combinations, each of three swaps 3³, and each of two rotations 3².
	const want = (729 + 3*27 + 2*9) / 6
	if got := len(linkCombinations()); got != want {
		t.Errorf("got %d combinations, want %d", got, want)
	}
}

// Each node leads one of the three groups, so a combination also tests every place of the leader.
func TestEveryStateOfThreeNodesLinks(t *testing.T) {
	linktest.Long(t)
	for _, preset := range linkCombinations() {
		t.Run(preset, func(t *testing.T) {
			t.Parallel()
			plan := bugs.Plan{Workload: "causal", Liveness: preset, Nodes: 3, Groups: 3}
			trialOf{Plan: plan, Pace: bugs.Pace{Length: 3 * time.Second, Rate: 150}, Seed: *seed}.pass(t)
		})
	}
}
