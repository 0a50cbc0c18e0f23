package cp_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/store"
)

// countAndRead returns a transaction that increments the key n, and needs half of an entry's budget for its gets.
func countAndRead() store.Command {
	gets := slices.Repeat([]store.Step{{Op: store.Get, Key: "large"}}, 4)
	return store.Command{Op: store.Transact, Txn: &store.Txn{Then: append(gets, store.Step{Op: store.Increment, Key: "n", Delta: 1})}}
}

func TestPostponedWritesAreAppliedOnce(t *testing.T) {
	const callers = 24
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.put("large", strings.Repeat("x", store.MaxValue))
		leader := c.leader()
		session, err := c.write(store.Command{Op: store.OpenSession})
		if err != nil {
			t.Fatal(err)
		}
		var all sync.WaitGroup
		var deps token.Deps
		sums := make([]int, callers)
		for i := range callers {
			command, seen := countAndRead(), seenOf(t, uint64(100+i), 5)
			command.Request = store.Request{Session: session.Revision, Number: uint64(i + 1), Lowest: 1}
			command.Deps, deps = seen.Encode(), deps.Join(seen)
			all.Go(func() {
				r, err := leader.replica.Write(within(t, time.Minute), command)
				if err != nil || len(r.Steps[3].Value) != store.MaxValue {
					t.Errorf("caller %d: %v", i, err)
					return
				}
				sums[i], _ = strconv.Atoi(string(r.Steps[4].Value))
			})
		}
		all.Wait()
		slices.Sort(sums)
		if sums[0] != 1 || sums[callers-1] != callers || len(slices.Compact(sums)) != callers {
			t.Errorf("the sums are %v", sums)
		}
		c.follower().tells(t, deps)
	})
}

func TestPutOvertakesExpensiveWrites(t *testing.T) {
	for name, command := range map[string]store.Command{
		"large gets":    countAndRead(),
		"many steps":    {Op: store.Transact, Txn: &store.Txn{Then: slices.Repeat([]store.Step{{Op: store.Delete, Key: "k"}}, store.MaxTxnSteps)}},
		"prefix delete": {Op: store.DeletePrefix, Prefix: "p"},
	} {
		t.Run(name, func(t *testing.T) { putOvertakes(t, command) })
	}
}

func putOvertakes(t *testing.T, command store.Command) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		first := c.put("large", strings.Repeat("x", store.MaxValue)).Revision
		leader := c.leader()
		var all sync.WaitGroup
		for range 40 {
			all.Go(func() {
				if _, err := leader.replica.Write(within(t, time.Minute), command); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if before := c.put("small", "v").Revision - first; before > 20 {
			t.Errorf("the put waited for %d of 40 writes", before)
		}
		all.Wait()
	})
}

// Whenever a caller gives up, or the leader stops, the error must tell whether the write may have been applied.
func TestPostponedWritesReportTheirOutcome(t *testing.T) {
	for _, stops := range []bool{false, true} {
		linktest.Bubble(t, func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.put("large", strings.Repeat("x", store.MaxValue))
			leader := c.leader()
			var all sync.WaitGroup
			outcomes := make([]store.Outcome, 40)
			for i := range outcomes {
				command, timeout := countAndRead(), time.Duration(i+1)*time.Millisecond/4
				command.Txn.Then[4].Key = fmt.Sprint("n", i)
				if stops {
					timeout = time.Hour
				}
				all.Go(func() {
					ctx := within(t, timeout)
					_, err := leader.replica.Write(ctx, command)
					outcomes[i] = store.OutcomeOf(err)
					if stops && ctx.Err() != nil {
						t.Errorf("caller %d waited for a stopped leader: %v", i, err)
					}
				})
			}
			if stops {
				time.Sleep(8 * time.Millisecond)
				c.stop(leader)
			}
			all.Wait()
			time.Sleep(time.Second)
			for i, outcome := range outcomes {
				got, err := c.leader().get(within(t, time.Minute), fmt.Sprint("n", i), store.Strong)
				if err != nil || (outcome == store.OK && got != "1") || (outcome == store.Failed && got != "") {
					t.Errorf("caller %d was told %s, and its key is %q, %v", i, outcome, got, err)
				}
			}
			if !slices.Contains(outcomes, store.OK) || !slices.Contains(outcomes, store.Failed) {
				t.Errorf("the outcomes %v show nothing", outcomes)
			}
		})
	}
}

func TestTransactionOfGetsIsNeverUnknown(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		c.put("large", strings.Repeat("x", store.MaxValue))
		leader := c.leader()
		read := countAndRead()
		read.Txn.Then, read.Request = read.Txn.Then[:1], store.Request{Session: 99, Number: 1, Lowest: 1}
		for range 2 { // a session would not have kept the value
			if r, err := leader.replica.Write(within(t, time.Minute), read); err != nil || len(r.Steps[0].Value) != store.MaxValue {
				t.Fatal(err)
			}
		}
		for want, command := range map[store.Outcome]store.Command{store.Failed: read, store.Unclear: countAndRead()} {
			leader := c.leader()
			rest := c.others(leader)
			c.cut(leader.name + "|" + rest[0].name + "," + rest[1].name)
			if _, err := leader.replica.Write(within(t, time.Minute), command); store.OutcomeOf(err) != want {
				t.Errorf("at an isolated leader: %v, want the outcome %s", err, want)
			}
			c.heal()
			c.put("k", "v")
		}
	})
}
