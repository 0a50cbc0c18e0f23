package cp_test

import (
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// trip makes the round trip between two nodes take that long, and loses a hundredth of
// what they send.
func trip(a, b string, takes time.Duration) []link.Rule {
	return []link.Rule{
		{From: a, To: b, Delay: takes / 2, Jitter: takes / 20, Loss: 0.01},
		{From: b, To: a, Delay: takes / 2, Jitter: takes / 20, Loss: 0.01},
	}
}

func threeSites() []link.Rule {
	rules := trip("n1", "n2", 80*time.Millisecond)
	rules = append(rules, trip("n1", "n3", 150*time.Millisecond)...)
	return append(rules, trip("n2", "n3", 250*time.Millisecond)...)
}

func TestThreeDistantSitesKeepTheirLeaderForAnHour(t *testing.T) {
	linktest.Large(t)
	linktest.Bulk(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Timing = cp.Timing{} })
		c.rules(threeSites())
		<-time.After(30 * time.Second)
		leader := c.leader()
		term := leader.replica.Status().Term
		var slowest time.Duration
		for began := time.Now(); time.Since(began) < time.Hour; {
			at := time.Now()
			if _, err := leader.replica.Write(within(t, 5*time.Second), store.Command{Op: store.Put, Key: "k"}); err != nil {
				t.Fatalf("after %v: %v", time.Since(began), err)
			}
			slowest = max(slowest, time.Since(at))
			for _, m := range c.nodes {
				if s := m.replica.Status(); s.Leader != leader.name || s.Term != term {
					t.Fatalf("after %v: %s follows %q in term %d, and %s led in term %d", time.Since(began), m.name, s.Leader, s.Term, leader.name, term)
				}
			}
			<-time.After(5 * time.Second)
		}
		t.Logf("%s led throughout; the slowest write took %v", leader.name, slowest)
	})
}

// Two rounds of votes and perhaps a new connection for them do not fit into the time-outs
// of a data centre when a round trip takes longer than those.
func TestDistantSitesElectALeaderAndReplaceIt(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Timing = cp.Timing{} })
		c.rules([]link.Rule{{From: link.Any, To: link.Any, Delay: 250 * time.Millisecond, Jitter: 25 * time.Millisecond, Loss: 0.01}})
		put, slow := store.Command{Op: store.Put, Key: "k"}, 0
		for range 3 {
			began := time.Now()
			leader := c.leader()
			for _, err := c.write(put); err != nil; _, err = c.write(put) {
				if !errors.Is(err, store.Unknown) { // it lost its seat once more
					t.Fatal(err)
				}
			}
			if took := time.Since(began); took > 10*time.Second {
				slow++
			}
			<-time.After(20 * time.Second)
			if s := leader.replica.Status(); s.Role != "leader" {
				t.Errorf("%s is %s after 20 s without a fault", leader.name, s.Role)
			}
			c.start(leader.name, c.crash(leader), c.names)
		}
		if slow > 1 { // a vote is lost now and then
			t.Errorf("%d of 3 writes had to wait more than ten seconds for a leader", slow)
		}
	})
}

// Only the shared heartbeats of each two nodes go on while a group is idle.
func TestIdleGroupKeepsItsLeaderAndNoConnections(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Timing = cp.Timing{} })
		c.put("k", "v1")
		leader := c.leader()
		term := leader.replica.Status().Term
		<-time.After(5 * time.Minute)
		for _, m := range c.nodes {
			if s := m.replica.Status(); s.Leader != leader.name || s.Term != term {
				t.Errorf("%s follows %q in term %d, and %s led in term %d", m.name, s.Leader, s.Term, leader.name, term)
			}
			if n := m.ep.Connections(); n > 4 {
				t.Errorf("%s has %d connections, want 2 for heartbeats to each of two nodes", m.name, n)
			}
		}
		began := time.Now()
		c.put("k", "v2")
		if took := time.Since(began); took > 20*time.Millisecond {
			t.Errorf("the first write took %v", took)
		}
		<-time.After(200 * time.Millisecond)
		for _, m := range c.nodes {
			if got, err := m.get(within(t, time.Second), "k", store.Eventual); err != nil || got != "v2" {
				t.Errorf("%s has not heard of the write: %q, %v", m.name, got, err)
			}
		}
	})
}
