package retrybudget

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

// Whatever was served before, and however much was saved.
func TestRetriesOfAnOutageAreAShareOfItsCalls(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b, retries := New(0.2), 0
		b.calls.Add(1_000_000)
		b.RecordSuccess()
		for call := range 10_000 {
			time.Sleep(5 * time.Millisecond)
			b.calls.Add(1)
			for range 3 {
				if b.TakeRetry(false) {
					retries++
				}
			}
			if retries > max(savings, (call+1)/5) {
				t.Fatalf("%d retries of %d calls", retries, call+1)
			}
		}
		if retries < 1990 {
			t.Errorf("%d retries of 10000 calls", retries)
		}
	})
}

func TestBudgetIsSavedUpToALimit(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b := New(0.2)
		b.calls.Add(1_000_000)
		b.RecordSuccess()
		for i := range savings + 1 {
			if got := b.TakeRetry(false); got != (i < savings) {
				t.Fatalf("retry %d: %v", i, got)
			}
		}
	})
}

// take takes retries until there is none, but not more than most.
func take(b *Budget, refused bool, most int) (n int) {
	for n < most && b.TakeRetry(refused) {
		n++
	}
	return n
}

func TestSavingsMayBeSpentOnlyAtTheBeginningOfAnOutage(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b := New(0.2)
		for range 2 {
			b.calls.Add(1_000_000)
			b.RecordSuccess()
			if n := take(b, false, savings/2); n != savings/2 {
				t.Errorf("%d retries when the calls begin to fail", n)
			}
			time.Sleep(failover + 1)
			if n := take(b, false, savings); n > 0 {
				t.Errorf("%d more after %v", n, failover)
			}
		}
	})
}

func TestAtMostHalfOfTheBudgetGoesToRefusedCalls(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b := New(0.2)
		if refused, others := take(b, true, savings), take(b, false, savings); refused != 5 || others != 5 {
			t.Errorf("a new client has %d retries for refused calls, and %d more for others", refused, others)
		}
		for _, first := range []bool{true, false} {
			b.calls.Add(1_000_000)
			b.RecordSuccess()
			one, other := take(b, first, savings/2), take(b, !first, savings)
			if one != savings/2 || other != savings/2 || take(b, true, 1) > 0 {
				t.Errorf("refused calls first, %v: %d retries, and %d more", first, one, other)
			}
		}
		b.calls.Add(1_000_000)
		b.RecordSuccess()
		if n := take(b, true, savings); n != savings/2 {
			t.Errorf("%d retries for refused calls alone", n)
		}
	})
}

// While calls are served, those that are not use up what all have earned.
func TestRetriesAmongServedCallsAreAShareOfAll(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b, retries := New(0.2), 0
		for range 10_000 {
			time.Sleep(5 * time.Millisecond)
			b.calls.Add(1)
			if b.TakeRetry(false) {
				retries++
				b.RecordSuccess()
			}
		}
		if retries < 1990 || retries > 2010 {
			t.Errorf("%d retries of 10000 calls", retries)
		}
	})
}

// A client with a call now and then must not run dry for good.
func TestBudgetTrickles(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		b, retries := New(0.2), 0
		for range 600 { // ten minutes
			time.Sleep(time.Second)
			if b.TakeRetry(false) {
				retries++
			}
		}
		if retries < 18 || retries > 20 {
			t.Errorf("%d retries in ten minutes without calls", retries)
		}
		b.RecordSuccess() // ends the outage, and with it the debt
		if n := take(b, false, savings); n > 0 {
			t.Errorf("%d retries with nothing saved", n)
		}
		time.Sleep(failover + 1)
		if n := take(b, false, savings); n > 0 {
			t.Errorf("%d retries in an outage with nothing saved", n)
		}
		b.calls.Add(10)
		b.RecordSuccess()
		if n := take(b, false, savings); n != 2 {
			t.Errorf("%d retries after ten calls", n)
		}
		if New(-1).TakeRetry(false) {
			t.Error("a client that may not retry does")
		}
	})
}
