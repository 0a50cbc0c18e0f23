package cp_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/store"
)

func transaction(steps ...store.Step) store.Command {
	return store.Command{Op: store.Transact, Txn: &store.Txn{Then: steps}}
}

func (c *cluster) do(command store.Command) store.Result {
	c.t.Helper()
	r, err := c.write(command)
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

// wantRemaining checks that a get step and each replica report a time from end to slack after it.
func (c *cluster) wantRemaining(key string, end time.Time, slack time.Duration) {
	c.t.Helper()
	check := func(who string, left time.Duration) {
		c.t.Helper()
		if want := time.Until(end); left < want || left > want+slack {
			c.t.Errorf("%s reports %v, want %v", who, left, want)
		}
	}
	check("a get step", c.do(transaction(store.Step{Op: store.Get, Key: key})).Steps[0].Remaining)
	for _, m := range c.nodes {
		page, err := m.replica.Read(within(c.t, time.Minute), store.Query{Key: key})
		if err != nil || len(page.Items) != 1 || len(page.Items[0].Remaining) != 1 {
			c.t.Fatalf("%s: %+v, %v", m.name, page.Items, err)
		}
		check(m.name, page.Items[0].Remaining[0])
	}
}

func TestRemainingTimeIsKnownAfterRestartsAndElections(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const ttl = 10 * 365 * 24 * time.Hour
		c := newCluster(t, 3, nil)
		c.put("k", "v")
		end := time.Now().Add(ttl)
		c.do(store.Command{Op: store.SetTTL, Key: "k", TTL: ttl})
		for _, m := range []func() *member{c.follower, func() *member { return c.leader() }} {
			down := m()
			disk := c.crash(down)
			<-time.After(30 * time.Second)
			c.start(down.name, disk, c.names)
			c.wantRemaining("k", end, 10*time.Second)
		}
	})
}

func TestKeyDoesNotEndWithATTLThatWasReplaced(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.putFor("longer", time.Second)
		c.putFor("stays", time.Second)
		began := time.Now()
		c.do(transaction(store.Step{Op: store.SetTTL, Key: "longer", TTL: 5 * time.Second}, store.Step{Op: store.RemoveTTL, Key: "stays"}))
		if lived := c.gone("longer").Sub(began); lived < 5*time.Second || lived > 6*time.Second || !c.has("stays") {
			t.Errorf("the key with a TTL of 5s lived %v, the one without is there: %v", lived, c.has("stays"))
		}
	})
}

// The view of a later page has a lease that the group has dropped.
func TestScanReportsTheTTLOfItsView(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		c.put("a", "v")
		c.putFor("b", time.Hour)
		first, err1 := c.leader().replica.Read(t.Context(), store.Query{Limit: 1})
		c.putFor("b", time.Minute)
		second, err2 := c.leader().replica.Read(t.Context(), store.Query{Limit: 1, Page: first.Next})
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		if left := second.Items[0].Remaining; len(left) != 1 || left[0] < 59*time.Minute || left[0] > time.Hour {
			t.Errorf("%v are left of an hour", left)
		}
	})
}

func TestTransactionIsLimitedByTheValuesThatItReadsAndWritesAgain(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, nil)
		put := c.do(store.Command{Op: store.Put, Key: "k", Value: make([]byte, store.MaxValue)})
		for step, n := range map[*store.Step]int{{Op: store.SetTTL, Key: "k", TTL: time.Hour}: 3, {Op: store.Get, Key: "k"}: 5} {
			if _, err := c.write(transaction(slices.Repeat([]store.Step{*step}, n)...)); !errors.Is(err, store.TooLarge) {
				t.Errorf("%d times %v: %v", n, step.Op, err)
			}
		}
		if r := c.do(store.Command{Op: store.SetTTL, Key: "k", TTL: time.Hour}); r.Replaced != put.Revision {
			t.Errorf("a refused transaction has changed the key: %+v", r)
		}
	})
}

// remainingAt returns the TTL of heldKey that a get and a scan report at a member.
func (m *member) remainingAt(t *testing.T, level store.Level) (left []time.Duration) {
	t.Helper()
	for _, q := range []store.Query{{Key: heldKey, Level: level}, {Prefix: heldKey, Limit: 1, Level: level}} {
		page, err := m.replica.Read(within(t, time.Second), q)
		if err != nil || len(page.Items) != 1 || len(page.Items[0].Remaining) != 1 {
			t.Fatalf("%s: %+v, %v", m.name, page.Items, err)
		}
		left = append(left, page.Items[0].Remaining[0])
	}
	return left
}

func TestLaggingFollowerDoesNotReportARenewedLeaseAsExpired(t *testing.T) {
	const ttl = 10 * time.Second
	for name, lag := range map[string]func(slowCluster) (stop func()){
		"cut off": func(c slowCluster) func() {
			c.setRules(link.Isolate(c.followers[0].name, c.names)...)
			return func() {}
		},
		"behind data": func(c slowCluster) func() { return c.clog(link.Rule{Bandwidth: narrowest}, 1) },
	} {
		onSlowCluster(t, name, 3, func(t *testing.T, c slowCluster) {
			lease := c.hold(ttl)
			time.Sleep(time.Second)
			defer lag(c)()
			for second := range 25 {
				if err := c.first.keepAlive(t, lease, time.Second); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Second)
				least := ttl / 10
				if second >= 10 {
					least = ttl * 8 / 10
				}
				for _, level := range []store.Level{store.Eventual, store.Causal} {
					if left := c.followers[0].remainingAt(t, level); slices.Min(left) < least || slices.Max(left) > ttl {
						t.Fatalf("after %d s, %s reads report %v", second+1, level, left)
					}
				}
			}
		})
	}
}

func TestFollowerCountsDownALeaseThatIsNotRenewed(t *testing.T) {
	onSlowCluster(t, "healthy", 3, func(t *testing.T, c slowCluster) {
		c.putFor("other", time.Hour) // the leader's pauses grow to a minute
		time.Sleep(5 * time.Minute)
		end := time.Now().Add(10 * time.Second)
		c.hold(10 * time.Second)
		for time.Sleep(time.Second / 2); time.Until(end) > 0; time.Sleep(time.Second / 5) {
			if left := c.followers[0].remainingAt(t, store.Eventual); slices.Max(left) > time.Until(end)+time.Second/2 {
				t.Fatalf("the follower reports %v, want %v", left, time.Until(end))
			}
		}
	})
	onSlowCluster(t, "the TTL of a key, cut off", 3, func(t *testing.T, c slowCluster) {
		c.putFor(heldKey, 10*time.Second)
		time.Sleep(time.Second)
		c.setRules(link.Isolate(c.followers[0].name, c.names)...)
		time.Sleep(20 * time.Second)
		if left := c.followers[0].remainingAt(t, store.Eventual); slices.Max(left) != time.Millisecond {
			t.Errorf("the follower reports %v for an expired key", left)
		}
	})
}

func TestTransactionBehindDataReportsAnExtendedLease(t *testing.T) {
	onSlowCluster(t, "narrow", 3, func(t *testing.T, c slowCluster) {
		lease := c.hold(heldTTL)
		defer c.clog(link.Rule{Bandwidth: 4 * narrowest}, 2)()
		renewing, stop := context.WithCancel(t.Context())
		var holder sync.WaitGroup
		defer holder.Wait()
		defer stop()
		holder.Go(func() {
			for sleep.For(renewing, time.Second) == nil {
				_ = c.first.keepAlive(t, lease, time.Second) // the transaction shows a lost lease
			}
		})
		time.Sleep(2 * heldTTL)
		r, err := c.first.replica.Write(within(t, time.Minute), transaction(store.Step{Op: store.Get, Key: heldKey}))
		if err != nil || r.Steps[0].Remaining < heldTTL-2*time.Second {
			t.Errorf("got %+v, %v; want most of %v", r.Steps, err, heldTTL)
		}
	})
}
