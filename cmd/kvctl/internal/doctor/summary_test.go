package doctor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/problem"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

// withDeadNodes returns a cluster with ten cp groups and ten ap groups, in which the last nodes are down.
func withDeadNodes(t *testing.T, dead int) doctor.Examination {
	t.Helper()
	e, staleness := doctortest.Healthy(t), ""
	for i := range e.Keyspaces {
		k := &e.Keyspaces[i]
		g := k.Groups[0]
		for n := 3 - dead; n < 3; n++ {
			g.Replicas[n].Role = clusterstate.Unreachable
			e.Nodes[n].State, e.Nodes[n].Status = "down", nil
		}
		if dead > 1 {
			g.Leader, e.Nodes[0].State, e.Nodes[0].Reasons = "", clusterstate.NoQuorum, problem.Plain("a")
			e.Nodes[0].Status.Replicas = []*kvpb.ReplicaStatus{{Group: "2/0", Mode: "cp", Members: g.Members}}
		}
		k.Groups = nil
		for shard := range 10 {
			g.ID = fmt.Sprintf("%d/%d", 3-i, shard)
			k.Groups = append(k.Groups, g)
			if k.Mode == "ap" {
				staleness += fmt.Sprintf("kv_node_ap_staleness_seconds{keyspace=\"carts\",group=%q} 1%d\n", g.ID, shard+1)
			}
		}
	}
	for n := range 3 - dead {
		e.Metrics[n] = doctortest.Metrics(t, staleness)
	}
	return e
}

func outline(d doctor.Diagnosis) string {
	var lines []string
	for _, p := range d.Problems() {
		subject, _, _ := strings.Cut(p.What, ":")
		lines = append(lines, subject)
		for _, f := range p.Effects {
			subject, _, _ := strings.Cut(f.What, ":")
			lines = append(lines, fmt.Sprintf("%v %s", f.ExplainedBy, subject))
		}
	}
	return strings.Join(lines, "; ")
}

func TestDeadNodeIsOneProblemWithEffects(t *testing.T) {
	e := withDeadNodes(t, 1)
	e.Nodes[0].Status.OpenCircuits, e.Nodes[1].Status.OpenCircuits = []string{"n3"}, []string{"n3"}
	e.Nodes[0].Drained = true
	d := doctor.Diagnose(e)
	if got, want := outline(d), "n3 is down; [n3] n1 and n2; [n3] 10 groups of carts; [n3] 10 groups of orders; n1 is drained"; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	if !slices.ContainsFunc(d.Findings, func(f doctor.Finding) bool { return f.Group == "2/9" }) {
		t.Error("the findings no longer name each group")
	}
}

func TestLostMajorityIsAnEffectOfAllDeadNodes(t *testing.T) {
	want := "n2 and n3 are down; [n2 n3] n1 has lost its quorum (a); [n2 n3] 10 groups of orders; [n2 n3] 10 groups of carts"
	if got := outline(doctor.Diagnose(withDeadNodes(t, 2))); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
}

func TestSameFindingOfManyGroupsIsOneProblem(t *testing.T) {
	if got := outline(doctor.Diagnose(withDeadNodes(t, 0))); got != "10 groups of carts" {
		t.Errorf("got %s", got)
	}
}

func TestNodeWithManyReasonsNamesAFew(t *testing.T) {
	e := doctortest.Healthy(t)
	e.Nodes[0].State, e.Nodes[0].Reasons = clusterstate.NoQuorum, problem.Plain("a", "b", "c", "d", "e")
	if got := doctor.Diagnose(e).Findings[0].What; got != "n1 has lost its quorum (a; b; and 3 more)" {
		t.Error(got)
	}
}
