package client_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/ops/localcluster"
	"github.com/dialkv/dialkv/store"
)

func TestNestedNamesAreDifferentLocks(t *testing.T) {
	whole(t, 2, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		for _, name := range []string{"{a}/b/c", "{a}/0000000000000001", "{a}/", "a}/b", "{a}/b", "a"} {
			must(t, errOf(ks.TryLock(t.Context(), name, time.Minute)))
			wantCode(t, errOf(ks.TryLock(t.Context(), name, time.Minute)), store.Conflict)
			wantCode(t, errOf(ks.Lock(t.Context(), name, time.Minute, client.WithTimeout(time.Second))), store.Unavailable)
		}
		must(t, errOf(ks.Lock(t.Context(), "{x}/y", time.Minute)))
		must(t, errOf(ks.Lock(within(t, time.Second), "{x}", time.Minute)))
	})
}

func TestNestedNamesAreDifferentElections(t *testing.T) {
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Campaign(t.Context(), "{eu}/mail/early", []byte("nested"), time.Minute)))
		var seen []string
		for l, err := range ks.Observe(within(t, time.Minute), "{eu}/mail") {
			must(t, err)
			if seen = append(seen, string(l.Value)); len(seen) == 2 {
				break
			}
			must(t, errOf(ks.Campaign(t.Context(), "{eu}/mail/late", []byte("nested"), time.Minute)))
			must(t, errOf(ks.Campaign(within(t, time.Second), "{eu}/mail", []byte("own"), time.Minute)))
		}
		if got := fmt.Sprintf("%q", seen); got != `["" "own"]` {
			t.Errorf("the leaders were %s", got)
		}
	})
}

// Released clients put PREFIX + the lease's ID in 16 hex digits, and wait for every older key with PREFIX.
func TestLockExcludesReleasedClients(t *testing.T) {
	whole(t, 2, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		for name, prefix := range map[string]string{"job": "lock/{job}/", "a/b": "lock/{a/b}/", "{u42}/cart": "lock/{u42}/cart/"} {
			lease, err := ks.Grant(t.Context(), prefix, time.Minute)
			must(t, err)
			must(t, errOf(ks.Put(t.Context(), fmt.Sprintf("%s%016x", prefix, lease.ID()), nil, client.WithLease(lease))))
			wantCode(t, errOf(ks.TryLock(t.Context(), name, time.Minute)), store.Conflict)
			wantCode(t, errOf(ks.Lock(within(t, time.Second), name, time.Minute)), store.Unavailable)

			must(t, lease.Revoke(t.Context()))
			lock, err := ks.Lock(within(t, time.Second), name, time.Minute)
			must(t, err)
			if rest, ok := strings.CutPrefix(lock.Fence().Key, prefix); !ok || len(rest) != 16 || strings.Contains(rest, "/") {
				t.Errorf("the key is %q, want %q and 16 characters", lock.Fence().Key, prefix)
			}
		}
	})
}

// lockAsReleased takes the lock "job" as released clients do, except that it polls.
func lockAsReleased(ctx context.Context, ks *client.Keyspace) (fence uint64, unlock func(context.Context) error, _ error) {
	const prefix = "lock/{job}/"
	lease, err := ks.Grant(ctx, prefix, time.Minute)
	if err != nil {
		return 0, nil, err
	}
	own, err := ks.Put(ctx, fmt.Sprintf("%s%016x", prefix, lease.ID()), nil, client.Create(), client.WithLease(lease))
	for ; err == nil; time.Sleep(5 * time.Millisecond) {
		var page store.Page
		page, err = ks.Read(ctx, store.Query{Prefix: prefix, Limit: store.MaxPage})
		if !slices.ContainsFunc(page.Items, func(item store.Item) bool { return item.Created < own.Revision }) {
			break
		}
	}
	return own.Revision, func(ctx context.Context) error { return lease.Revoke(ctx) }, err
}

func lockJob(ctx context.Context, ks *client.Keyspace) (fence uint64, unlock func(context.Context) error, _ error) {
	l, err := ks.Lock(ctx, "job", time.Minute)
	if err != nil {
		return 0, nil, err
	}
	return l.Fence().Revision, l.Unlock, nil
}

// A fence is the revision at which its holder joined the queue, so growing fences show a fair order.
func TestReleasedAndNewClientsShareAFairQueue(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		var holders atomic.Int32
		var lastFence atomic.Uint64
		var wg sync.WaitGroup
		for i, at := range []string{"", "", "n2", "", "", "n3"} {
			ks, lock := join(t, m, at).Keyspace("ks"), lockJob
			if i%3 == 1 {
				lock = lockAsReleased
			}
			wg.Go(func() {
				for round := range 10 {
					fence, unlock, err := lock(within(t, time.Minute), ks)
					if err != nil {
						t.Error(err)
						return
					}
					if n, last := holders.Add(1), lastFence.Swap(fence); n != 1 || fence <= last {
						t.Errorf("%d hold the lock, and fence %d follows %d", n, fence, last)
					}
					time.Sleep(time.Duration(round) * time.Millisecond)
					holders.Add(-1)
					if err := unlock(t.Context()); err != nil {
						t.Error(err)
					}
					time.Sleep(time.Duration(round*i) * 3 * time.Millisecond)
				}
			})
		}
		wg.Wait()
	})
}

// recordCalls returns the keyspace "ks" of a new client that is near a node, and a function that returns the
// operations of its calls since the function was last called.
func recordCalls(t *testing.T, m *localcluster.Memory, near string) (*client.Keyspace, func() []string) {
	var mu sync.Mutex
	var ops []string
	cfg, err := m.Outside()
	must(t, err)
	cfg.Near = near
	cfg.Observe.Call = func(e client.CallEvent) {
		mu.Lock()
		defer mu.Unlock()
		ops = append(ops, e.Op)
	}
	c, err := client.Open(t.Context(), cfg)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c.Keyspace("ks"), func() (since []string) {
		mu.Lock()
		defer mu.Unlock()
		since, ops = ops, nil
		return since
	}
}

func TestFreeLockTakesOneRequestAndItsReleaseOne(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, _ *client.Keyspace) {
		ks, calls := recordCalls(t, m, "")
		before, err := ks.Put(t.Context(), "lock/{job}/nested/key", nil)
		must(t, err)
		calls()
		l, err := ks.Lock(t.Context(), "job", time.Second)
		must(t, err)
		time.Sleep(50 * time.Millisecond)
		must(t, l.Unlock(t.Context()))
		time.Sleep(5 * time.Second)
		if got := calls(); !slices.Equal(got, []string{"put", "lease-revoke"}) {
			t.Errorf("the calls were %q", got)
		}
		if after, err := ks.Get(t.Context(), l.Fence().Key); err != nil || after.Found || after.Revision != before.Revision+2 {
			t.Errorf("after revision %d the key is %+v, %v", before.Revision, after, err)
		}
	})
}

// A follower would learn of the release only with the next heartbeat.
func TestHandoverTakesOneReadAndNoTimer(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		for i := range 12 { // near each node, at several times between two heartbeats
			other, calls := recordCalls(t, m, m.Nodes()[i%3])
			first, err := ks.Lock(t.Context(), "job", time.Hour)
			must(t, err)
			next := make(chan *client.Lock)
			go func() {
				l, err := other.Lock(t.Context(), "job", time.Hour)
				if err != nil {
					t.Error(err)
				}
				next <- l
			}()
			time.Sleep(time.Second + time.Duration(i)*7*time.Millisecond)
			calls()
			must(t, first.Unlock(t.Context()))
			released := time.Now()
			second := <-next
			if took, got := time.Since(released), calls(); took > 3*time.Millisecond || !slices.Equal(got, []string{"scan"}) {
				t.Errorf("the handover took %v and the calls %q", took, got)
			}
			must(t, second.Unlock(t.Context()))
		}
	})
}

func TestWaiterThatLeavesDoesNotPassOnTheLock(t *testing.T) {
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Lock(t.Context(), "job", time.Minute)))
		var wg sync.WaitGroup
		wg.Go(func() { wantCode(t, errOf(ks.Lock(within(t, 2*time.Second), "job", time.Minute)), store.Unavailable) })
		time.Sleep(time.Second)
		wantCode(t, errOf(ks.Lock(within(t, 5*time.Second), "job", time.Minute)), store.Unavailable)
		wg.Wait()
	})
}

// With so many keys the node responds with the whole queue, and without the key ahead.
func TestLockReadsTheQueueIfTheNodeDoesNotTell(t *testing.T) {
	linktest.Large(t)
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		for page := range 9 {
			var nested store.Txn
			for i := range store.MaxPage {
				nested.Then = append(nested.Then, store.Step{Op: store.Put, Key: fmt.Sprintf("lock/{job}/0/%d/%0900d", page, i)})
			}
			must(t, errOf(ks.Write(t.Context(), store.Command{Op: store.Transact, Txn: &nested})))
		}
		first, err := ks.TryLock(t.Context(), "job", time.Minute)
		must(t, err)
		wantCode(t, errOf(ks.TryLock(t.Context(), "job", time.Minute)), store.Conflict)
		wantCode(t, errOf(ks.Lock(within(t, time.Second), "job", time.Minute)), store.Unavailable)
		must(t, first.Unlock(t.Context()))
		must(t, errOf(ks.Lock(within(t, time.Second), "job", time.Minute)))
	})
}

func TestLockRefusesBadInput(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		for _, ttl := range []time.Duration{0, store.MinTTL - 1, store.MaxTTL + 1} {
			wantCode(t, errOf(ks.Lock(t.Context(), "job", ttl)), store.Invalid)
		}
		wantCode(t, errOf(join(t, m, "").Keyspace("ap").Lock(t.Context(), "job", time.Second)), store.Unsupported)
		absent := store.Condition{Kind: store.IfAbsent}
		for _, c := range []store.Command{
			{Op: store.Put, Key: "q/a"}, {Op: store.Put, Key: "a", If: absent}, {Op: store.Delete, Key: "q/a", If: absent},
		} {
			c.Enqueue = true
			wantCode(t, errOf(ks.Write(t.Context(), c)), store.Invalid)
		}
	})
}

func TestLockThatIsGivenUpDuringItsPutLeavesNoKey(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		for _, at := range []string{"", "n2"} {
			other, unknown := join(t, m, at).Keyspace("ks"), 0
			must(t, errOf(other.Put(t.Context(), "opens the write session", nil)))
			for i := range 12 {
				ctx, cancel := context.WithCancel(t.Context())
				time.AfterFunc(time.Duration(i)*300*time.Microsecond, cancel)
				l, err := other.Lock(ctx, "job", time.Hour)
				if err == nil {
					must(t, l.Unlock(t.Context()))
				} else if errors.Is(err, store.Unknown) {
					unknown++
				}
				time.Sleep(50 * time.Millisecond)
				if n, err := ks.Count(t.Context(), store.Query{Prefix: "lock/"}); err != nil || n != 0 {
					t.Fatalf("%d keys are left, %v", n, err)
				}
			}
			if unknown == 0 {
				t.Error("no put had an unknown outcome")
			}
		}
	})
}

func TestPutThatArrivesAfterItsWithdrawalLeavesNoKey(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		var applied, present atomic.Bool
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				r := store.Result{Revision: 4, Entry: revision(4)}
				if c.Op == store.Put {
					time.Sleep(500 * time.Millisecond)
					present.Store(true)
					applied.Store(true)
				}
				if c.Op == store.Delete {
					r.Found = present.Swap(false)
				}
				return r, nil
			}
		})
		wantCode(t, errOf(w.keyspace().Lock(within(t, 100*time.Millisecond), "job", time.Hour)), store.Unknown)
		time.Sleep(2 * time.Second)
		if !applied.Load() || present.Load() {
			t.Errorf("the put was applied: %v; its key is left: %v", applied.Load(), present.Load())
		}
	})
}

func TestLockWithTheShortestTTLIsRenewed(t *testing.T) {
	whole(t, 1, func(t *testing.T, _ *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Put(t.Context(), "opens the write session", nil)))
		l, err := ks.Lock(t.Context(), "job", store.MinTTL)
		must(t, err)
		select {
		case <-l.Lost():
			t.Error("the lock is lost")
		case <-time.After(time.Second):
		}
		must(t, l.Unlock(t.Context()))
	})
}

func TestLockIsHeldAfterItsPutHasWaitedLongerThanTheTTL(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		const ttl = 2 * time.Second
		ctx := within(t, time.Minute)
		must(t, errOf(ks.Put(ctx, "opens the write session", nil)))
		must(t, m.SetFaults(ctx, []link.Rule{{From: link.Any, To: link.Any, Bandwidth: 100_000}}))
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() { _, _ = ks.Put(ctx, "large", make([]byte, 500_000)) })
		time.Sleep(time.Second)
		began := time.Now()
		l, err := ks.Lock(ctx, "job", ttl)
		must(t, err)
		if waited := time.Since(began); waited < ttl {
			t.Errorf("the lock has waited only %v", waited)
		}
		select {
		case <-l.Lost():
			t.Error("the lock is lost")
		case <-time.After(3 * ttl):
		}
		must(t, l.Unlock(ctx))
	})
}

func TestObserveSaysWhenItDoesNotKnowTheLeader(t *testing.T) {
	linktest.Large(t)
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		first, err := ks.Campaign(t.Context(), "e", []byte("a"), time.Hour)
		must(t, err)
		next, stop := iter.Pull2(join(t, m, "n1").Keyspace("ks").Observe(within(t, 10*time.Minute), "e"))
		defer stop()
		want := func(value string, unknown bool) {
			t.Helper()
			began := time.Now()
			l, err, _ := next()
			if err != nil || string(l.Value) != value || l.Unknown != unknown || l.Found != (value != "") {
				t.Fatalf("it yields %+v, %v", l, err)
			}
			if took := time.Since(began); took > 30*time.Second {
				t.Errorf("it yields %+v after %v", l, took)
			}
		}
		want("a", false)
		isolate(t, m, "n1")
		want("", true)
		must(t, m.SetFaults(t.Context(), nil))
		want("a", false)

		isolate(t, m, "n1")
		want("", true)
		must(t, first.Resign(t.Context()))
		must(t, errOf(ks.Campaign(t.Context(), "e", []byte("b"), time.Hour)))
		must(t, m.SetFaults(t.Context(), nil))
		want("", false)
		want("b", false)
	})
}

func TestObserveWaitsThroughAnOutage(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		w.feed()
		ctx, began := within(t, time.Minute), time.Now()
		for _, err := range w.keyspace().Observe(ctx, "e") {
			if err == nil {
				w.each(func(n *node) { n.unreachable(refused) })
			} else if wantCode(t, err, store.Unavailable); time.Since(began) < time.Minute {
				t.Errorf("it ended before its deadline: %v", err)
			}
		}
	})
}
