package budget_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/sys/deadline"
)

// fetch is a read in progress. Its fields are valid after synctest.Wait.
type fetch struct {
	reads       int
	done, ok    bool
	taken       int64
	began, when time.Time
}

// startFetch begins a read whose result has the given sizes, one after the other. The last one remains.
func startFetch(ctx context.Context, a *budget.Account, sizes ...int64) *fetch {
	return startRead(ctx, a, budget.Read{}, sizes...)
}

func startRead(ctx context.Context, a *budget.Account, read budget.Read, sizes ...int64) *fetch {
	f := &fetch{began: time.Now()}
	read.Drop = func() {}
	read.Run = func() int64 {
		f.reads++
		return sizes[min(f.reads, len(sizes))-1]
	}
	go func() {
		f.taken, f.ok = a.Fetch(ctx, read)
		f.done, f.when = true, time.Now()
	}()
	synctest.Wait()
	return f
}

// fillForReads takes the 12 MiB that reads may use, for connections that wait for the node.
func (n *node) fillForReads() (holders []*budget.Account) {
	for range 12 {
		a := n.Open(func() bool { return false })
		a.Add(mib)
		holders = append(holders, a)
	}
	return holders
}

func TestReadWaitsWithoutHoldingMemory(t *testing.T) {
	run(t, func(n *node) {
		holders := n.fillForReads()
		f := startFetch(n.t.Context(), n.Open(nil), mib)
		n.expect(12 * mib)
		n.holder("an upload has the last quarter", mib).Close()
		if small := startFetch(n.t.Context(), n.Open(nil), 0); f.done || !small.ok {
			n.t.Errorf("the large read is %+v, and the small one %+v", f, small)
		}
		holders[0].Close()
		synctest.Wait()
		if !f.ok || f.taken != mib || f.reads != 2 {
			n.t.Errorf("with room, the read is %+v", f)
		}
		n.expect(12 * mib)
	})
}

func TestCrowdPausesOnlyConnectionsWithSeveralWaitingReads(t *testing.T) {
	run(t, func(n *node) {
		n.fillForReads()
		ctx, cancel := context.WithCancel(n.t.Context())
		waitingReads := func(count int) *budget.Account {
			a := n.Open(nil)
			for range count {
				startFetch(ctx, a, mib)
			}
			return a
		}
		many, several := waitingReads(57), waitingReads(4)
		if many.Crowded() != nil {
			n.t.Error("61 waiting reads are a crowd")
		}
		few := waitingReads(3)
		resume := several.Crowded()
		if resume == nil || few.Crowded() != nil {
			n.t.Fatal("of 64 waiting reads, 4 should pause their connection, and 3 should not")
		}
		cancel()
		<-resume
	})
}

func TestPagesThatHoldAViewAreReadOnce(t *testing.T) {
	run(t, func(n *node) {
		ctx, holders, a := n.t.Context(), n.fillForReads(), n.Open(nil)
		pages := map[string]*fetch{"later": startRead(ctx, a, budget.Read{Page: true, Continues: true}, 3*mib)}
		pages["first, behind another"] = startRead(ctx, a, budget.Read{Page: true}, mib)
		if small := startRead(ctx, n.Open(nil), budget.Read{Page: true}, 0); !small.ok {
			n.t.Errorf("a small first page of another connection is %+v", small)
		}
		for _, holder := range holders {
			holder.Close()
		}
		synctest.Wait()
		for name, f := range pages {
			if !f.ok || f.reads != 1 {
				n.t.Errorf("%s: %+v", name, f)
			}
		}
		n.expect(4 * mib)
	})
}

func TestReadIsRepeatedWhileTheReplicaIsBusy(t *testing.T) {
	run(t, func(n *node) {
		brief := startFetch(n.t.Context(), n.Open(nil), budget.Busy, budget.Busy, mib/2)
		lasting := startFetch(n.t.Context(), n.Open(nil), budget.Busy)
		<-time.After(3 * time.Second)
		synctest.Wait()
		if !brief.ok || lasting.ok || !lasting.done {
			n.t.Errorf("the reads are %+v and %+v", brief, lasting)
		}
		n.expect(mib / 2)
	})
}

func TestConnectionAtItsShareHoldsUpNoOther(t *testing.T) {
	run(t, func(n *node) {
		ctx, a := n.t.Context(), n.holder("a", mib)
		within, beyond := startRead(ctx, a, budget.Read{Share: 2 * mib}, mib), startRead(ctx, a, budget.Read{Share: 2 * mib}, mib)
		if other := startFetch(ctx, n.Open(nil), 5*mib); !within.ok || beyond.done || !other.ok {
			n.t.Errorf("the reads are %+v and %+v, and that of another connection %+v", within, beyond, other)
		}
		a.Close()
	})
}

func TestReadWithRoomIsMadeOnce(t *testing.T) {
	run(t, func(n *node) {
		if f := startFetch(n.t.Context(), n.Open(nil), mib); !f.ok || f.reads != 1 {
			n.t.Errorf("the read is %+v", f)
		}
	})
}

func TestValueMayChangeWhileItsReadWaits(t *testing.T) {
	for _, size := range []int64{0, mib / 2, mib + budget.Small, 3 * mib} {
		run(t, func(n *node) {
			holders := n.fillForReads()
			f := startFetch(n.t.Context(), n.Open(nil), mib, size)
			for _, holder := range holders {
				holder.Close()
			}
			<-time.After(time.Second)
			synctest.Wait()
			if !f.ok || f.taken != size {
				n.t.Errorf("the read of %d bytes is %+v", size, f)
			}
			n.expect(size)
		})
	}
}

func TestConnectionsTakeTurns(t *testing.T) {
	run(t, func(n *node) {
		holders := n.fillForReads()
		a, b, order := n.Open(nil), n.Open(nil), make(chan string, 6)
		read := func(name string, account *budget.Account, size int64) {
			go func() {
				taken, _ := account.Fetch(n.t.Context(), budget.Read{Run: func() int64 { return size }, Drop: func() {}})
				order <- name
				account.Release(taken)
			}()
			synctest.Wait()
		}
		for range 3 {
			read("a", a, mib)
		}
		for range 2 {
			read("b", b, mib)
		}
		read("smaller", n.Open(nil), 3*mib/4)
		holders[0].Close()
		for i, want := range []string{"smaller", "a", "b", "a", "b", "a"} {
			if got := <-order; got != want {
				n.t.Errorf("turn %d goes to %s, want %s", i, got, want)
			}
		}
	})
}

func TestWaitEndsWithItsDeadline(t *testing.T) {
	none := func(ctx context.Context, _ time.Duration) (context.Context, context.CancelFunc) {
		return context.WithCancel(ctx)
	}
	for name, c := range map[string]struct {
		limit  func(context.Context, time.Duration) (context.Context, context.CancelFunc)
		moving bool
		want   time.Duration
	}{
		"fixed":                 {context.WithTimeout, false, 10 * time.Second},
		"fixed, with transfers": {context.WithTimeout, true, 10 * time.Second},
		"soft":                  {deadline.WithSoft, false, 10 * time.Second},
		"soft, with transfers":  {deadline.WithSoft, true, 30 * time.Second},
		"none":                  {none, false, 2 * time.Second},
		"none, with transfers":  {none, true, 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(n *node) {
				holder := n.fillForReads()[0]
				ctx, cancel := c.limit(n.t.Context(), 10*time.Second)
				defer cancel()
				f := startFetch(ctx, n.Open(nil), mib)
				for range 100 {
					<-time.After(time.Second / 2)
					if c.moving {
						holder.Moved(mib)
					}
				}
				synctest.Wait()
				if took := f.when.Sub(f.began).Truncate(time.Second); f.ok || took != c.want {
					n.t.Errorf("the read ended after %v, want %v: %+v", took, c.want, f)
				}
				n.expect(12 * mib)
			})
		})
	}
}

func TestWaitingReadClosesAStalledConnection(t *testing.T) {
	run(t, func(n *node) {
		n.fillForReads()[0].Close()
		n.holder("stalled", mib)
		ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
		defer cancel()
		f := startFetch(ctx, n.Open(nil), mib)
		<-time.After(2 * time.Second)
		synctest.Wait()
		if !f.ok {
			n.t.Errorf("the read is %+v", f)
		}
		n.expect(12*mib, "stalled")
	})
}

func TestFullQueueRejectsTheConnectionWithManyWaiters(t *testing.T) {
	run(t, func(n *node) {
		n.fillForReads()
		greedy, neighbor := n.Open(nil), n.Open(nil)
		var last *fetch
		for range 512 {
			last = startFetch(n.t.Context(), greedy, mib)
		}
		extra, other := startFetch(n.t.Context(), greedy, mib), startFetch(n.t.Context(), neighbor, mib)
		if last.done || !extra.done || extra.ok || other.done {
			n.t.Errorf("the last read is %+v, one more %+v, and the neighbor's %+v", last, extra, other)
		}
		greedy.Close()
		synctest.Wait()
		if !last.done || last.ok {
			n.t.Errorf("after its connection has closed, the read is %+v", last)
		}
		neighbor.Close()
	})
}

func TestResultsDoNotPileUpWhileTheyAskForMemory(t *testing.T) {
	run(t, func(n *node) {
		n.Open(nil).Add(4 * mib)
		locked, waiting := make(chan struct{}), 0
		for range 100 {
			go n.Open(nil).Claim(mib, func() bool {
				waiting++
				<-locked
				return false
			})
			synctest.Wait()
		}
		if waiting != 16 {
			n.t.Errorf("%d results of 1 MiB wait, and the overdraft has room for 16", waiting)
		}
		if f := startFetch(n.t.Context(), n.Open(nil), mib); !f.ok || f.reads != 2 {
			n.t.Errorf("a large read must drop its first result, and is %+v", f)
		}
		if f := startFetch(n.t.Context(), n.Open(nil), budget.Small); !f.ok || f.reads != 1 {
			n.t.Errorf("a small read must keep its result, and is %+v", f)
		}
		close(locked)
		synctest.Wait()
		if f := startFetch(n.t.Context(), n.Open(nil), mib); !f.ok || f.reads != 1 {
			n.t.Errorf("afterwards, a large read is %+v", f)
		}
	})
}

func TestLoneResultAsksAFullBudgetForMemory(t *testing.T) {
	run(t, func(n *node) {
		n.Open(func() bool { return false }).Add(22 * mib)
		if !n.Open(nil).Claim(mib, func() bool { return true }) {
			n.t.Error("the result was rejected without asking")
		}
	})
}
