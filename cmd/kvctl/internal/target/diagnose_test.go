package target

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestFailedCommandBlamesTheNodesThatItNeeds(t *testing.T) {
	leads := &kvpb.StatusResponse{Replicas: []*kvpb.ReplicaStatus{{Keyspace: contract.CatalogName, Ready: true, Role: "leader", Leader: "n1"}}}
	for _, c := range []struct {
		down []string
		want string
	}{
		{nil, "no response"},
		{[]string{"n2"}, "no response"},
		{[]string{"n3"}, "n3 is not running"},
		{[]string{"n2", "n3"}, "n2 and n3 are not running, so the other nodes have no majority"},
		{[]string{"n1", "n2", "n3"}, "no response"},
	} {
		var o outage
		for _, id := range []string{"n1", "n2", "n3"} {
			n := clusterstate.Node{ID: id, Status: leads}
			switch {
			case slices.Contains(c.down, id):
				n.State, n.Status = clusterstate.Down, nil
			case len(c.down) > 1:
				n.Status = &kvpb.StatusResponse{}
			}
			o.state.Nodes = append(o.state.Nodes, n)
		}
		failure := &store.Error{Code: store.Unavailable, Msg: "no response", Node: "n3", Group: store.GroupID{Keyspace: 7}}
		if why, _ := o.explain(failure); why != c.want {
			t.Errorf("with %v down, the reason is %q; want %q", c.down, why, c.want)
		}
	}
}

func TestAdviceForAbsentNodesHasItsStepsInOrder(t *testing.T) {
	down := clusterstate.Node{ID: "n1", State: clusterstate.Down}
	paused := clusterstate.Node{ID: "n2", State: clusterstate.Paused}
	full := clusterstate.Node{ID: "n3", State: clusterstate.Down, Reasons: []problem.Problem{clusterstate.DiskFull}}
	silent := clusterstate.Node{ID: "n4", State: clusterstate.Unreachable}
	damaged := clusterstate.Node{ID: "n5", State: clusterstate.Down, Refusal: "a file is missing"}
	for _, c := range []struct {
		nodes   []clusterstate.Node
		text    string
		actions []advice.Action
	}{
		{[]clusterstate.Node{down}, "kvctl node start n1", []advice.Action{advice.Start}},
		{[]clusterstate.Node{paused}, "kvctl node resume n2", []advice.Action{advice.Run}},
		{
			[]clusterstate.Node{down, paused, full},
			"free space on the full disk of n3, then kvctl node resume n2, then kvctl node start n1 n3",
			[]advice.Action{advice.MakeRoom, advice.Run, advice.Start},
		},
		{[]clusterstate.Node{silent}, "kvctl doctor", nil},
		{[]clusterstate.Node{down, damaged}, "kvctl doctor", nil},
	} {
		got := revive(c.nodes)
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
