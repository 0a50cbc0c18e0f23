package groupcommit

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func queueIn(r *Rounds) *Queue[int] {
	return New(Limit{Writes: 200, Bytes: 10000}, Limit{Writes: 100, Bytes: 1000}, func(size int) int { return size }, r)
}

// begin begins a batch of n writes in a new queue, and returns how long it has waited.
func begin(r *Rounds, n int) (*Queue[int], time.Duration) {
	q, began := queueIn(r), time.Now()
	put(q, n, 1)
	q.AwaitRound(0)
	return q, time.Since(began)
}

func TestSmallBatchWaitsForTheRoundOfOthers(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		others       []int // writes of the batches in progress
		own          int
		commit, back time.Duration // when these batches are committed, and when their callers return
		wait         time.Duration
	}{
		"few writes":         {others: []int{3, 3}, own: 1, commit: never, back: never},
		"one large batch":    {others: []int{64}, own: 1, commit: never, back: never},
		"own batch is large": {others: []int{4, 4}, own: manyWrites, commit: never, back: never},
		"callers return":     {others: []int{4, 4}, own: 1, commit: 4 * ms, back: 5 * ms, wait: 5 * ms},
		"callers stay away":  {others: []int{4, 4}, own: 1, commit: 4 * ms, back: never, wait: 8 * ms},
		"other callers come": {others: []int{4, 4}, own: 1, commit: 4 * ms, back: ms, wait: 8 * ms},
		"commits are fast":   {others: []int{4, 4}, own: 1, commit: ms, back: never, wait: 3 * ms},
		"commits hang":       {others: []int{4, 4}, own: 1, commit: never, back: never, wait: maxStall},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			var r Rounds
			for _, n := range c.others {
				q, _ := begin(&r, n)
				defer time.AfterFunc(c.commit, func() { q.Committed(n, 2*ms) }).Stop()
				defer time.AfterFunc(c.back, func() { put(q, n, 1) }).Stop()
			}
			if _, waited := begin(&r, c.own); waited != c.wait || r.Busy() != (c.wait > 0 || c.own == manyWrites) {
				t.Errorf("%s: waited for %v, want %v; busy: %v", name, waited, c.wait, r.Busy())
			}
		})
	}
}

func TestHungBatchesDelayOthersOnce(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		var r Rounds
		hung, _ := begin(&r, 4)
		begin(&r, 4)
		<-time.After(maxStall + returnWithin)
		for range 20 {
			q, waited := begin(&r, 1)
			if q.Committed(1, ms); waited > 0 || r.Busy() {
				t.Fatalf("a lone writer waited for %v; busy: %v", waited, r.Busy())
			}
			hung.Committed(4, ms)
		}
	})
}

func TestCallersOfManyQueuesShareBatches(t *testing.T) {
	const queues, callers, each = 16, 64, 50
	linktest.Bubble(t, func(t *testing.T) {
		var r Rounds
		var batches atomic.Int64
		var all []*Queue[chan bool]
		for range queues {
			limit := Limit{Writes: callers, Bytes: 1}
			q := New(limit, limit, func(chan bool) int { return 0 }, &r)
			all = append(all, q)
			go commitUntilDone(t, q, &batches)
		}
		var calling sync.WaitGroup
		for i := range callers {
			random := rand.New(rand.NewPCG(uint64(i), 1))
			calling.Go(func() {
				for range each {
					<-time.After(time.Duration(random.IntN(int(ms / 2))))
					done := make(chan bool)
					all[random.IntN(queues)].Put(done)
					<-done
				}
			})
		}
		calling.Wait()
		if size := float64(callers*each) / float64(batches.Load()); size < 3.5 {
			t.Errorf("a batch has %.1f writes, want about %d", size, callers/queues)
		}
	})
}

// commitUntilDone is a committer whose commits take a millisecond.
func commitUntilDone(t *testing.T, q *Queue[chan bool], batches *atomic.Int64) {
	for {
		select {
		case <-q.Ready():
		case <-t.Context().Done():
			return
		}
		q.Await(0)
		q.AwaitRound(0)
		var batch []chan bool
		for w := q.Take(); w != nil; w = q.Take() {
			batch = append(batch, w)
		}
		<-time.After(ms)
		batches.Add(1)
		q.Committed(len(batch), ms)
		for _, done := range batch {
			close(done)
		}
	}
}

func TestRoundLastsWhileItsBatchesCommit(t *testing.T) {
	for batches, want := range map[int]time.Duration{2: 16*ms + maxStall, 8: maxRound} {
		linktest.Bubble(t, func(t *testing.T) {
			var r Rounds
			for i := range batches {
				q, _ := begin(&r, manyWrites/batches)
				defer time.AfterFunc(time.Duration(i+1)*8*ms, func() { q.Committed(1, 2*ms) }).Stop()
			}
			if _, waited := begin(&r, 1); waited != want {
				t.Errorf("%d batches: waited for %v, want %v", batches, waited, want)
			}
		})
	}
}
