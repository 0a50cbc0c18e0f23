// Package linearize decides whether the history of one object is linearizable (Herlihy and Wing,
// 1990). The checkers of all file formats use it.
//
// A register whose values identify their writes is decided in O(n log n) (zones.go). Every other
// history is searched (search.go, strategy.go). Both ways only propose an order. The verdict is
// Linearizable after the function replay has checked that order against the caller's model.
package linearize

import (
	"fmt"
	"math"
	"time"
)

// Op is an operation. It precedes another one if its Return is less than the other's Call.
type Op struct {
	Call, Return int64
	// Open means that the outcome is unknown. The operation takes effect at any time after Call, or
	// never. Return is ignored.
	Open bool
	// ReadOnly promises that the operation changes no state. It is optional and speeds up the search.
	ReadOnly bool
	// Class promises that Step treats all open operations of this class alike, unless it is 0. It is
	// optional and speeds up the search, which tries lower classes first.
	Class int32
}

// History has the operations on one object with states of type S, and the model of the object.
// Operations are identified by their index in Ops.
type History[S comparable] struct {
	Ops  []Op
	Init S
	// Step returns the state after an operation, and whether the operation is possible in the state.
	Step func(state S, op int) (S, bool)
	// Size returns the number of bytes that a state refers to. It may be nil if states are small.
	Size func(state S) int
	// Register describes each operation if the object is a register, and is nil otherwise. It must
	// agree with Step.
	Register []Access[S]
}

// Verdict is the outcome of a check.
type Verdict int

const (
	Undecided       Verdict = iota // the time ran out
	Linearizable                   // an order was found and replayed
	NotLinearizable                // no order exists
	Rejected                       // an order was found and its replay failed, which is a bug
)

// Result is a verdict with its evidence.
type Result struct {
	Verdict  Verdict
	Searched bool // a search reached the verdict
	// Order explains all answers if the verdict is Linearizable. It omits open operations that are
	// not needed. If Stuck is set, it is the longest order that explains a part of the answers.
	// For a register, that order may use an open operation several times.
	Order []int
	// Stuck is the operation that returns first among those that do not fit after Order. It is set
	// if the verdict is NotLinearizable and the longest order is known, and is -1 otherwise.
	Stuck int
	// Conflict has a few operations that prove the verdict NotLinearizable, if they are known.
	Conflict []int
	// Err tells why the verdict is Rejected.
	Err error
}

// Check decides whether the history is linearizable. A search stops at the deadline. If the
// deadline is zero, it stops after an amount of work that is linear in the number of operations,
// which decides easy histories of any length.
func (h *History[S]) Check(deadline time.Time) Result {
	var res Result
	if h.Register != nil {
		res = newRegister(h).check(deadline)
	} else {
		res = searchAny(h, deadline)
	}
	switch {
	case res.Verdict == Linearizable:
		if err := h.replay(res.Order); err != nil {
			return Result{Verdict: Rejected, Searched: res.Searched, Stuck: -1, Err: err}
		}
	case res.Stuck >= 0:
		res.Stuck = h.firstOmitted(res.Order)
	}
	return res
}

// replay returns an error unless the order is a linearization: it has each operation at most once,
// omits only open ones, respects real time, and explains every answer.
func (h *History[S]) replay(order []int) error {
	placed := make([]bool, len(h.Ops))
	state, latestCall := h.Init, int64(math.MinInt64)
	for at, i := range order {
		op := h.Ops[i]
		next, ok := h.Step(state, i)
		switch {
		case placed[i]:
			return fmt.Errorf("step %d of the order repeats an operation", at+1)
		case !op.Open && op.Return < latestCall:
			return fmt.Errorf("step %d of the order had returned before an earlier step was called", at+1)
		case !ok:
			return fmt.Errorf("step %d of the order does not fit the state", at+1)
		}
		placed[i], state, latestCall = true, next, max(latestCall, op.Call)
	}
	for i, op := range h.Ops {
		if !placed[i] && !op.Open {
			return fmt.Errorf("the order omits the operation that was called at %d", op.Call)
		}
	}
	return nil
}

// firstOmitted returns the operation that returns first among those that the order omits, or -1.
func (h *History[S]) firstOmitted(order []int) int {
	placed := make([]bool, len(h.Ops))
	for _, i := range order {
		placed[i] = true
	}
	first := -1
	for i, op := range h.Ops {
		if !placed[i] && !op.Open && (first < 0 || op.Return < h.Ops[first].Return) {
			first = i
		}
	}
	return first
}

// Schedule divides a timeout among n independent histories, so that a hard one cannot starve the
// others. It calls check for history i until the verdict is not Undecided.
//
// The first round passes the zero deadline to all histories and does not count toward the timeout.
// Each further round gives the undecided histories four times as long as the round before. These
// rounds end at the timeout, or as soon as a history is NotLinearizable.
func Schedule(n int, timeout time.Duration, check func(i int, deadline time.Time) Verdict) {
	var undecided []int
	failed := false
	for i := range n {
		verdict := check(i, time.Time{})
		if verdict == Undecided {
			undecided = append(undecided, i)
		}
		failed = failed || verdict == NotLinearizable
	}
	if failed || len(undecided) == 0 {
		return
	}
	end := time.Now().Add(timeout)
	for slice := timeout/time.Duration(64*len(undecided)) + 1; len(undecided) > 0; slice = 4 * min(slice, timeout/4+1) {
		round := undecided
		undecided = nil
		for _, i := range round {
			left := time.Until(end)
			if left <= 0 {
				return
			}
			if len(round) > 1 {
				left = min(left, slice)
			}
			switch check(i, time.Now().Add(left)) {
			case NotLinearizable:
				return
			case Undecided:
				undecided = append(undecided, i)
			}
		}
	}
}
