package doctor_test

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/internal/advice"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestFindingsHaveTheirStepsInJSON(t *testing.T) {
	e := doctortest.Healthy(t)
	e.Nodes[2].State, e.Nodes[2].Status = clusterstate.Down, nil
	e.Nodes[0].Reasons = problem.Plain("runs with --trial")
	e.Keyspaces[0].Groups[0].Lost = true
	out, err := json.Marshal(doctor.Diagnose(e))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"advice":[{"action":"start","nodes":["n3"]},{"action":"run","args":["cluster","remove","n3","--dead"],"nodes":["n3"],"if":"gone"}]`,
		`"what":"n1 reports: runs with --trial","try":"","advice":[]`,
		`"keyspace":"carts","group":"3/0","kind":"lost_group","shard":0`,
		`"advice":[{"action":"start","nodes":["n3"]},{"action":"run","args":["keyspace","recover","carts","--from","FILE","--yes"`,
	} {
		if !strings.Contains(string(out), want) {
			t.Errorf("%s\nlacks %s", out, want)
		}
	}
}

func TestNodeHasTheStepsOfItsFailedReplica(t *testing.T) {
	e, want := doctortest.Healthy(t), advice.RecoverCluster().Advice()
	e.Nodes[0].State = clusterstate.Starting
	e.Nodes[0].Status.Failures = []*kvpb.Error{protocol.ToError(want.On(&store.Error{Code: store.Unavailable}))}
	if f := doctor.Diagnose(e).Findings[0]; f.Try != want.Text || !reflect.DeepEqual(f.Advice, want.Steps) {
		t.Errorf("%+v", f)
	}
}

// The catalog has no finding of its own, so without a cp keyspace only the finding of a node can advise a recovery.
func TestRecoveryIsAdvisedIfTheCatalogLacksItsMajority(t *testing.T) {
	for name, c := range map[string]struct {
		members, nonVoters, leader string
		want                       bool
	}{
		"a majority answers":           {members: "n1 n2 n3"},
		"half of the voters answer":    {members: "n1 n2 n3", nonVoters: "n2", want: true},
		"a voter was removed":          {members: "n1 n3 n4", want: true},
		"the silent node has no vote":  {members: "n1 n3", nonVoters: "n3"},
		"another node knows a leader":  {members: "n1 n3", leader: "n2"},
		"the node knows no member yet": {},
	} {
		for _, state := range []string{clusterstate.Starting, clusterstate.NoQuorum} {
			e := doctortest.Healthy(t)
			e.Nodes[0].State, e.Nodes[2].State, e.Nodes[2].Status = state, clusterstate.Down, nil
			e.Nodes[0].Status.Replicas = []*kvpb.ReplicaStatus{
				{Keyspace: contract.CatalogName, Members: strings.Fields(c.members), NonVoters: strings.Fields(c.nonVoters)},
			}
			e.Nodes[1].Status.Replicas = []*kvpb.ReplicaStatus{{Keyspace: contract.CatalogName, Leader: c.leader}}
			f := doctor.Diagnose(e).Findings[1] // after that of n3
			if got := len(f.Advice) == 2 && reflect.DeepEqual(f.Advice[1], advice.RecoverCluster().IfGone()); got != c.want {
				t.Errorf("%s, %s: %+v", name, state, f)
			}
		}
	}
}
