package budget_test

import (
	"slices"
	"testing"
	"time"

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
		a := n.holder("a", 4*mib)
		if a.Take(1) || a.Reserve(1) {
			t.Error("a connection gets more than a quarter")
		}
		n.expect(4 * mib)
		time.Sleep(2 * time.Second)
		n.holder("b", mib)
		n.expect(5 * mib)
		if a.Take(1) {
			t.Error("a stalled connection gets more than a quarter")
		}
		a.Release(4 * mib) // has no effect on a closed account
		n.expect(mib, "a")
	})
}

func TestFullBudgetRefusesUntilConnectionsAreStalled(t *testing.T) {
	run(t, func(n *node) {
		n.holder("small", mib)
		reading := n.holder("reading", 4*mib)
		n.Open(func() bool { return false }).Add(4 * mib) // waits for the node
		n.holder("large", 4*mib)
		n.holder("medium", 3*mib)
		late := n.holder("late", 0)
		if late.Take(mib) || !late.Scarce() {
			t.Error("the budget is not full")
		}
		n.expect(16 * mib)
		time.Sleep(2 * time.Second)
		reading.Release(mib)
		if !late.Take(2 * mib) {
			t.Error("stalled connections keep the memory")
		}
		n.expect(10*mib, "large", "medium")
	})
}

func TestReservationsLeaveHalfToOthers(t *testing.T) {
	run(t, func(n *node) {
		a := n.holder("a", 4*mib)
		if !n.holder("b", 0).Reserve(2*mib) || !n.holder("c", 0).Reserve(2*mib) || n.holder("d", 0).Reserve(1) {
			t.Error("reservations do not end at half of the budget")
		}
		a.Close()
		n.expect(4 * mib)
	})
}

// A pipeline reserves memory for answers. Its next request would be refused on an idle node.
func TestReservationsLeaveRoomForTheNextRequest(t *testing.T) {
	run(t, func(n *node) {
		a, reserved := n.holder("a", 0), 0
		for a.Reserve(mib) {
			reserved++
		}
		if reserved != 3 || !a.Take(mib) {
			t.Errorf("after %d reservations there is no room for a request", reserved)
		}
	})
}

func TestMessagesAboveTheBudgetPassOneAtATime(t *testing.T) {
	run(t, func(n *node) {
		n.holder("small", 4*mib)
		other, first, second := n.holder("other", mib), n.holder("first", 0), n.holder("second", 0)
		if first.TakeMessage(64 * mib) {
			t.Error("a message passes while more than a quarter is in use")
		}
		other.Close()
		if !first.TakeMessage(64*mib) || second.TakeMessage(64*mib) {
			t.Error("not exactly one of two messages passes")
		}
		n.expect(68 * mib)
		first.Release(64 * mib)
		if !second.TakeMessage(64 * mib) {
			t.Error("the second message does not follow the first")
		}
	})
}
