package link

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// replaced starts a process of another cluster under the name and at the place of n3.
func (s *stage) replaced(t *testing.T, reports func(Outsider)) *Endpoint {
	t.Helper()
	s.nodes["n3"].Kill()
	other := s.restart(t, "n3")
	other.Introduce(Introduction{Cluster: "d", Start: 11, Resolve: s.resolve, Outsider: reports})
	return other
}

func TestConnectionsBetweenTwoClustersAreRefused(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		var here, there []Outsider
		s.nodes["n1"].Introduce(Introduction{Cluster: "c", Start: 10, Resolve: s.resolve, Outsider: func(o Outsider) { here = append(here, o) }})
		other := s.replaced(t, func(o Outsider) { there = append(there, o) })
		for _, kind := range []Kind{Raft, RPC, Calls, Gossip} {
			for _, way := range [][2]string{{"n1", "n3"}, {"n3", "n1"}} {
				_, err := s.dial(way[0], way[1], kind, patience)
				if e := store.AsError(err); e.Code != store.Denied || e.Try == "" || !strings.Contains(e.Msg, "another cluster") {
					t.Errorf("a %s connection from %s to %s: %v", kind, way[0], way[1], err)
				}
			}
		}
		expectNotExpelled(t, other)
		expectNotExpelled(t, s.nodes["n1"])
		if len(here) != 1 || here[0].Node != "n3" || here[0].Addr != other.Addr() {
			t.Errorf("n1 reported %+v", here)
		}
		if len(there) != 1 || there[0].Node != "n1" || !there[0].Called {
			t.Errorf("the process of the other cluster reported %+v", there)
		}
	})
}

func TestOtherClusterIsForgottenWhenTheMemberIsBack(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		s.replaced(t, nil)
		if _, err := s.dial("n1", "n3", Raft, patience); err == nil {
			t.Fatal("n1 took a process of another cluster for n3")
		}
		if got := s.nodes["n1"].Outsiders(); len(got) != 1 || got[0].Node != "n3" {
			t.Errorf("refused: %+v", got)
		}
		s.nodes["n3"].Kill()
		s.introduce(s.restart(t, "n3"), 12)
		here, there := s.connect(t, "n1", "n3", Raft)
		send(t, here, "hello")
		expect(t, there, "hello")
		if got := s.nodes["n1"].Outsiders(); len(got) != 0 {
			t.Errorf("still refused: %+v", got)
		}
	})
}

// A process may connect before it belongs to a cluster. What both ends said then must not hold
// when it joins one.
func TestConnectionsEndWhenAProcessJoinsACluster(t *testing.T) {
	for cluster, allowed := range map[string]bool{"c": true, "d": false} {
		t.Run(cluster, func(t *testing.T) {
			onEachCluster(t, func(t *testing.T, s *stage) {
				s.nodes["n3"].Kill()
				joiner := s.restart(t, "n3")
				joiner.Introduce(Introduction{Resolve: s.resolve})
				here, _ := s.connect(t, "n1", "n3", Raft)
				joiner.Introduce(Introduction{Cluster: cluster, Start: 11, Resolve: s.resolve})
				if err := ending(here); isTimeout(err) {
					t.Error("a connection from before the join is kept")
				}
				if _, err := s.dial("n1", "n3", Raft, patience); (err == nil) != allowed {
					t.Errorf("after the join: %v", err)
				}
			})
		})
	}
}
