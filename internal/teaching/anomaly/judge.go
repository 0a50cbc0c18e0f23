package anomaly

import (
	"slices"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// maxWork limits the operations that the checkers get for one check, in all of its runs together.
const maxWork = 500_000

// judge asks the checker of a model about parts of one history.
type judge struct {
	model     Model
	unordered map[string]bool // keys on which a later write need not replace an earlier one
	work      int             // operations passed to the checkers so far
}

func newJudge(h *history.History, ops []history.Op, model Model) *judge {
	j := &judge{model: model, unordered: map[string]bool{}}
	for _, op := range ops {
		// On ap, wall clocks order the puts, and a delete removes only the values at its replica.
		missed := func(w history.Op) bool {
			return w.Kind == history.Put && sameKey(w, op) && w.End < op.Begin && !hadReached(w, op)
		}
		if !isCP(op) && (skewed(h) || op.Kind == history.Delete && slices.ContainsFunc(ops, missed)) {
			j.unordered[keyOf(op)] = true
		}
	}
	return j
}

// skewed reports whether a fault has set a wall clock wrong.
func skewed(h *history.History) bool {
	return slices.ContainsFunc(h.Faults, isClockFault)
}

func isClockFault(w history.Window) bool { return w.Fault == "skew" || w.Fault == "strobe" }

// violated reports whether the operations violate the model.
func (j *judge) violated(ops []history.Op) (bool, error) {
	if j.model != Linearizable && j.model != Sequential {
		return j.violatedForAllSources(ops)
	}
	if slices.ContainsFunc(ops, readsConflict) {
		return true, nil
	}
	return j.run(asSingleCopy(ops))
}

// readsConflict reports whether op is a read that returned different values.
func readsConflict(op history.Op) bool {
	return isRead(op) && slices.ContainsFunc(op.Values, func(v string) bool { return v != op.Values[0] })
}

// run runs the checker of the model on rewritten operations.
func (j *judge) run(ops []history.Op) (violated bool, err error) {
	if j.work += len(ops); j.work > maxWork {
		return false, errorf(store.TooLarge, "the check of %s is undecided: too many writes have the same value", j.model)
	}
	report := check.Run(&history.History{Ops: withPadding(ops)}, check.Options{Claims: []string{string(j.model)}, Floor: new(0)})
	result := report.Checkers[len(report.Checkers)-1] // those that always run come first
	switch {
	case result.Verdict == check.Fail:
		return true, nil
	case result.Verdict == check.Pass, result.Stage == "nothing was compared":
		return false, nil
	}
	return false, errorf(store.TooLarge, "the check of %s is undecided: %s", j.model, result.Sentence)
}

// withPadding appends a write and a read of another key. They satisfy every model, and without them a
// checker refuses to pass a history in which no read has found a value.
func withPadding(ops []history.Op) []history.Op {
	var id, seq int64
	for _, op := range ops {
		id, seq = max(id, op.ID), max(seq, op.Begin)
	}
	put := history.Op{ID: id + 1, Begin: seq + 1, End: seq + 2, Answer: history.Answer{Outcome: store.OK}}
	put.Call = history.Call{Session: "\x00", Kind: history.Put, Value: "padding"}
	get := history.Op{ID: id + 2, Begin: seq + 3, End: seq + 4, Answer: history.Answer{Outcome: store.OK, Values: []string{"padding"}}}
	get.Call = history.Call{Session: put.Session, Kind: history.Get}
	return append(ops, rewritten(put), rewritten(get))
}

// rewritten returns the operation as one on a cp keyspace at level strong, without the claims of the store,
// such as revisions. All keys are in one keyspace.
func rewritten(op history.Op) history.Op {
	out := history.Op{
		ID: op.ID, Begin: op.Begin, End: op.End, Start: op.Start, Stop: op.Stop,
		Call:   history.Call{Session: op.Session, Kind: op.Kind, Mode: store.CP.String(), Key: strconv.Quote(keyOf(op)), Value: op.Call.Value, Expect: op.Expect},
		Answer: history.Answer{Outcome: op.Outcome},
	}
	if isRead(op) {
		out.Found, out.Values = new(len(op.Values) > 0), op.Values
	}
	return out
}

// asSingleCopy rewrites the operations for the checkers linearizable and sequential.
func asSingleCopy(ops []history.Op) []history.Op {
	out := make([]history.Op, len(ops))
	for i, op := range ops {
		out[i] = rewritten(op)
		if isRead(op) && len(op.Values) > 1 {
			out[i].Values = op.Values[:1] // they are equal
		}
	}
	return out
}

// shrink returns the operations that prove a violation: it disappears if one of the reads is left out, or
// if one of the writes has no outcome. If the work reaches its limit, more operations remain.
func (j *judge) shrink(ops []history.Op) []history.Op {
	// Reads go first, and later ones before earlier ones. So the first anomaly remains, and it is explained
	// by a write rather than by another read of that write.
	for _, reads := range []bool{true, false} {
		var candidates []int64
		for _, op := range slices.Backward(ops) {
			if isRead(op) == reads && op.OK() {
				candidates = append(candidates, op.ID)
			}
		}
		ops = j.drop(ops, candidates)
	}
	return slices.DeleteFunc(slices.Clone(ops), func(op history.Op) bool { return !op.OK() })
}

// drop removes reads and the outcomes of writes, as many of the candidates as the violation allows. Neither
// can cause a violation.
func (j *judge) drop(ops []history.Op, candidates []int64) []history.Op {
	if len(candidates) == 0 || j.work > maxWork {
		return ops
	}
	var rest []history.Op
	for _, op := range ops {
		switch {
		case !slices.Contains(candidates, op.ID):
			rest = append(rest, op)
		case !isRead(op):
			rest = append(rest, withoutOutcome(op))
		}
	}
	if violated, err := j.violated(rest); err == nil && violated {
		return rest
	}
	if len(candidates) == 1 {
		return ops
	}
	half := len(candidates) / 2
	return j.drop(j.drop(ops, candidates[:half]), candidates[half:])
}
