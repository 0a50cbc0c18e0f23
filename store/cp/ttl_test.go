package cp_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/clusterversion"
	"github.com/dialkv/dialkv/internal/link/linktest"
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
		for step, n := range map[*store.Step]int{{Op: store.SetTTL, Key: "k", TTL: time.Hour}: 3, {Op: store.Get, Key: "k"}: store.MaxSteps + 1} {
			if _, err := c.write(transaction(slices.Repeat([]store.Step{*step}, n)...)); !errors.Is(err, store.TooLarge) {
				t.Errorf("%d times %v: %v", n, step.Op, err)
			}
		}
		if r := c.do(store.Command{Op: store.SetTTL, Key: "k", TTL: time.Hour}); r.Replaced != put.Revision {
			t.Errorf("a refused transaction has changed the key: %+v", r)
		}
	})
}

func TestNewUsesOfTTLsAndLongTransactionsWaitForTheUpgrade(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newLegacyCluster(t, 1, nil)
		gets := slices.Repeat([]store.Step{{Op: store.Get, Key: "k"}}, store.MaxSteps+1)
		commands := []store.Command{transaction(gets...)}
		for _, s := range []store.Step{
			{Op: store.SetTTL, TTL: time.Hour}, {Op: store.RemoveTTL}, {Op: store.Put, KeepTTL: true}, {Op: store.Increment, TTL: time.Hour},
		} {
			s.Key = fmt.Sprint(s.Op)
			commands = append(commands, store.Command{Op: s.Op, Key: s.Key, TTL: s.TTL, KeepTTL: s.KeepTTL}, transaction(s))
		}
		commands = append(commands, store.Command{Op: store.Transact, Txn: &store.Txn{Else: []store.Step{{Op: store.Put, Key: "k", TTL: time.Hour}}}})
		for i, command := range commands {
			if _, err := c.write(command); !errors.Is(err, store.Unsupported) {
				t.Errorf("command %d before the upgrade: %v", i, err)
			}
		}
		c.putFor("k", store.MaxKeyTTL)
		c.do(transaction(gets[1:]...))
		c.leader().version.Raise(clusterversion.Newest)
		for _, command := range commands {
			c.do(command)
		}
	})
}
