package node_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/frontend/gateway"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/internal/server/node"
)

// absence is a cluster whose node n3 is stopped, and has missed writes to the keyspace ks. The last one is to the key
// "missed".
type absence struct {
	*site
	t  *testing.T
	ks *client.Keyspace
}

func newAbsence(t *testing.T, mode string) absence {
	a := absence{site: newSite(3, link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond})), t: t}
	first := a.run(t, "n1", "n1")
	a.run(t, "n2", "n2", "n1")
	<-a.run(t, "n3", "n3", "n1").Ready()
	<-first.Ready()
	a.must(first.Admin().CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "ks", Mode: mode}))
	a.must(first.Admin().CreateKeyspace(t.Context(), &kvpb.CreateKeyspaceRequest{Name: "cache", Mode: "ap", Durability: "memory"}))
	time.Sleep(2 * time.Second)
	a.must(nil, a.stops[2]())
	a.stops, a.ks = a.stops[:2], a.keyspace(t, "ks", "n1")
	value := make([]byte, 100<<10)
	for i := range 80 {
		a.must(rand.Read(value))
		a.must(a.ks.Put(t.Context(), fmt.Sprint(i), value))
	}
	a.must(a.ks.Put(t.Context(), "missed", nil))
	return a
}

func (a absence) must(_ any, err error) {
	if a.t.Helper(); err != nil {
		a.t.Fatal(err)
	}
}

// connectSlowly delays the links to n3. In virtual time only latency makes a transfer take time.
func (a absence) connectSlowly() {
	const delay = 60 * time.Millisecond
	a.must(nil, a.network.Rules().Set([]link.Rule{{From: "n1", To: "n3", Delay: delay}, {From: "n2", To: "n3", Delay: delay}}))
}

// writeUntilReady keeps writing until a probe succeeds.
func (a absence) writeUntilReady(probe func() gateway.Health) {
	a.t.Helper()
	for began := time.Now(); !probe().Ready; time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			a.t.Fatal(probe())
		}
		a.must(a.ks.Put(a.t.Context(), "new", nil))
	}
}

func (a absence) wantCaughtUp(n *node.Node) {
	a.t.Helper()
	if items, err := n.Peek("ks", "missed"); len(items) == 0 {
		a.t.Errorf("n3 is ready without the last write that it has missed: %v", err)
	}
}

func TestReturningNodeIsReadyOnceItHasCaughtUp(t *testing.T) {
	for _, mode := range []string{"ap", "cp"} {
		t.Run(mode, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				a := newAbsence(t, mode)
				defer a.stop(t)
				a.connectSlowly()
				n3 := a.run(t, "n3", "n3", "n1")
				if mode == "ap" {
					a.writeUntilReady(n3.APHealth)
					a.wantCaughtUp(n3)
				}
				a.writeUntilReady(n3.Health)
				a.wantCaughtUp(n3)
			})
		})
	}
}

func TestNodeThatStartsInAPartitionIsReadyOnlyForAP(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		a := newAbsence(t, "ap")
		defer a.stop(t)
		a.must(nil, a.network.Rules().Set(link.Isolate("n3", []string{"n1", "n2", "n3"})))
		n3 := a.run(t, "n3", "n3", "n1")
		a.writeUntilReady(n3.APHealth)
		if n3.Health().Ready {
			t.Error("n3 is ready for all traffic without a majority")
		}

		a.connectSlowly()
		a.writeUntilReady(func() gateway.Health {
			if h := n3.APHealth(); !h.Ready {
				t.Fatalf("after the heal, %v", h)
			}
			return n3.Health()
		})
		a.wantCaughtUp(n3)
	})
}

func TestRestartedNodeServesManyGroupsWithinTheGracePeriod(t *testing.T) {
	linktest.Large(t)
	inWorld(t, func(t *testing.T, w *world) {
		groups := w.create("ap", 192, 3)
		w.cut(w.far)
		w.kill(w.far)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		_ = w.Restart(ctx, w.far) // it cannot become ready without a majority

		for _, group := range slices.Backward(groups) {
			w.sessionAt(w.far).put("v", group)
		}
	})
}

func TestHandoverKeepsNodesReadyAndALostMajorityDoesNot(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(3, link.NewNetwork(link.NetworkConfig{Latency: 5 * time.Millisecond}))
		defer s.stop(t)
		pace := new(engine.Pace)
		s.disks["n1"] = engine.Slow(vfs.NewCrashableMem(), pace)
		nodes := []*node.Node{s.run(t, "n1", "n1"), s.run(t, "n2", "n2", "n1"), s.run(t, "n3", "n3", "n1")}
		for _, n := range nodes {
			<-n.Ready()
		}
		time.Sleep(5 * time.Second)     // until all nodes vote
		pace.Set(10 * time.Millisecond) // so that the test sees the old leader while it stores the new term
		drained := make(chan error, 1)
		go func() {
			_, err := nodes[0].Admin().Drain(t.Context(), &kvpb.DrainRequest{})
			drained <- err
		}()
		leaderless := false
		for range 1000 {
			time.Sleep(time.Millisecond)
			for _, n := range nodes {
				h := n.Health()
				leaderless = leaderless || h.Groups[0].Leader == ""
				if !h.Ready {
					t.Errorf("during the handover: %v", h)
				}
			}
		}
		if err := <-drained; err != nil || !leaderless {
			t.Fatalf("the drain has returned %v; a node was without a leader: %t", err, leaderless)
		}

		all := []string{"n1", "n2", "n3"}
		if err := s.network.Rules().Set(link.With(link.Isolate("n1", all), link.Isolate("n2", all)...)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		for _, n := range nodes {
			if h := n.Health(); h.Ready {
				t.Errorf("%s is ready without a majority", h.Node)
			}
		}
	})
}

// A rolling restart stops the next node as soon as the previous one reports that it is ready.
func TestNodeThatHasJustBecomeReadyStaysReadyDuringAHandover(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		s := newSite(3, link.NewNetwork(link.NetworkConfig{Latency: time.Millisecond}))
		defer s.stop(t)
		leader := s.run(t, "n1", "n1")
		s.run(t, "n2", "n2", "n1")
		<-s.run(t, "n3", "n3", "n1").Ready()
		time.Sleep(5 * time.Second) // until all nodes vote
		if err := s.stops[2](); err != nil {
			t.Fatal(err)
		}
		s.stops = s.stops[:2]
		restarted := s.run(t, "n3", "n3", "n1")
		for began := time.Now(); !restarted.Health().Ready; time.Sleep(time.Millisecond) {
			if time.Since(began) > 30*time.Second {
				t.Fatal(restarted.Health())
			}
		}

		drained := make(chan error, 1)
		go func() {
			_, err := leader.Admin().Drain(t.Context(), &kvpb.DrainRequest{})
			drained <- err
		}()
		leaderless := false
		for range 2000 {
			time.Sleep(250 * time.Microsecond)
			h := restarted.Health()
			leaderless = leaderless || h.Groups[0].Leader == ""
			if !h.Ready {
				t.Errorf("during the handover: %v", h)
			}
		}
		if err := <-drained; err != nil || !leaderless {
			t.Fatalf("the drain has returned %v; n3 was without a leader: %t", err, leaderless)
		}
	})
}
