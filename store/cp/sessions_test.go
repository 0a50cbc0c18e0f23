package cp_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

func (c *cluster) openSession(owner string) uint64 {
	c.t.Helper()
	<-time.After(time.Second) // so that no two sessions are equally idle
	opened, err := c.write(store.Command{Op: store.OpenSession, Owner: owner})
	if err != nil {
		c.t.Fatal(err)
	}
	return opened.Revision
}

// increment adds 1 to the key "n" as the first request of a session.
func (c *cluster) increment(session uint64) error {
	_, err := c.write(store.Command{Op: store.Increment, Key: "n", Delta: 1, Request: store.Request{Session: session, Number: 1}})
	return err
}

func TestFullTableEvictsTheLongestIdleSession(t *testing.T) {
	// Each letter opens a session of that owner in a table of four. The first session then writes, and a fifth is opened.
	for name, tc := range map[string]struct {
		owners, last string
		evicted      []int
	}{
		"room for one more":             {"aaa", "a", nil},
		"one owner":                     {"aaaa", "a", []int{1}},
		"nobody has more than half":     {"baac", "c", []int{1}},
		"one has more than half":        {"abaa", "a", []int{2}},
		"it also makes room for others": {"abaa", "b", []int{2}},
		"half is not more than half":    {"abac", "a", []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				c := newCluster(t, 1, func(cfg *cp.Config) { cfg.Compaction.Sessions = 4 })
				var sessions []uint64
				for _, owner := range tc.owners {
					sessions = append(sessions, c.openSession(string(owner)))
				}
				<-time.After(time.Second)
				if err := c.increment(sessions[0]); err != nil {
					t.Fatal(err)
				}
				sessions = append(sessions, c.openSession(tc.last))
				if got := c.leader().replica.Figures().Sessions; got != 4 {
					t.Errorf("the group has %d sessions", got)
				}
				for i, session := range sessions {
					if err := c.increment(session); errors.Is(err, store.SessionExpired) != slices.Contains(tc.evicted, i) {
						t.Errorf("session %d: %v", i, err)
					}
				}
			})
		})
	}
}

func TestWriteOfAnEvictedSessionIsNotAppliedAgain(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, func(cfg *cp.Config) { cfg.Compaction.Sessions = 1 })
		evicted := c.openSession("")
		if err := c.increment(evicted); err != nil {
			t.Fatal(err)
		}
		c.openSession("")
		c.crash(c.leader())
		if err := c.increment(evicted); !errors.Is(err, store.SessionExpired) {
			t.Errorf("the repeated write: %v", err)
		}
		if got, err := c.leader().get(t.Context(), "n", store.Strong); got != "1" {
			t.Errorf("the counter is %q, %v", got, err)
		}
	})
}

func TestConcurrentClientsAllFindRoomInAFullTable(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		const limit, clients = 64 << 10, 1024
		c := newCluster(t, 1, nil)
		leader := c.leader().replica
		var all sync.WaitGroup
		for range clients {
			all.Go(func() {
				for range limit/clients + 3 {
					if _, err := leader.Write(t.Context(), store.Command{Op: store.OpenSession, Owner: "cron"}); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
		if got := leader.Figures().Sessions; got > limit || got < limit*9/10 {
			t.Errorf("the group has %d sessions, want nearly %d", got, limit)
		}
	})
}
