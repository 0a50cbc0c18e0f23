package jepsen

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/internal/linearize"
	"github.com/dialkv/dialkv/store"
)

// object is what a search needs to know of a model. Its state is a text.
type object interface {
	// steps returns the steps of an operation, or none if it tells nothing.
	steps(op *operation, h *History, o Options) []step
	// initial returns the state at the beginning.
	initial(o Options) string
	// next returns the state after a step, and whether the step is possible in the state. A
	// step with the function :read must not change the state. The result for an open step may depend
	// only on its f, args and seen.
	next(state string, s *step) (string, bool)
}

// step is an operation, or a part of one, on one object.
type step struct {
	*operation
	object string
	f      string
	args   []string
	seen   string // what a read returned
	open   bool   // whether it happened is unknown
}

// searched returns a check that looks for an order of the operations on each object, which is what
// linearizability demands. The objects share the timeout.
func searched(of object) func(*History, Options) check.Result {
	return func(h *History, o Options) check.Result {
		objects, reads := h.split(of, o)
		out := check.Result{Verdict: check.Pass, Claim: linearizableClaim}
		out.Compared.Ops, out.Compared.ReadsOfOthers = len(h.ops), reads
		undecided := len(objects)
		linearize.Schedule(len(objects), o.Timeout, func(i int, deadline time.Time) linearize.Verdict {
			if out.Verdict == check.Fail {
				return linearize.NotLinearizable // one failure is enough
			}
			res := historyOf(of, o, objects[i]).Check(deadline)
			switch res.Verdict {
			case linearize.Linearizable:
				undecided--
			case linearize.NotLinearizable:
				out.Verdict = check.Fail
				out.Sentence, out.Witness = explain(of, o, objects[i], res)
			case linearize.Rejected:
				out.Verdict, out.Sentence = check.Invalid, fmt.Sprintf("the checker's stages disagree: an order was found, but %v", res.Err)
			}
			return res.Verdict
		})
		switch {
		case out.Verdict != check.Pass:
		case undecided > 0:
			out.Verdict, out.Sentence = check.Unknown, fmt.Sprintf("the search for a valid order timed out after %v", o.Timeout)
		default:
			out.Sentence = "one order of the operations explains all responses"
		}
		return out
	}
}

// split returns the steps on each object, and how many of them have read something.
func (h *History) split(of object, o Options) (objects [][]*step, reads int) {
	at := map[string]int{}
	for i := range h.ops {
		steps := of.steps(&h.ops[i], h, o)
		for j := range steps {
			s := &steps[j]
			n, ok := at[s.object]
			if !ok {
				n = len(objects)
				at[s.object], objects = n, append(objects, nil)
			}
			objects[n] = append(objects[n], s)
			if s.seen != "" && s.seen != of.initial(o) || len(s.args) > 1 || s.f == ":dequeue" || s.f == ":acquire" {
				reads++
			}
		}
	}
	return objects, reads
}

// historyOf converts the steps on one object for package linearize.
func historyOf(of object, o Options, steps []*step) *linearize.History[string] {
	h := &linearize.History[string]{
		Ops:  make([]linearize.Op, len(steps)),
		Init: of.initial(o),
		Step: func(state string, i int) (string, bool) { return of.next(state, steps[i]) },
		Size: func(state string) int { return len(state) },
	}
	classes := map[string]int32{}
	for i, s := range steps {
		h.Ops[i] = linearize.Op{Call: s.call, Return: s.ret, Open: s.open, ReadOnly: s.f == ":read"}
		if s.open {
			effect := fmt.Sprintf("%q %q %q", s.f, s.args, s.seen)
			if classes[effect] == 0 {
				classes[effect] = int32(len(classes) + 1)
			}
			h.Ops[i].Class = classes[effect]
		}
	}
	if _, ok := of.(register); ok {
		h.Register = registerAccesses(steps)
	}
	return h
}

// registerAccesses describes the steps of a register. It returns nil if one of them is not a read, a write
// or a cas.
func registerAccesses(steps []*step) []linearize.Access[string] {
	out := make([]linearize.Access[string], len(steps))
	for i, s := range steps {
		switch {
		case s.f == ":read":
			out[i] = linearize.Access[string]{Test: linearize.Equal, Operand: s.seen}
		case s.f == ":write":
			out[i] = linearize.Access[string]{Writes: true, Value: s.args[0]}
		case s.f == ":cas" && s.outcome == store.Failed:
			out[i] = linearize.Access[string]{Test: linearize.NotEqual, Operand: s.args[0]}
		case s.f == ":cas":
			out[i] = linearize.Access[string]{Test: linearize.Equal, Operand: s.args[0], Writes: true, Value: s.args[1]}
		default:
			return nil
		}
	}
	return out
}

// explain names the operation that fits nowhere in the longest order of the others. If that order
// is not known, it names the operations that contradict each other.
func explain(of object, o Options, steps []*step, res linearize.Result) (sentence string, witness []int64) {
	if res.Stuck < 0 {
		return explainConflict(steps, res.Conflict)
	}
	state, stuck := of.initial(o), steps[res.Stuck]
	if len(res.Order) == 0 {
		return fmt.Sprintf("no order explains all responses: at the beginning the state is %s, and %s does not fit", state, stuck), []int64{stuck.id}
	}
	for _, i := range res.Order {
		state, _ = of.next(state, steps[i])
	}
	last := steps[res.Order[len(res.Order)-1]]
	return fmt.Sprintf("no order explains all responses: after %d operations, the last of them %s, the state is %s, and %s does not fit", len(res.Order), last, state, stuck), []int64{last.id, stuck.id}
}

// explainConflict names the first operation of a conflict and the last ones.
func explainConflict(steps []*step, conflict []int) (sentence string, witness []int64) {
	const most = 8
	if len(conflict) == 0 {
		return "no order of the operations explains all responses", nil
	}
	slices.Sort(conflict)
	sentence = fmt.Sprintf("no single order explains %d operations: ", len(conflict))
	var names []string
	for _, i := range slices.Delete(conflict, 1, 1+max(0, len(conflict)-most)) {
		names, witness = append(names, steps[i].String()), append(witness, steps[i].id)
	}
	return sentence + strings.Join(names, "; "), witness
}

// String describes the step.
func (s *step) String() string {
	text := strings.TrimSpace(strings.TrimPrefix(s.f, ":") + " " + strings.Join(s.args, " "))
	if s.seen != "" {
		text += " → " + s.seen
	}
	if s.outcome == store.Failed {
		text += " (failed)"
	}
	if s.key != "" {
		text += " of " + s.key
	}
	return fmt.Sprintf("%s by process %s (operation %d)", text, s.process, s.id)
}
