package link

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

// replaced starts a process of another cluster under the name and at the place of n3.
func (s *stage) replaced(t *testing.T, reports func(OtherCluster)) *Endpoint {
	t.Helper()
	s.nodes["n3"].Kill()
	other := s.restart(t, "n3")
	other.Introduce(Introduction{Cluster: "d", Start: 11, Resolve: s.resolve, OtherCluster: reports})
	return other
}

func TestConnectionsBetweenTwoClustersAreRefused(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		var here, there []OtherCluster
		s.nodes["n1"].Introduce(Introduction{Cluster: "c", Start: 10, Resolve: s.resolve, OtherCluster: func(o OtherCluster) { here = append(here, o) }})
		other := s.replaced(t, func(o OtherCluster) { there = append(there, o) })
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
		if got := s.nodes["n1"].OtherClusters(); len(got) != 1 || got[0].Node != "n3" {
			t.Errorf("refused: %+v", got)
		}
		s.nodes["n3"].Kill()
		s.introduce(s.restart(t, "n3"), 12)
		here, there := s.connect(t, "n1", "n3", Raft)
		send(t, here, "hello")
		expect(t, there, "hello")
		if got := s.nodes["n1"].OtherClusters(); len(got) != 0 {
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

// Nodes of earlier releases let processes of other clusters in, and know no answer but a
// welcome. They are refused all the same.
func TestEarlierReleaseOfAnotherClusterIsRefused(t *testing.T) {
	s := listen(t, func(*Config) {})
	for _, e := range s.nodes {
		s.introduce(e, 10)
	}
	old := presence{Incarnation: Incarnation{9, 77}, cluster: clusterNumber("d"), addr: "127.0.0.1:1"}
	t.Run("dials", func(t *testing.T) {
		raw, err := net.Dial("tcp", s.nodes["n1"].Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer raw.Close()
		_, _ = raw.Write(append(preface{from: "n3", to: "n1", kind: Raft}.encode(), old.encode()...))
		_ = raw.SetReadDeadline(time.Now().Add(patience))
		if answer, err := io.ReadAll(raw); err != nil || len(answer) == 0 || answer[0] == welcome || answer[0] == refused {
			t.Errorf("answered %x, %v", answer, err)
		}
	})
	t.Run("is dialled", func(t *testing.T) {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go func() {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			defer raw.Close()
			_, _ = raw.Write(append([]byte{welcome}, old.encode()...))
			_, _ = io.Copy(io.Discard, raw) // until the dialer hangs up
		}()
		book := s.nodes["n1"].world.(*sockets)
		book.cfg.Resolve = func(string) (string, string, bool) { return l.Addr().String(), "", true }
		if _, err := s.dial("n1", "n3", Raft, patience); !errors.Is(err, store.Denied) {
			t.Errorf("%v", err)
		}
	})
}
