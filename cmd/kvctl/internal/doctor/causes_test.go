package doctor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/protocol/linkrules"
)

// obstacles are the ways in which n1 can lose contact with a peer. name is empty if the way is harmless.
var obstacles = []struct {
	name  string
	apply func(e *doctor.Examination, peer *clusterstate.Node)
}{
	{"", func(*doctor.Examination, *clusterstate.Node) {}},
	{"", inject(link.Rule{Delay: 299 * time.Millisecond})},
	{"", inject(link.Rule{Loss: 0.09})},
	{"the injected faults", inject(link.Rule{Delay: 300 * time.Millisecond})},
	{"the injected faults", inject(link.Rule{Loss: 0.1})},
	{"the injected faults", inject(link.Rule{Action: link.Hole})},
	{"PEER", func(_ *doctor.Examination, peer *clusterstate.Node) { peer.State, peer.Status = clusterstate.Down, nil }},
	{"PEER", func(_ *doctor.Examination, peer *clusterstate.Node) {
		peer.State, peer.Status = clusterstate.Paused, nil
	}},
	{"the disk of PEER", func(_ *doctor.Examination, peer *clusterstate.Node) {
		peer.Status.Replicas = []*kvpb.ReplicaStatus{{Stalls: &kvpb.Stalls{DiskNs: int64(time.Minute)}}}
	}},
	{"the broken links", breakLink(false)},
	{"", breakLink(true)},
}

func inject(r link.Rule) func(*doctor.Examination, *clusterstate.Node) {
	return func(e *doctor.Examination, peer *clusterstate.Node) {
		r.From, r.To = peer.ID, "n1"
		e.Faults[0].Rules = append(e.Faults[0].Rules, linkrules.Encode([]link.Rule{r})...)
	}
}

func breakLink(onlyGossip bool) func(*doctor.Examination, *clusterstate.Node) {
	return func(e *doctor.Examination, peer *clusterstate.Node) {
		e.Links[0] = append(e.Links[0], &kvpb.BrokenLink{Node: peer.ID, Cause: string(link.Silent), Gossip: onlyGossip})
	}
}

// A lost quorum is an effect only if both peers are out of reach. One obstacle must not hide the unknown second one.
func TestOnlySufficientCausesExplainAnEffect(t *testing.T) {
	for i, first := range obstacles {
		for j, second := range obstacles {
			t.Run(fmt.Sprint(i, j), func(t *testing.T) {
				e := doctortest.Healthy(t)
				e.Links, e.Keyspaces = make([][]*kvpb.BrokenLink, 3), nil
				e.Nodes[0].State = clusterstate.NoQuorum
				e.Nodes[0].Status.Replicas = []*kvpb.ReplicaStatus{{Mode: "cp", Members: []string{"n1", "n2", "n3"}}}
				first.apply(&e, &e.Nodes[1])
				second.apply(&e, &e.Nodes[2])
				var want []string
				if first.name != "" && second.name != "" {
					want = []string{strings.Replace(first.name, "PEER", "n2", 1), strings.Replace(second.name, "PEER", "n3", 1)}
					slices.Sort(want)
				}
				checkLostQuorum(t, doctor.Diagnose(e), slices.Compact(want))
			})
		}
	}
}

// checkLostQuorum checks that the lost quorum is shown once, after the causes that it should have, and that injected
// faults come first.
func checkLostQuorum(t *testing.T, d doctor.Diagnosis, causes []string) {
	const lost = "n1 has lost its quorum"
	var shown []doctor.Problem
	for _, p := range d.Problems() {
		shown = append(append(shown, p), p.Effects...)
	}
	at := slices.IndexFunc(shown, func(p doctor.Problem) bool { return strings.HasPrefix(p.What, lost) })
	if got := slices.Sorted(slices.Values(shown[at].ExplainedBy)); !slices.Equal(got, causes) {
		t.Errorf("explained by %v, want %v", got, causes)
	}
	if causes != nil && (at != len(shown)-1 || !strings.HasPrefix(d.Findings[len(d.Findings)-1].What, lost)) {
		t.Errorf("the effect precedes a cause: %s", outline(d))
	}
	if causes == nil && len(shown[at].Try) == 0 {
		t.Error("a problem without a known cause has no advice")
	}
	if slices.ContainsFunc(shown[1:], func(p doctor.Problem) bool { return strings.HasPrefix(p.What, "injected") }) {
		t.Errorf("the injected faults are not first, or are repeated: %s", outline(d))
	}
}

func TestSlowLinksExplainStalls(t *testing.T) {
	e := doctortest.Healthy(t)
	e.Faults[0].Rules = linkrules.Encode([]link.Rule{{From: link.Any, To: link.Any, Delay: 1500 * time.Millisecond}})
	stalls := &kvpb.Stalls{PeerNs: map[string]int64{"n2": 12e9, "n3": 12e9}}
	e.Nodes[0].Status.Replicas = []*kvpb.ReplicaStatus{{Keyspace: "carts", Group: "3/0", Mode: "ap", Stalls: stalls}}
	d := doctor.Diagnose(e)
	if got, want := outline(d), "injected faults; [the injected faults] carts"; got != want || d.Healthy {
		t.Errorf("got %s\nwant %s", got, want)
	}
	for _, f := range d.Findings {
		if strings.Contains(f.Try, "MTU") {
			t.Errorf("%s; try: %s", f.What, f.Try)
		}
	}
}

func TestEffectsNameTheFailedNodesInJSON(t *testing.T) {
	for _, f := range doctor.Diagnose(withDeadNodes(t, 2)).Findings[2:] {
		if !slices.Equal(f.CausedBy, []string{"n2", "n3"}) {
			t.Errorf("%s is caused by %v", f.What, f.CausedBy)
		}
	}
}
