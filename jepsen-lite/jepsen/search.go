package jepsen

import (
	"fmt"
	"hash/maphash"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// object is what a search needs to know of a model. Its state is a text.
type object interface {
	// steps returns the steps of an operation, or none if it tells nothing.
	steps(op *operation, h *History, o Options) []step
	// initial returns the state at the beginning.
	initial(o Options) string
	// next returns the state after a step, and whether the step is possible in the state.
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

// searched returns a check that searches an order of the operations on each object, which is what
// linearizability demands.
func searched(of object) func(*History, Options) check.Result {
	return func(h *History, o Options) check.Result {
		objects, reads := h.split(of, o)
		m := modelOf(of, o)
		out := check.Result{Verdict: check.Pass, Claim: "every operation takes effect at one instant between call and answer"}
		out.Compared.Ops, out.Compared.ReadsOfOthers = len(h.ops), reads
		deadline := time.Now().Add(o.Timeout)
		for _, ops := range objects {
			res, info := porcupine.CheckOperationsVerbose(m, ops, max(time.Until(deadline), time.Millisecond))
			switch res {
			case porcupine.Illegal:
				out.Verdict = check.Fail
				out.Sentence, out.Witness = explain(of, o, ops, info)
				return out
			case porcupine.Unknown:
				out.Verdict, out.Sentence = check.Unknown, fmt.Sprintf("no order was found within %v, and it is not certain that there is none", o.Timeout)
			}
		}
		if out.Verdict == check.Pass {
			out.Sentence = fmt.Sprintf("%d operations have an order that explains all answers", len(h.ops))
		}
		return out
	}
}

// split returns the steps on each object, and how many of them have read something.
func (h *History) split(of object, o Options) (objects [][]porcupine.Operation, reads int) {
	at := map[string]int{}
	for i := range h.ops {
		op := &h.ops[i]
		for _, s := range of.steps(op, h, o) {
			n, ok := at[s.object]
			if !ok {
				n = len(objects)
				at[s.object], objects = n, append(objects, nil)
			}
			objects[n] = append(objects[n], porcupine.Operation{Input: &s, Call: op.call, Return: op.ret})
			if s.seen != "" && s.seen != of.initial(o) || len(s.args) > 1 || s.f == ":dequeue" || s.f == ":acquire" {
				reads++
			}
		}
	}
	return objects, reads
}

var seed = maphash.MakeSeed()

func modelOf(of object, o Options) porcupine.Model {
	return porcupine.Model{
		Init:  func() any { return of.initial(o) },
		Equal: func(a, b any) bool { return a == b },
		Hash:  func(state any) uint64 { return maphash.String(seed, state.(string)) },
		Step: func(state, input, _ any) (bool, any) {
			next, ok := of.next(state.(string), input.(*step))
			return ok, next
		},
	}
}

// explain names the operation that fits nowhere in the longest order of the others.
func explain(of object, o Options, ops []porcupine.Operation, info porcupine.LinearizationInfo) (string, []int64) {
	var longest []porcupine.Operation
	for _, part := range info.PartialLinearizationsOperations() {
		for _, order := range part {
			if len(order) > len(longest) {
				longest = order
			}
		}
	}
	state, placed := of.initial(o), map[any]bool{}
	for _, op := range longest {
		state, _ = of.next(state, op.Input.(*step))
		placed[op.Input] = true
	}
	var odd *step
	for _, op := range ops {
		if s := op.Input.(*step); !placed[s] && !s.open && (odd == nil || s.ret < odd.ret) {
			odd = s
		}
	}
	if odd == nil {
		return "no order of the operations explains all answers", nil
	}
	sentence := fmt.Sprintf("no order explains all answers: at the beginning the state is %s, and %s does not fit", state, odd)
	witness := []int64{odd.id}
	if n := len(longest); n > 0 {
		last := longest[n-1].Input.(*step)
		sentence = fmt.Sprintf("no order explains all answers: after %d operations, the last of them %s, the state is %s, and %s does not fit", n, last, state, odd)
		witness = []int64{last.id, odd.id}
	}
	return sentence, witness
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
