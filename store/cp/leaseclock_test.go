package cp_test

import (
	"errors"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
)

func (c *cluster) putFor(key string, ttl time.Duration) {
	c.t.Helper()
	if _, err := c.write(store.Command{Op: store.Put, Key: key, Value: []byte("v"), TTL: ttl}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) has(key string) bool {
	c.t.Helper()
	got, err := c.leader().get(within(c.t, 5*time.Second), key, store.Strong)
	if err != nil {
		c.t.Fatal(err)
	}
	return got != ""
}

func TestTTLContinuesAfterEachRestart(t *testing.T) {
	linktest.Large(t)
	for _, ttl := range []time.Duration{8 * time.Second, 2 * time.Minute} {
		linktest.Bubble(t, func(t *testing.T) {
			c := newCluster(t, 3, frequent)
			began := time.Now()
			c.putFor("k", ttl)
			for c.has("k") && time.Since(began) <= 2*ttl {
				<-time.After(3 * time.Second)
				for _, name := range c.names {
					c.start(name, c.crash(c.nodes[name]), c.names)
				}
			}
			if lived := time.Since(began); lived < ttl || lived > 2*ttl {
				t.Errorf("a key with a TTL of %v lived %v", ttl, lived)
			}
		})
	}
}

// The first leader's stopwatch runs on while another one leads. That time must not count for a lease
// that was granted later.
func TestLeaseDoesNotEndEarlyWhenALeaderReturns(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		const ttl = time.Minute
		c := newCluster(t, 3, nil)
		c.put("first", "v")
		first, second := c.leader(), c.follower()
		transfer := func(from, to *member) {
			if err := from.replica.Transfer(within(t, 5*time.Second), to.name); err != nil {
				t.Fatal(err)
			}
		}
		transfer(first, second)
		<-time.After(10 * time.Minute)
		began := time.Now()
		c.putFor("k", ttl)
		transfer(second, first)
		c.put("again", "v")
		for _, name := range c.names {
			c.start(name, c.crash(c.nodes[name]), c.names)
		}
		if lived := c.gone("k").Sub(began); lived < ttl {
			t.Errorf("a key with a TTL of %v lived %v", ttl, lived)
		}
	})
}

func TestIdleSessionEndsOnlyInAGroupWithMany(t *testing.T) {
	linktest.Large(t)
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		use := func(session store.Result, number uint64) error {
			_, err := c.write(store.Command{Op: store.Put, Key: "k", Request: store.Request{Session: session.Revision, Number: number, Lowest: number}})
			return err
		}
		idle, err1 := c.write(store.Command{Op: store.OpenSession})
		<-time.After(2 * time.Hour)
		busy, err2 := c.write(store.Command{Op: store.OpenSession})
		if err := errors.Join(err1, err2, use(idle, 1)); err != nil {
			t.Fatal(err)
		}
		for range 4096 {
			if _, err := c.write(store.Command{Op: store.OpenSession}); err != nil {
				t.Fatal(err)
			}
		}
		<-time.After(50 * time.Minute)
		if err := use(busy, 1); err != nil {
			t.Fatal(err)
		}
		<-time.After(25 * time.Minute)
		if err := use(busy, 2); err != nil {
			t.Errorf("a session that was idle for 25 minutes: %v", err)
		}
		if err := use(idle, 2); !errors.Is(err, store.SessionExpired) {
			t.Errorf("a session that was idle for 75 minutes: %v", err)
		}
	})
}

// A leader refuses proposals at once while it transfers leadership. If it repeats them without a pause,
// virtual time stands still, and this test hangs.
func TestLeaderPausesAfterFailingToEndALease(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		leader := c.leader()
		others := c.others(leader)
		c.cut(others[0].name + "|" + leader.name + "," + others[1].name)
		c.putFor("k", time.Second)
		<-time.After(900 * time.Millisecond)

		before := leader.replica.Figures().Entries
		if err := leader.replica.TransferBlindly(others[0].name); err == nil {
			t.Fatal("leadership went to a member that is cut off")
		}
		if n := leader.replica.Figures().Entries - before; n == 0 || n > 5 {
			t.Errorf("proposals during the transfer: got %d, want 1 to 5", n)
		}
		c.heal()
		c.gone("k")
	})
}
