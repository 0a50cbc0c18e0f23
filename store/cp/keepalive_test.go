package cp_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

const heldTTL, heldKey = 5 * time.Second, "lock/{job}/a"

// hold creates heldKey as a lock does, and returns its lease.
func (c *cluster) hold(ttl time.Duration) uint64 {
	c.t.Helper()
	r, err := c.write(store.Command{Op: store.Put, Key: heldKey, Value: []byte("v"), TTL: ttl, Enqueue: true, If: store.Condition{Kind: store.IfAbsent}})
	if err != nil {
		c.t.Fatal(err)
	}
	return r.Lease
}

func (m *member) keepAlive(t *testing.T, lease uint64, limit time.Duration) error {
	_, err := m.replica.Write(within(t, limit), store.Command{Op: store.KeepAlive, Lease: lease})
	return err
}

// clog slows all links and queues puts of the largest value. The function that it returns abandons them.
func (c slowCluster) clog(rule link.Rule, puts int) (stop func()) {
	leader := c.leader()
	rule.From, rule.To = link.Any, link.Any
	if err := c.net.Rules().Set([]link.Rule{rule}); err != nil {
		c.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(c.t.Context())
	var writers sync.WaitGroup
	for range puts {
		writers.Go(func() {
			_, _ = leader.replica.Write(ctx, store.Command{Op: store.Put, Key: "k", Value: make([]byte, store.MaxValue)})
		})
	}
	<-time.After(100 * time.Millisecond)
	return func() { cancel(); writers.Wait() }
}

func (c slowCluster) passLeadership() {
	c.t.Helper()
	if err := c.leader().replica.Transfer(within(c.t, 5*time.Second), c.follower().name); err != nil {
		c.t.Fatal(err)
	}
	c.put("k", "v")
}

func (c slowCluster) restartMembers(names ...string) {
	for _, name := range names {
		c.start(name, c.crash(c.nodes[name]), c.names)
	}
}

func TestKeepAliveDoesNotWaitForTheLog(t *testing.T) {
	for name, tt := range map[string]struct {
		rule   link.Rule
		before func(slowCluster)
	}{
		"narrow":     {link.Rule{Bandwidth: narrowest}, func(slowCluster) {}},
		"shared":     {link.Rule{Uplink: narrowest, Delay: 40 * time.Millisecond}, func(slowCluster) {}},
		"slow disks": {link.Rule{Bandwidth: 4 * narrowest}, func(c slowCluster) { c.slowDisks(0b111, slowestSync) }},
		"dead node":  {link.Rule{Uplink: narrowest}, func(c slowCluster) { c.crash(c.followers[0]) }},
		"new leader": {link.Rule{Bandwidth: narrowest}, slowCluster.passLeadership},
	} {
		onSlowCluster(t, name, 3, func(t *testing.T, c slowCluster) {
			lease := c.hold(heldTTL)
			tt.before(c)
			leader := c.leader()
			defer c.clog(tt.rule, 3)()
			for i := range 25 {
				next := time.After(heldTTL / 3)
				if err := leader.keepAlive(t, lease, heldTTL/2); err != nil {
					t.Fatalf("renewal %d: %v", i, err)
				}
				<-next
			}
		})
	}
}

func TestRenewalOutlivesALeaderThatCouldNotLogIt(t *testing.T) {
	for name, fault := range map[string]func(slowCluster){
		"leader crashes": func(c slowCluster) { c.restartMembers(c.leader().name) },
		"all crash":      func(c slowCluster) { c.restartMembers(c.names...) },
	} {
		for transfers := range 3 {
			onSlowCluster(t, fmt.Sprintf("%s after %d transfers", name, transfers), 3, func(t *testing.T, c slowCluster) {
				lease := c.hold(heldTTL)
				for range transfers {
					c.passLeadership()
				}
				time.Sleep(heldTTL - time.Second)
				defer c.clog(link.Rule{Bandwidth: narrowest}, 1)()
				sent := time.Now()
				err := c.leader().keepAlive(t, lease, time.Second)
				if needsLog := transfers == 2; needsLog != (err != nil) {
					t.Fatalf("the renewal returns %v", err)
				}
				fault(c)
				c.heal()
				if lived := c.gone(heldKey).Sub(sent); err == nil && lived < heldTTL {
					t.Errorf("the lease expired %v after its renewal", lived)
				}
			})
		}
	}
}

func TestKeepAliveFailsIfTheLeaseMayEnd(t *testing.T) {
	for name, end := range map[string]func(slowCluster, uint64) error{
		"revoked": func(c slowCluster, lease uint64) error {
			_, err := c.write(store.Command{Op: store.Revoke, Lease: lease})
			return err
		},
		"expiry is queued": func(c slowCluster, _ uint64) error {
			defer c.clog(link.Rule{Bandwidth: narrowest}, 1)()
			<-time.After(heldTTL)
			return nil
		},
		"partitioned": func(c slowCluster, _ uint64) error {
			c.cut(c.first.name + "|" + c.followers[0].name + "," + c.followers[1].name)
			return nil
		},
		"migrating": func(c slowCluster, _ uint64) error {
			return c.first.replica.SetGate(c.t.Context(), logpb.Gate_GATE_PAUSED, 1)
		},
	} {
		onSlowCluster(t, name, 3, func(t *testing.T, c slowCluster) {
			lease := c.hold(heldTTL)
			if err := end(c, lease); err != nil {
				t.Fatal(err)
			}
			if err := c.first.keepAlive(t, lease, time.Minute); err == nil || errors.Is(err, store.Unknown) {
				t.Errorf("got %v, want a definite error", err)
			}
		})
	}
}

func TestNewLeadersRestartALeaseAtMostTwice(t *testing.T) {
	for name, tt := range map[string]struct {
		ttl      time.Duration
		restarts time.Duration
	}{
		"short": {ttl: time.Minute, restarts: 2},
		"long":  {ttl: time.Hour},
	} {
		onSlowCluster(t, name, 3, func(t *testing.T, c slowCluster) {
			const term = 2 * time.Second
			if err := c.first.keepAlive(t, c.hold(tt.ttl), time.Second); err != nil {
				t.Fatal(err)
			}
			for range 4 {
				time.Sleep(term)
				c.passLeadership()
			}
			c.wantTimeLeft(tt.ttl - (4-tt.restarts)*term)
		})
	}
}

func TestFollowersLearnOfRenewals(t *testing.T) {
	onSlowCluster(t, "idle", 3, func(t *testing.T, c slowCluster) {
		lease := c.hold(heldTTL)
		for range 4 {
			time.Sleep(heldTTL / 2)
			if err := c.first.keepAlive(t, lease, time.Second); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			c.wantTimeLeft(heldTTL)
		}
	})
}

// wantTimeLeft fails the test unless every member reports about that much time for heldKey.
func (c slowCluster) wantTimeLeft(want time.Duration) {
	c.t.Helper()
	for name, m := range c.nodes {
		page, err := m.replica.Read(within(c.t, time.Second), store.Query{Key: heldKey})
		if err != nil || len(page.Items) != 1 || (page.Items[0].Remaining[0]-want).Abs() > time.Second {
			c.t.Errorf("%s: got %+v, %v; want %v left", name, page.Items, err, want)
		}
	}
}
