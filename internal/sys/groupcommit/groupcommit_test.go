package groupcommit

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

const ms = time.Millisecond

// newQueue returns a queue whose writes are their own sizes.
func newQueue() *Queue[int] { return queueIn(nil) }

func put(q *Queue[int], n, size int) {
	for range n {
		q.Put(size)
	}
}

func TestBatchWaitsOnlyForExpectedCallers(t *testing.T) {
	for name, c := range map[string]struct {
		last, queued        int // writes of the last batch, and in the queue at its end
		come                int // writes that come 1 ms after the batch has begun
		missed, after, wait time.Duration
	}{
		"lone writer":           {last: 1, missed: 2 * ms},
		"few callers":           {last: manyWrites - 1, missed: 2 * ms},
		"all callers return":    {last: 64, come: 64, missed: 2 * ms, wait: ms},
		"one is missing":        {last: 64, come: 63, missed: 2 * ms, wait: 2 * ms},
		"queued writes add up":  {last: 64, queued: 5, come: 63, missed: 2 * ms, wait: 2 * ms},
		"soon after the last":   {last: 64, missed: 2 * ms, after: returnWithin - 1, wait: 2 * ms},
		"long after the last":   {last: 64, missed: 2 * ms, after: returnWithin},
		"slow disk":             {last: 64, missed: time.Second, wait: maxWait},
		"fast disk":             {last: 64, missed: time.Microsecond, wait: minWait},
		"batch has most writes": {last: 90, queued: 50, come: 50, missed: 2 * ms, wait: ms},
	} {
		for method, gather := range map[string]func(*Queue[int]){
			"Await": func(q *Queue[int]) { q.Await(0) },
			"Next": func(q *Queue[int]) {
				for taken := 0; q.Next(taken) != 0; taken++ {
				}
			},
		} {
			linktest.Bubble(t, func(t *testing.T) {
				q := newQueue()
				put(q, c.queued, 1)
				q.Committed(c.last, c.missed)
				<-time.After(c.after)
				defer time.AfterFunc(ms, func() { put(q, c.come, 1) }).Stop()
				began := time.Now()
				gather(q)
				if took := time.Since(began); took != c.wait {
					t.Errorf("%s, %s: waited for %v, want %v", name, method, took, c.wait)
				}
			})
		}
	}
}

func TestFullBatchEndsTheWait(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		q := newQueue()
		q.Committed(64, 2*ms)
		time.AfterFunc(ms, func() { put(q, 2, 500) })
		began := time.Now()
		if q.Await(0); time.Since(began) != ms {
			t.Errorf("waited for %v, want %v", time.Since(began), ms)
		}
	})
}

func TestQueueIsAwaitedUntilItHasEnough(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		const step = ms / 10
		q := newQueue()
		fill := func(n int) {
			for range n {
				<-time.After(step)
				q.Put(1)
			}
		}
		for _, c := range []struct {
			there, come int
			took        time.Duration
		}{
			{there: 5},
			{there: 1, come: 4, took: 4 * step},
			{there: 1, come: 2, took: 10 * step},
		} {
			q.Committed(manyWrites, 10*step)
			fill(c.there)
			go fill(c.come)
			began := time.Now()
			q.Await(manyWrites - 5)
			if took := time.Since(began); took != c.took {
				t.Errorf("%+v: took %v", c, took)
			}
			for len(q.Ready()) > 0 {
				q.Take()
			}
			if q.Bytes() != 0 {
				t.Errorf("%+v: not ready with %d writes", c, q.Bytes())
			}
			go q.Put(1)
			<-q.Ready() // the next write is noticed
			q.Take()
		}
	})
}

func TestQueueIsBounded(t *testing.T) {
	for size, room := range map[int]int{1: 200, 1000: 10} {
		q := newQueue()
		put(q, room, size)
		if q.Put(size) || q.Bytes() != int64(room*size) {
			t.Errorf("holds %d bytes, want %d writes of %d", q.Bytes(), room, size)
		}
		if q.Take(); !q.Put(size) {
			t.Errorf("Take made no room for %d bytes", size)
		}
	}
}

func TestBusyQueueKeepsOrderAndDoesNotGrow(t *testing.T) {
	q := New(Limit{Writes: 10}, Limit{Writes: 10, Bytes: 1}, func(int) int { return 0 }, nil)
	for i := range 1000 {
		if q.Put(i); i >= 5 && q.Take() != i-5 {
			t.Fatalf("write %d is out of order", i-5)
		}
	}
	if cap(q.list) > 32 {
		t.Errorf("room for %d writes", cap(q.list))
	}
}

func TestBatchDoesNotAllocate(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		q := newQueue()
		if n := testing.AllocsPerRun(100, func() {
			q.Committed(16, ms)
			put(q, 15, 1)
			for taken := 0; q.Next(taken) != 0; taken++ {
			}
		}); n > 0 {
			t.Errorf("%v allocations", n)
		}
	})
}
