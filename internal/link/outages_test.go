package link

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// withDeadNode runs a test after 50 callers at n1 have dialled the dead n2 ten times a second, for 5.2 s.
func withDeadNode(t *testing.T, test func(*testing.T, *Network, *stage)) {
	linktest.Bubble(t, func(t *testing.T) {
		n := NewNetwork(NetworkConfig{Latency: time.Millisecond})
		run(t, &stage{open: n.Endpoint, nodes: map[string]*Endpoint{}}, func(t *testing.T, s *stage) {
			s.nodes["n2"].Kill()
			var callers sync.WaitGroup
			for range 50 {
				callers.Go(func() {
					for range 52 {
						if _, err := s.nodes["n1"].Dial(t.Context(), "n2", Raft); !errors.Is(err, syscall.ECONNREFUSED) {
							t.Errorf("a dial to the dead node: %v", err)
						}
						time.Sleep(100 * time.Millisecond)
					}
				})
			}
			callers.Wait()
			test(t, n, s)
		})
	})
}

func TestDialsToADeadNodeAreLimited(t *testing.T) {
	withDeadNode(t, func(t *testing.T, n *Network, s *stage) {
		if got := n.Usage(func(_, to string, _ Kind) bool { return to == "n2" }).Dials; got < 55 || got > 60 {
			t.Errorf("%d dials, want the first 50 and two a second", got)
		}
		s.connect(t, "n1", "n3", Raft)
		s.restart(t, "n2")
		time.Sleep(redialPause)
		s.connect(t, "n1", "n2", Raft)
	})
}

func TestNodeThatConnectsIsDialledAtOnce(t *testing.T) {
	withDeadNode(t, func(t *testing.T, _ *Network, s *stage) {
		s.restart(t, "n2")
		if _, err := s.nodes["n1"].Dial(t.Context(), "n2", Raft); err == nil {
			t.Fatal("the test did not begin during a pause")
		}
		s.connect(t, "n2", "n1", Calls)
		s.connect(t, "n1", "n2", Raft)
	})
}

// A machine that is switched off refuses nothing, and dials to it end only with their deadlines.
func TestSilentNodeGetsOneDialAtATime(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var s outages
		var dials atomic.Int32
		dial := func(patience time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			began := time.Now()
			_, err := s.dial(ctx, destination{"n2", Raft}, func() (ownedConn, error) {
				dials.Add(1)
				<-ctx.Done()
				return nil, ctx.Err()
			})
			if !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != patience {
				t.Errorf("a dial with a deadline of %v ended after %v: %v", patience, time.Since(began), err)
			}
		}
		for range freeFailures {
			dial(time.Millisecond)
		}
		var callers sync.WaitGroup
		for range 20 {
			callers.Go(func() { dial(2 * time.Second) })
		}
		time.Sleep(time.Second)
		limited := dials.Load() - freeFailures
		s.end("n2")
		time.Sleep(time.Millisecond)
		if all := dials.Load() - freeFailures; limited != 1 || all != 20 {
			t.Errorf("%d dials during the outage and %d after it, want 1 and 20", limited, all)
		}
		callers.Wait()
	})
}
