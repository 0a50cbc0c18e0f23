package target

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
)

func TestAdviceForAbsentNodesHasItsStepsInOrder(t *testing.T) {
	down := clusterstate.Node{ID: "n1", State: clusterstate.Down}
	paused := clusterstate.Node{ID: "n2", State: clusterstate.Paused}
	full := clusterstate.Node{ID: "n3", State: clusterstate.Down, Reasons: []string{clusterstate.DiskFull}}
	silent := clusterstate.Node{ID: "n4", State: clusterstate.Unreachable}
	damaged := clusterstate.Node{ID: "n5", State: clusterstate.Down, Refusal: "a file is missing"}
	for _, c := range []struct {
		nodes   []clusterstate.Node
		text    string
		actions []advice.Action
	}{
		{[]clusterstate.Node{down}, "kvctl node start n1 --cluster lab", []advice.Action{advice.Start}},
		{[]clusterstate.Node{paused}, "kvctl node resume n2 --cluster lab", []advice.Action{advice.Run}},
		{
			[]clusterstate.Node{down, paused, full},
			"free space on the full disk of n3, then kvctl node resume n2 --cluster lab, then kvctl node start n1 n3 --cluster lab",
			[]advice.Action{advice.MakeRoom, advice.Run, advice.Start},
		},
		{[]clusterstate.Node{silent}, "kvctl doctor --cluster lab", nil},
		{[]clusterstate.Node{down, damaged}, "kvctl doctor --cluster lab", nil},
	} {
		got := outage{flags: []string{"--cluster", "lab"}}.revive(c.nodes)
		var actions []advice.Action
		for _, first := range got.Steps {
			for step := &first; step != nil; step = step.Then {
				actions = append(actions, step.Action)
			}
		}
		if got.Text != c.text || !slices.Equal(actions, c.actions) {
			t.Errorf("got %q with %v, want %q with %v", got.Text, actions, c.text, c.actions)
		}
	}
}
