package link

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

// again starts n3 again, on a directory in which it finds the number of a start.
func (s *stage) again(t *testing.T, start, follows uint64, gaps ...Gap) *Endpoint {
	t.Helper()
	s.nodes["n3"].Kill()
	e := s.restart(t, "n3")
	e.Introduce(Introduction{Cluster: "c", Start: start, Follows: follows, Gaps: gaps, Resolve: s.resolve})
	return e
}

func TestOldCopyOfADirectoryIsRefused(t *testing.T) {
	for _, way := range [][2]string{{"n3", "n1"}, {"n1", "n3"}} {
		t.Run("from "+way[0], func(t *testing.T) {
			onEachCluster(t, func(t *testing.T, s *stage) {
				for _, run := range [][2]uint64{{11, 10}, {12, 11}, {14, 13}} { // n1 need not meet every start
					s.again(t, run[0], run[1])
					s.connect(t, way[0], way[1], Raft)
				}
				old := s.again(t, 20, 12)
				if _, err := s.dial(way[0], way[1], Raft, patience); !errors.Is(err, store.Denied) {
					t.Errorf("the dial: %v", err)
				}
				_, _ = s.dial("n3", "n1", Calls, patience) // on real sockets a process hears it when it dials
				select {
				case <-old.Expelled():
				case <-time.After(patience):
					t.Fatal("the process on the old copy was not expelled")
				}
				if why := store.AsError(old.Err()); why.Code != store.Denied || why.Try == "" {
					t.Errorf("it was told: %v", old.Err())
				}
				latest := s.again(t, 21, 14)
				s.connect(t, way[0], way[1], Raft)
				expectNotExpelled(t, latest)
			})
		})
	}
}

func TestDateInAGapShowsAnOldCopy(t *testing.T) {
	for _, way := range [][2]string{{"n3", "n1"}, {"n1", "n3"}} {
		t.Run("from "+way[0], func(t *testing.T) {
			onEachCluster(t, func(t *testing.T, s *stage) {
				e := s.again(t, 12, 10)
				s.connect(t, way[0], way[1], Raft)
				e.SetDate(15)
				if err := e.Ask(t.Context(), "n1"); err != nil {
					t.Fatal(err)
				}

				s.again(t, 30, 20, Gap{10, 12}, Gap{14, 20})
				if _, err := s.dial(way[0], way[1], Raft, patience); !errors.Is(err, store.Denied) {
					t.Errorf("the dial: %v", err)
				}
				latest := s.again(t, 31, 20, Gap{10, 12}, Gap{15, 20})
				s.connect(t, way[0], way[1], Raft)
				expectNotExpelled(t, latest)
			})
		})
	}
}

func TestProcessThatOnlyAsksIsJudgedAndNotRecorded(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		s.again(t, 12, 10)
		s.connect(t, "n3", "n1", Raft)
		s.nodes["n3"].Kill()
		old := s.restart(t, "n3")
		old.Prepare(Introduction{Cluster: "c", Follows: 10, Resolve: s.resolve})
		if err := old.Ask(t.Context(), "n2"); err != nil {
			t.Errorf("n2 knows no date, and answers %v", err)
		}
		if err := old.Ask(t.Context(), "n1"); !errors.Is(err, store.Denied) {
			t.Errorf("n1 knows a later date, and answers %v", err)
		}
		if r := old.Rejection(); r != (Rejection{12, "n1"}) {
			t.Errorf("the copy has the rejection %+v", r)
		}
		s.again(t, 13, 12)
		s.connect(t, "n3", "n2", Raft)
	})
}

// What a node has met is known to its next process, and written down before the other is let in.
func TestOldCopyIsRefusedAfterARestartOfAll(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		runs := map[string]Run{}
		remember := func(node string, run Run) error { runs[node] = run; return nil }
		introduce := func() {
			s.nodes["n1"].Introduce(Introduction{Cluster: "c", Start: 10, Resolve: s.resolve, Remember: remember})
		}
		introduce()
		s.again(t, 12, 10)
		s.connect(t, "n3", "n1", Raft)
		if runs["n3"].Start != 12 || runs["n3"].Follows != 10 {
			t.Fatalf("n1 wrote down %+v", runs)
		}
		s.nodes["n1"].Kill()
		s.restart(t, "n1").Recall(runs)
		introduce()
		old := s.again(t, 20, 10)
		if _, err := s.dial("n3", "n1", Raft, patience); !errors.Is(err, store.Denied) {
			t.Errorf("the dial: %v", err)
		}
		<-old.Expelled()

		failed := errors.New("the disk is full")
		remember = func(string, Run) error { return failed }
		introduce()
		s.again(t, 21, 12)
		if _, err := s.dial("n3", "n1", Raft, patience); err == nil {
			t.Error("a process is let in that could not be written down")
		}
	})
}

func TestConcurrentConnectionsStoreARestartOnce(t *testing.T) {
	inMemory(t, NetworkConfig{}, func(t *testing.T, s *stage) {
		stored := 0
		s.nodes["n1"].Introduce(Introduction{Cluster: "c", Start: 10, Remember: func(string, Run) error {
			stored++
			time.Sleep(time.Millisecond)
			return nil
		}})
		e := s.again(t, 12, 10)
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				if _, err := dialFrom(e, "n1"); err != nil {
					t.Error(err)
				}
			})
		}
		if all.Wait(); stored != 1 {
			t.Errorf("the process was stored %d times", stored)
		}
	})
}

// n1 belongs to a copy of the cluster, in which both nodes have had other starts.
func TestStaleNodeExpelsNobody(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		other := Run{Incarnation: Incarnation{20, 77}, Written: 20}
		s.nodes["n1"].Recall(map[string]Run{"n3": other})
		s.nodes["n3"].Recall(map[string]Run{"n1": other})
		if _, err := s.dial("n3", "n1", Raft, patience); !errors.Is(err, store.Denied) {
			t.Errorf("the dial: %v", err)
		}
		expectNotExpelled(t, s.nodes["n3"])
	})
}

func TestOnlyANodeThatHasCheckedADirectoryAcceptsIt(t *testing.T) {
	onEachCluster(t, func(t *testing.T, s *stage) {
		s.connect(t, "n3", "n1", Raft)
		s.nodes["n3"].Kill()
		e := s.restart(t, "n3")
		e.Prepare(Introduction{Cluster: "c", Follows: 10, Resolve: s.resolve})
		for name, want := range map[string]bool{"n1": true, "n2": false} {
			if got := e.Accepts(t.Context(), name, s.nodes[name].Addr()); got != want {
				t.Errorf("%s accepts it: %t", name, got)
			}
		}
	})
}
