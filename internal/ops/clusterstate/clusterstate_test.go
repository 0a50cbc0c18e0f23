package clusterstate

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
)

func cp(role, leader string, term uint64) *kvpb.ReplicaStatus {
	return &kvpb.ReplicaStatus{
		Keyspace: "orders", Mode: "cp", Group: "2/0", Role: role, Leader: leader, Term: term, Ready: leader != "", Members: []string{"n1", "n2", "n3"},
	}
}

func ap(backlog map[string]uint64) *kvpb.ReplicaStatus {
	return &kvpb.ReplicaStatus{Keyspace: "carts", Mode: "ap", Group: "3/0", Role: "replica", Ready: true, Members: []string{"n1", "n2", "n3"}, Backlog: backlog}
}

func answer(ready bool, replicas ...*kvpb.ReplicaStatus) *kvpb.StatusResponse {
	return &kvpb.StatusResponse{Ready: ready, Served: true, Replicas: replicas}
}

func TestLeaderOfLatestTermWins(t *testing.T) {
	old, follower, leader := answer(true, cp("leader", "n1", 2)), answer(true, cp("follower", "n3", 3)), answer(true, cp("leader", "n3", 3))
	for name, statuses := range map[string][]*kvpb.StatusResponse{"old first": {old, follower, leader}, "new first": {leader, follower, old}} {
		nodes := []string{"n1", "n2", "n3"}
		if name == "new first" {
			nodes = []string{"n3", "n2", "n1"}
		}
		k, ok := New(nodes, statuses).Keyspace("orders")
		if g := k.Group(0); !ok || g.Leader != "n3" || g.LeaderTerm != 3 || g.Term != 3 || !slices.Equal(k.Leaders(), []string{"n3"}) {
			t.Errorf("%s: %+v", name, g)
		}
	}
}

func TestGroupWithoutLeader(t *testing.T) {
	s := New([]string{"n1", "n2", "n3"}, []*kvpb.StatusResponse{answer(false, cp("candidate", "", 4)), nil, nil})
	k, _ := s.Keyspace("orders")
	if g := k.Group(0); g.Leader != "" || g.Term != 4 || len(g.Members) != 3 || len(k.Leaders()) > 0 {
		t.Errorf("%+v", g)
	}
	if s.Nodes[0].State != NoQuorum || s.Nodes[1].State != Unreachable {
		t.Errorf("%+v", s.Nodes)
	}
	if _, ok := s.Keyspace("carts"); ok || k.Group(7).Leader != "" {
		t.Error("it has a keyspace or a group that nobody reports")
	}
}

func TestMembersThatDoNotAnswerAreUnreachable(t *testing.T) {
	s := New([]string{"n1", "n2", "n3"}, []*kvpb.StatusResponse{answer(true, ap(map[string]uint64{"n3": 7})), answer(true, ap(map[string]uint64{"n3": 9, "n1": 1})), nil})
	k, _ := s.Keyspace("carts")
	replicas := k.Group(0).Replicas
	if len(replicas) != 3 || replicas[0].Behind != 1 || replicas[2].Node != "n3" || replicas[2].Role != Unreachable || replicas[2].Behind != 9 {
		t.Errorf("%+v", replicas)
	}
	if s.Nodes[0].Groups != 1 || s.Nodes[0].State != Ready {
		t.Errorf("%+v", s.Nodes[0])
	}
}

func TestCatalogIsNoKeyspace(t *testing.T) {
	catalog := cp("leader", "n1", 1)
	catalog.Keyspace, catalog.Group = "_catalog", "1/0"
	if s := New([]string{"n1"}, []*kvpb.StatusResponse{answer(true, catalog)}); len(s.Keyspaces) > 0 || s.Nodes[0].Groups != 0 {
		t.Errorf("%+v", s)
	}
}

// Replicas of a deleted keyspace may still exist when another keyspace has its name.
func TestNameOfDeletedKeyspaceFindsTheNewOne(t *testing.T) {
	again := cp("leader", "n1", 1)
	again.Group = "10/0"
	if k, _ := New([]string{"n1"}, []*kvpb.StatusResponse{answer(true, again, cp("leader", "n1", 1))}).Keyspace("orders"); k.ID != 10 {
		t.Errorf("%+v", k)
	}
}

func TestServesNeedsLeaderOnCP(t *testing.T) {
	waits := cp("follower", "", 1)
	waits.Ready = true
	if Serves(waits) || !Serves(cp("follower", "n1", 1)) || !Serves(ap(nil)) {
		t.Error("a cp replica serves with a leader, an ap replica without")
	}
}

func TestRulesLeavesOutUnknownActions(t *testing.T) {
	rules, unknown := Rules(&kvpb.FaultsResponse{Rules: []*kvpb.LinkRule{{From: "n1", Action: "of-a-later-release"}, {From: "n1", To: "n2", Action: link.Hole.String()}}})
	if unknown == nil || len(rules) != 1 || rules[0].To != "n2" {
		t.Errorf("%+v, %v", rules, unknown)
	}
}

// fake is a cluster of n1, which answers, n2, which hangs, and no other node.
type fake struct{ kvpb.AdminClient }

func (f fake) Admin(name string) (kvpb.AdminClient, error) {
	switch name {
	case "n1":
		return f, nil
	case "n2":
		return hung{}, nil
	}
	return nil, errors.New("unknown node")
}

func (fake) Status(context.Context, *kvpb.StatusRequest, ...grpc.CallOption) (*kvpb.StatusResponse, error) {
	return answer(true, ap(nil)), nil
}

type hung struct{ kvpb.AdminClient }

func (hung) Status(ctx context.Context, _ *kvpb.StatusRequest, _ ...grpc.CallOption) (*kvpb.StatusResponse, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestAskWaitsForNoNodeLongerThanTheLimit(t *testing.T) {
	s := Ask(t.Context(), fake{}, []string{"n1", "n2", "n9"}, 10*time.Millisecond)
	if s.Nodes[0].State != Ready || s.Nodes[1].State != Unreachable || s.Nodes[2].State != Unreachable {
		t.Errorf("%+v", s.Nodes)
	}
}
