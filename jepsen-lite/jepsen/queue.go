package jepsen

import "github.com/dialkv/dialkv/store"

// queue holds elements, which leave it once, in any order. Each element is an object of its own.
type queue struct{}

func (queue) initial(Options) string { return "not in the queue" }

func (queue) steps(op *operation, _ *History, _ Options) (steps []step) {
	elements := []element{op.value}
	switch {
	case op.f == ":enqueue" && op.outcome != store.Failed:
	case op.outcome != store.OK || op.result.isNil():
		return nil
	case op.result.kind == sequence && op.f == ":drain":
		elements = op.result.items()
	default:
		elements = []element{op.result}
	}
	for _, e := range elements {
		f := ":dequeue"
		if op.f == ":enqueue" {
			f = op.f
		}
		steps = append(steps, step{operation: op, object: e.value(), f: f, args: []string{e.value()}, open: op.outcome == store.Unclear})
	}
	return steps
}

func (queue) next(state string, s *step) (string, bool) {
	const in, out = "in the queue", "taken out of the queue"
	switch {
	case s.f == ":enqueue":
		return in, state != in
	case s.open:
		return out, true
	}
	return out, state == in
}
