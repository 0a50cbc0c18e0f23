package budget_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/admission"
	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/link/linktest"
)

const mib = 1 << 20

// node is a budget of 16 MiB that records which connections it has closed.
type node struct {
	*budget.Budget
	t   *testing.T
	cut []string
}

func run(t *testing.T, f func(*node)) {
	linktest.Bubble(t, func(t *testing.T) { f(&node{Budget: budget.New(16*mib, time.Second), t: t}) })
}

// holder returns the account of a connection that holds size bytes.
func (n *node) holder(name string, size int64) *budget.Account {
	n.t.Helper()
	a := n.Open(func() bool {
		n.cut = append(n.cut, name)
		return true
	})
	if !a.Take(size) {
		n.t.Fatalf("%s does not get %d bytes", name, size)
	}
	return a
}

func (n *node) expect(used int64, cut ...string) {
	n.t.Helper()
	if n.Used() != used || !slices.Equal(n.cut, cut) {
		n.t.Errorf("%d bytes are used and %q closed, want %d and %q", n.Used(), n.cut, used, cut)
	}
}

func TestConnectionGetsOnlyItsShare(t *testing.T) {
	run(t, func(n *node) {
		a := n.holder("a", 7*mib)
		if !a.Take(mib) || a.Take(1) || a.Reserve(1) {
			t.Error("the share of a connection is not half of the budget")
		}
		n.holder("b", mib)
		n.expect(9 * mib)
	})
}

// The budget is full. The connections are named by what they hold, and have not stalled.
func TestConnectionsThatHoldMostGiveWay(t *testing.T) {
	const fast, slow = false, true
	for name, c := range map[string]struct {
		holders []int64 // in MiB
		slow    bool
		asks    []int64 // each on a new connection
		granted int     // of them
		used    int64
		cut     []string
	}{
		"equals do not displace each other":      {[]int64{4, 4, 4, 4}, slow, []int64{4}, 0, 16, nil},
		"nor do those that hold less than twice": {[]int64{5, 5, 5, 1}, slow, []int64{3}, 0, 16, nil},
		"small ones exceed the limit":            {[]int64{4, 4, 4, 4}, slow, []int64{2, 2}, 2, 20, nil},
		"then the largest is closed":             {[]int64{5, 7, 4}, slow, []int64{2, 2, 2}, 3, 15, []string{"7"}},
		"unless it is fast":                      {[]int64{5, 7, 4}, fast, []int64{2, 2, 2}, 2, 20, nil},
		"small ones do not displace each other":  {[]int64{8, 8}, slow, []int64{4, 4, 4, 4, 4, 4}, 4, 16, []string{"8", "8"}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(n *node) {
				for _, size := range c.holders {
					a := n.holder(fmt.Sprint(size), size*mib)
					time.AfterFunc(1500*time.Millisecond, func() {
						a.Moved(mib)
						if !c.slow {
							a.Release(size * mib)
							a.Add(size * mib)
						}
					})
				}
				time.Sleep(2 * time.Second)
				granted := 0
				for _, size := range c.asks {
					if n.holder("new", 0).Take(size * mib) {
						granted++
					}
				}
				if granted != c.granted {
					t.Errorf("%d were granted, want %d", granted, c.granted)
				}
				n.expect(c.used*mib, c.cut...)
			})
		})
	}
}

func TestStalledConnectionsGiveWayAndSteadyOnesDoNot(t *testing.T) {
	run(t, func(n *node) {
		steady, releasing, trickling := n.holder("steady", 3*mib), n.holder("releasing", 3*mib), n.holder("trickling", 4*mib)
		n.holder("stalled", 3*mib)
		n.Open(func() bool { return false }).Add(3 * mib) // waits for the node
		late := n.holder("late", 0)
		if late.Take(3*mib) || !late.Scarce() {
			t.Error("the budget is not full")
		}
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			steady.Moved(3200) // 256 kbit/s
			trickling.Moved(100)
		}
		releasing.Release(3 * mib)
		releasing.Add(2 * mib)
		trickling.Add(100) // a small call
		trickling.Release(100)
		if !late.Take(3 * mib) {
			t.Error("stalled connections keep the memory")
		}
		n.expect(11*mib, "trickling", "stalled")
	})
}

func TestBytesInUseCloseTheLargestAtTheCeiling(t *testing.T) {
	run(t, func(n *node) {
		large, small := n.holder("large", 8*mib), n.holder("small", mib)
		large.Add(15 * mib)
		n.expect(24 * mib)
		small.Add(1)
		large.Release(8 * mib) // has no effect on a closed account
		n.expect(mib+1, "large")
	})
}

func TestReservationsLeaveRoom(t *testing.T) {
	run(t, func(n *node) {
		a := n.holder("a", 0)
		if !a.Reserve(4*mib) || a.Reserve(1) || !a.Take(4*mib) {
			t.Error("reservations do not leave half of the share to requests")
		}
		a.Release(4 * mib)
		if !n.holder("b", 0).Reserve(4*mib) || n.holder("c", 0).Reserve(1) {
			t.Error("reservations do not end at half of the budget")
		}
		a.Close()
		n.expect(4 * mib)
	})
}

func TestMessagesAboveTheBudgetPassOneAtATime(t *testing.T) {
	run(t, func(n *node) {
		n.holder("small", 4*mib)
		other, first, second := n.holder("other", mib), n.holder("first", 0), n.holder("second", 0)
		size := first.Charge(64 * mib)
		if first.Take(size) {
			t.Error("a message passes while more than a quarter is in use")
		}
		other.Close()
		if !first.Take(size) || second.Take(size) {
			t.Error("not exactly one of two messages passes")
		}
		first.Release(size)
		if !second.Take(size) {
			t.Error("the second message does not follow the first")
		}
	})
}

func TestBalanceNeverRejectsWhatIsSmall(t *testing.T) {
	run(t, func(n *node) {
		for range 16 {
			n.holder("other", mib)
		}
		b := budget.Balance{Account: n.holder("b", 0)}
		if !b.Take(budget.Small) || b.Take(mib) {
			t.Error("a connection does not get exactly its free bytes")
		}
		n.expect(16 * mib)
		if !b.Take(admission.Small) {
			t.Error("a small message is rejected")
		}
		n.expect(16*mib + admission.Small)
		b.Add(-budget.Small - admission.Small)
		n.expect(16 * mib)
	})
}

func TestSlotsBeyondTheLimitGoToConnectionsWithFew(t *testing.T) {
	for _, c := range []struct {
		used, held, limit int64
		want              bool
	}{
		{8192, 8192, 8192, true},
		{8193, 33, 8192, false},
		{8193, 32, 8192, true},
		{12288, 1, 8192, true},
		{12289, 1, 8192, false},
		{101, 1, 100, false}, // a low limit is exact
	} {
		if got := budget.Admits(c.used, c.held, c.limit); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
