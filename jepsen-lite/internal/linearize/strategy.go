package linearize

import "time"

const (
	// stallSetbacks is the number of dead ends without progress after which a search has
	// stalled, and faster searches that are not exact get a turn.
	stallSetbacks = 20 * patience
	// windowOps is the number of operations before a suspected failure that are used to prove it.
	windowOps = 50
	// anyValue is the value of a register whose past is ignored. It passes every test.
	anyValue = -1
)

// searchAny searches the history of any model.
func searchAny[S comparable](h *History[S], deadline time.Time) Result {
	exact := newSearch(h)
	exact.maxSetbacks = stallSetbacks
	if res := exact.run(deadline); res.Verdict != Undecided {
		return res
	}
	return exact.resume(deadline)
}

// resume continues an exact search that has stalled. It may be lost in the combinations of open
// operations, so a greedy search gets the first half of the time.
func (s *search[S]) resume(deadline time.Time) Result {
	if len(s.classes) > 0 {
		greedy := newSearch(s.History)
		greedy.greedy = true
		if res := greedy.run(halfwayTo(deadline)); res.Verdict == Linearizable {
			return res
		}
	}
	s.maxSetbacks = 0
	return s.run(deadline)
}

// cell is the state of a register in a search.
type cell struct {
	value  int32
	unread int32 // operations that must still find the value before it is replaced
}

// model returns the register as a history in which each value stays until the given number of
// readers have found it. Counting the readers reveals a wrong choice at once. The price is that a
// search stops at the write that a stale read missed, and not at the read.
func (r *register) model(readers []int32) *History[cell] {
	return &History[cell]{Ops: r.ops, Init: cell{0, readers[0]}, Step: func(c cell, op int) (cell, bool) {
		a := r.access[op]
		if a.Test != Any && c.value != anyValue && (c.value == a.Operand) != (a.Test == Equal) {
			return c, false
		}
		if a.Test == Equal && c.unread > 0 && !r.ops[op].Open {
			c.unread--
		}
		if !a.Writes {
			return c, true
		}
		return cell{a.Value, readers[a.Value]}, c.unread == 0
	}}
}

// search searches the model of the register.
//
// To prove a failure, an exact search must try all orders of the operations before it, with all
// combinations of the open operations. Most failures depend on neither. So if the search stalls, two
// more lenient searches try to refute the history before it continues: one of the operations near
// the failure, and one of all operations. Both may use an open operation any number of times.
func (r *register) search(readers []int32, deadline time.Time) Result {
	exact := newSearch(r.model(readers))
	exact.maxSetbacks = stallSetbacks
	res := exact.run(deadline)
	if res.Verdict != Undecided {
		return res
	}
	lenient := exact
	if len(exact.classes) > 0 {
		lenient = newSearch(exact.History)
		lenient.reuse, lenient.maxSetbacks = true, stallSetbacks
		res = lenient.run(halfwayTo(deadline))
	}
	if res.Verdict == Undecided {
		res = r.refuteNear(lenient, halfwayTo(deadline))
	}
	if res.Verdict == Undecided && lenient != exact {
		lenient.maxSetbacks = 0
		res = lenient.run(halfwayTo(deadline))
	}
	if res.Verdict != NotLinearizable {
		return exact.resume(deadline)
	}
	if res.Stuck >= 0 && exact.longestDepth == lenient.longestDepth {
		res.Order = exact.longest
	}
	return res
}

// refuteNear tries to refute the history without the operations that returned long before the place
// where a search has stalled. Its verdict is NotLinearizable or Undecided.
func (r *register) refuteNear(stalled *search[cell], deadline time.Time) Result {
	if stalled.longestDepth <= windowOps {
		return Result{Stuck: -1}
	}
	window := newSearch(r.since(r.ops[stalled.required[stalled.longestDepth-windowOps]].Return))
	window.reuse, window.work = true, -freeWork*int64(stalled.longestDepth) // it may work as long as the whole search
	if window.run(deadline).Verdict != NotLinearizable {
		return Result{Stuck: -1}
	}
	res := Result{Verdict: NotLinearizable, Searched: true, Stuck: -1}
	if len(window.required)-window.longestDepth == len(stalled.required)-stalled.longestDepth {
		res.Order, res.Stuck = stalled.longest, stalled.firstOmitted(stalled.longest)
	}
	return res
}

// since returns a history that is linearizable if the register is. It omits the operations that
// returned before start, and begins with any value. An operation that is open or was called by then
// need not take effect later, so it keeps that value.
func (r *register) since(start int64) *History[cell] {
	whole := r.model(make([]int32, len(r.writer)))
	var source []int
	h := &History[cell]{Init: cell{value: anyValue}, Step: func(c cell, op int) (cell, bool) {
		if o := r.ops[source[op]]; c.value == anyValue && (o.Open || o.Call <= start) {
			return c, true
		}
		return whole.Step(c, source[op])
	}}
	for i, op := range r.ops {
		if op.Open || op.Return >= start {
			h.Ops, source = append(h.Ops, op), append(source, i)
		}
	}
	return h
}

// halfwayTo returns the time in the middle between now and the deadline, unless that is zero.
func halfwayTo(deadline time.Time) time.Time {
	if deadline.IsZero() {
		return deadline
	}
	return deadline.Add(-time.Until(deadline) / 2)
}
