package cp_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func TestVoterWithoutAMajorityDoesNotTakeOver(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 5, nil)
		c.put("k", "v")
		leader := c.leader()
		term := leader.replica.Status().Term
		others := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return name == leader.name })
		var rules []link.Rule
		for _, name := range others[1:] {
			rules = append(rules, link.Rule{From: others[0], To: name, Action: link.Hole})
		}
		c.rules(rules)

		err := leader.replica.Transfer(within(t, 10*time.Second), others[0])
		if s := leader.replica.Status(); !errors.Is(err, store.Unavailable) || s.Role != "leader" || s.Term != term {
			t.Errorf("the leader of term %d is %s in term %d: %v", term, s.Role, s.Term, err)
		}
	})
}

// The successor is near, so it has each entry long before a majority does.
func TestTransferLetsWritesInFlightCommit(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 5, func(cfg *cp.Config) { cfg.Timing = cp.Timing{} })
		c.put("k", "v")
		leader := c.leader()
		others := slices.DeleteFunc(slices.Clone(c.names), func(name string) bool { return name == leader.name })
		var rules []link.Rule
		for _, name := range others[1:] {
			rules = append(rules, link.Rule{From: name, To: link.Any, Delay: 80 * time.Millisecond})
		}
		c.rules(rules)
		time.Sleep(3 * time.Second)

		var writes sync.WaitGroup
		defer writes.Wait()
		for i := range time.Duration(100) {
			writes.Go(func() {
				time.Sleep(i * 10 * time.Millisecond)
				_, err := leader.replica.Write(t.Context(), store.Command{Op: store.Put, Key: "k"})
				if err != nil && store.AsError(err).Leader != others[0] {
					t.Errorf("got %v, want success or a redirect", err)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		if err := leader.replica.Transfer(t.Context(), others[0]); err != nil {
			t.Error(err)
		}
	})
}

func TestNewLeaderCanTransferAtOnce(t *testing.T) {
	onSlowCluster(t, "default timing", 3, func(t *testing.T, c slowCluster) {
		for i := range 8 {
			time.Sleep(2 * time.Second)
			if err := c.leader().replica.Transfer(within(t, time.Second/2), c.follower().name); err != nil {
				t.Fatalf("transfer %d: %v", i, err)
			}
		}
	})
}
