package client_test

import (
	"context"
	"fmt"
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

func wantPlaces(t *testing.T, ks *client.Keyspace, want uint64) {
	t.Helper()
	if n, err := ks.Count(t.Context(), store.Query{Prefix: "lock/"}); err != nil || n != want {
		t.Fatalf("the queue has %d places, want %d; %v", n, want, err)
	}
}

// startWaiters starts n calls of Lock for the held lock "job", and returns when they wait. giveUp cancels them.
func startWaiters(t *testing.T, ks *client.Keyspace, n int) (giveUp func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var waiters sync.WaitGroup
	for range n {
		waiters.Go(func() {
			if _, err := ks.Lock(ctx, "job", time.Hour); ctx.Err() == nil {
				t.Errorf("a call did not wait: %v", err)
			}
		})
	}
	time.Sleep(3 * time.Second)
	return func() {
		cancel()
		waiters.Wait()
	}
}

func TestReadOfACandidateHasTwoKeys(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		for i := 99; i >= 0; i-- {
			must(t, errOf(ks.Put(t.Context(), fmt.Sprint("q/", i), nil)))
		}
		for _, at := range []string{"", "n2"} {
			for candidate, want := range map[string]string{"q/99": "[q/99]", "q/50": "[q/50 q/51]", "q/absent": "[]"} {
				q := store.Query{Prefix: "q/", Limit: 2, KeysOnly: true, Candidate: candidate}
				page, err := join(t, m, at).Keyspace("ks").Read(t.Context(), q)
				var keys []string
				for _, item := range page.Items {
					keys = append(keys, item.Key)
				}
				if err != nil || fmt.Sprint(keys) != want || page.Next != "" {
					t.Errorf("the read of %s returns %v, %v; want %s", candidate, keys, err, want)
				}
			}
		}
		for _, q := range []store.Query{
			{Prefix: "other/", Limit: 2, KeysOnly: true}, {Prefix: "q/5", Limit: 2, KeysOnly: true}, {Key: "q/50"},
			{Prefix: "q/", Key: "q/5", Limit: 2, KeysOnly: true}, {Prefix: "q/", To: "q/51", Limit: 2, KeysOnly: true},
			{Prefix: "q/", Limit: 1, KeysOnly: true}, {Prefix: "q/", Limit: 2},
		} {
			q.Candidate = "q/50" // its response must not have keys outside the range, which the user may not read
			wantCode(t, errOf(ks.Read(t.Context(), q)), store.Invalid)
		}
	})
}

// A fence is the revision at which its holder joined the queue, so growing fences show a fair order.
func TestThousandsOfWaitersTakeTurnsAtAConstantCostEach(t *testing.T) {
	linktest.Large(t)
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		const waiters = 1600
		first, err := ks.Lock(t.Context(), "job", time.Hour)
		must(t, err)
		impatient, giveUp := context.WithCancel(t.Context())
		var holders, turns atomic.Int32
		var lastFence atomic.Uint64
		var wg sync.WaitGroup
		for i := range waiters {
			ctx := []context.Context{t.Context(), impatient}[i%2]
			wg.Go(func() {
				l, err := ks.Lock(ctx, "job", time.Hour)
				if err != nil {
					wantCode(t, err, store.Canceled)
					return
				}
				fence := l.Fence().Revision
				if n, last := holders.Add(1), lastFence.Swap(fence); n != 1 || fence <= last {
					t.Errorf("%d hold the lock, and fence %d follows %d", n, fence, last)
				}
				turns.Add(1)
				time.Sleep(time.Millisecond)
				holders.Add(-1)
				must(t, l.Unlock(ctx))
			})
		}
		time.Sleep(3 * time.Second)
		wantPlaces(t, ks, waiters+1)
		giveUp()
		time.Sleep(time.Second)
		wantPlaces(t, ks, waiters/2+1)
		must(t, first.Unlock(t.Context()))
		wg.Wait()
		traffic := m.Usage(func(from, to string, _ link.Kind) bool { return from == link.Client || to == link.Client }).Bytes
		if turns.Load() != waiters/2 || traffic > 3000*waiters {
			t.Errorf("%d waiters had their turn, and each took %d bytes", turns.Load(), traffic/waiters)
		}
	})
}

func TestCloseWaitsForThousandsOfWaitersThatGaveUp(t *testing.T) {
	linktest.Large(t)
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Lock(t.Context(), "job", time.Hour)))
		c := join(t, m, "")
		giveUp := startWaiters(t, c.Keyspace("ks"), 2000)
		wantPlaces(t, ks, 2001)
		giveUp()
		must(t, c.Close())
		wantPlaces(t, ks, 1)
	})
}

func TestWaiterThatGivesUpDuringAnOutageLeavesAfterIt(t *testing.T) {
	whole(t, 1, func(t *testing.T, m *localcluster.Memory, ks *client.Keyspace) {
		must(t, errOf(ks.Lock(t.Context(), "job", time.Hour)))
		giveUp := startWaiters(t, join(t, m, "").Keyspace("ks"), 3)
		for _, node := range m.Nodes() {
			must(t, m.Kill(t.Context(), node))
		}
		giveUp()
		time.Sleep(10 * time.Second)
		must(t, m.RestartAll(t.Context()))
		time.Sleep(15 * time.Second)
		wantPlaces(t, ks, 1)
	})
}

// rejectWrites makes all nodes reject the operation with the code while the returned flag is set, and count the others.
func rejectWrites(w *cluster, op store.Op, code store.Code) (rejecting *atomic.Bool, accepted *atomic.Int32) {
	rejecting, accepted = new(atomic.Bool), new(atomic.Int32)
	rejecting.Store(true)
	w.each(func(n *node) {
		n.write = func(_ context.Context, c store.Command) (store.Result, error) {
			if c.Op == op && rejecting.Load() {
				return store.Result{}, &store.Error{Code: code}
			}
			if c.Op == op {
				accepted.Add(1)
			}
			return store.Result{Revision: 4, Entry: revision(4), Lease: 4, Queued: true}, nil
		}
	})
	return rejecting, accepted
}

func TestLockWaitsThroughOverloadUntilItsDeadline(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		rejecting, accepted := rejectWrites(w, store.Put, store.Overloaded)
		ks := w.keyspace()
		wantCode(t, errOf(ks.TryLock(t.Context(), "job", time.Hour)), store.Overloaded)
		wantCode(t, errOf(ks.Lock(within(t, 5*time.Second), "job", time.Hour)), store.Overloaded)
		time.AfterFunc(time.Minute, func() { rejecting.Store(false) })
		l, err := ks.Lock(t.Context(), "job", time.Hour)
		must(t, err)
		must(t, l.Unlock(t.Context()))
		if accepted.Load() != 1 {
			t.Errorf("%d puts were applied", accepted.Load())
		}
	})
}

func TestCleanUpThatKeepsFailingDelaysNeitherLockNorClose(t *testing.T) {
	world(t, store.CP, func(t *testing.T, w *cluster) {
		var deletes atomic.Int32
		w.each(func(n *node) {
			n.write = func(_ context.Context, c store.Command) (store.Result, error) {
				if c.Op == store.Delete {
					deletes.Add(1)
				}
				if c.Op == store.Put || c.Op == store.Delete {
					return store.Result{}, &store.Error{Code: store.Unknown}
				}
				return store.Result{Revision: 4, Entry: revision(4)}, nil
			}
		})
		c := w.open(nil)
		began := time.Now()
		wantCode(t, errOf(c.Keyspace("ks").Lock(t.Context(), "job", 20*time.Second)), store.Unknown)
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("Lock took %v", took)
		}
		time.Sleep(25 * time.Second)
		deletes.Store(0)
		time.Sleep(time.Minute)
		if deletes.Load() > 0 {
			t.Error("the clean-up continues after the TTL")
		}

		wantCode(t, errOf(c.Keyspace("ks").Lock(t.Context(), "job", time.Hour)), store.Unknown)
		time.Sleep(time.Minute)
		began = time.Now()
		must(t, c.Close())
		if took := time.Since(began); took > 300*time.Millisecond {
			t.Errorf("Close took %v", took)
		}
	})
}
