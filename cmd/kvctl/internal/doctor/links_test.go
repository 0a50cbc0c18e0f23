package doctor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor/doctortest"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/ops/clusterstate"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func TestDoctorNamesABrokenLinkAndItsCause(t *testing.T) {
	for _, c := range []struct {
		cause               link.Cause
		gossip              bool
		severity, says, try string
	}{
		{link.Unresolved, false, doctor.Fault, "the name does not resolve", "DNS of n1"},
		{link.Refused, false, doctor.Fault, "the connection is refused", "--advertise of n3"},
		{link.Silent, false, doctor.Fault, "the connection is silent", "firewalls"},
		{link.Certificate, false, doctor.Fault, "the certificate is not accepted", "kvctl cert show"},
		{link.Silent, true, doctor.Warning, "only gossip is blocked: the connection is silent", "TCP and UDP"},
		{link.NoPackets, true, doctor.Warning, "only gossip is blocked: UDP packets get no response", "TCP and UDP"},
	} {
		e := doctortest.Healthy(t)
		e.Links = [][]*kvpb.BrokenLink{{{Node: "n3", Addr: "host:1", Cause: string(c.cause), Gossip: c.gossip}}, nil, nil}
		got := doctor.Diagnose(e).Findings
		if len(got) != 1 || got[0].Severity != c.severity || got[0].What != "n1 cannot reach n3 at host:1: "+c.says || !strings.Contains(got[0].Try, c.try) {
			t.Errorf("%+v, want %+v", got, c)
		}
	}
}

func TestLinksOfOneNodeAreFewFindings(t *testing.T) {
	for state, want := range map[string]string{
		clusterstate.Down:        "n9 is down",
		clusterstate.Unreachable: "n9 does not respond; [n9] n1, n2, n3 and 5 more cannot reach n9 at a",
		clusterstate.Starting: "n1, n2, n3 and 5 more cannot reach n9 at a; n9 cannot reach n1 at a, n2 at a, n3 at a and 5 more; " +
			"[the broken links] n9 responds but does not serve",
	} {
		e := doctor.Examination{InProcess: true, Faults: make([]*kvpb.FaultsResponse, 9), Metrics: make([]doctor.Metrics, 9)}
		e.Links = make([][]*kvpb.BrokenLink, 9)
		last := clusterstate.Node{ID: "n9", State: state}
		for i := range 8 {
			name := fmt.Sprint("n", i+1)
			e.Nodes = append(e.Nodes, clusterstate.Node{ID: name, State: clusterstate.Ready, Status: new(kvpb.StatusResponse)})
			e.Links[i] = []*kvpb.BrokenLink{{Node: "n9", Addr: "a", Cause: string(link.Silent)}}
			if state == clusterstate.Starting {
				last.Status = &kvpb.StatusResponse{Replicas: []*kvpb.ReplicaStatus{{Mode: "cp", Members: []string{"n1", "n2", "n9"}}}}
				e.Links[8] = append(e.Links[8], &kvpb.BrokenLink{Node: name, Addr: "a", Cause: string(link.Silent)})
			}
		}
		e.Nodes = append(e.Nodes, last)
		d := doctor.Diagnose(e)
		if got := outline(d); got != want || slices.ContainsFunc(d.Findings, func(f doctor.Finding) bool { return strings.HasPrefix(f.Try, "wait") }) {
			t.Errorf("got %s\nwant %s\n%+v", got, want, d.Findings)
		}
	}
}

// n2 reports a stall for a peer that it cannot reach.
func TestOneCutLinkIsNeitherStuckReplicationNorALostQuorum(t *testing.T) {
	const notReady = "n2 is not ready: it has no contact with the leader of orders (n1)"
	for cause, want := range map[link.Cause][]string{
		link.Silent:   {"n2 cannot reach n1", notReady},
		link.SmallMTU: {"n2 cannot reach n1", "carts: replication from n1 to n2 is stuck", notReady},
	} {
		e := doctortest.Healthy(t)
		e.Links = [][]*kvpb.BrokenLink{nil, {{Node: "n1", Cause: string(cause)}}, nil}
		e.Nodes[1].State = clusterstate.NoQuorum
		e.Nodes[1].Status.Replicas = []*kvpb.ReplicaStatus{
			{Keyspace: "orders", Group: "2/0", Mode: "cp", Members: []string{"n1", "n2", "n3"}},
			{Keyspace: "carts", Group: "3/0", Mode: "ap", Stalls: &kvpb.Stalls{PeerNs: map[string]int64{"n1": 60e9}}},
		}
		got := doctor.Diagnose(e).Findings
		if !slices.EqualFunc(got, want, func(f doctor.Finding, prefix string) bool { return strings.HasPrefix(f.What, prefix) }) {
			t.Errorf("%s: %+v, want %q", cause, got, want)
		}
	}
}
