package jepsen

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// checkSessions checks registers for a claim that needs only the order of each process. A linearizable
// history satisfies all such claims. So real time, if the history has it, can decide where the claim's
// own checker cannot: for repeated values, or if there are too many sequential orders to search.
func (h *History) checkSessions(o Options) check.Result {
	if o.Order == history.SessionOrder {
		return h.runSessionChecker(o)
	}
	o.Timeout /= 2
	res := h.runSessionChecker(o)
	if res.Verdict != check.Unknown {
		return res
	}
	if stronger := searched(register{})(h, o); stronger.Verdict == check.Pass {
		res.Verdict, res.Compared, res.Witness = check.Pass, stronger.Compared, nil
		res.Sentence = "the history is linearizable, which implies " + o.Claim
	}
	return res
}

// runSessionChecker runs the checker of package check that has the name of the claim.
func (h *History) runSessionChecker(o Options) check.Result {
	own, none := h.registerHistory(o), 0
	results := check.Run(own, check.Options{Claims: []string{o.Claim}, Floor: &none, PorcupineTimeout: o.Timeout}).Checkers
	i := slices.IndexFunc(results, func(res check.Result) bool { return res.Name == o.Claim })
	if i < 0 {
		return results[0] // the reason why the history was rejected
	}
	res := results[i]
	if res.Verdict == check.Invalid && !slices.ContainsFunc(own.Ops, func(op history.Op) bool { return op.Kind == history.Get }) {
		res.Reason, res.Sentence = check.NoReads, "nothing was compared: the history has no completed read"
	}
	if read, value := unwrittenValue(own.Ops); read != nil && res.Verdict != check.Fail {
		res.Verdict, res.Witness = check.Fail, []int64{read.ID}
		res.Sentence = fmt.Sprintf("operation %d found the value %s, but no write of it can have succeeded", read.ID, value)
	}
	return res
}

// registerHistory returns the operations on registers in the format of package history.
func (h *History) registerHistory(o Options) *history.History {
	own := &history.History{Order: o.Order}
	for _, op := range h.ops {
		if one, ok := op.convert(h.casMismatch, o.Init); ok {
			own.Ops = append(own.Ops, one)
		}
	}
	// A cas cannot expect an absent key. If nil is expected or written, it becomes an ordinary value.
	initial := o.Init
	if initial == "" && slices.ContainsFunc(own.Ops, func(op history.Op) bool { return op.Expect == "nil" || op.Call.Value == "nil" }) {
		initial = "nil"
		for _, op := range own.Ops {
			if op.Found != nil {
				*op.Found = true
			}
		}
	}
	own.AddInit(initial)
	renameUnreadValues(own.Ops)
	return own
}

// keyValue is a value of one register.
type keyValue struct{ key, value string }

// renameUnreadValues makes repeated values unique if no operation has read or expected them. The causal
// checkers need unique values, and such a value affects no answer.
func renameUnreadValues(ops []history.Op) {
	read, written := map[keyValue]bool{}, map[keyValue]bool{}
	for i := range ops {
		read[keyValue{ops[i].Key, ops[i].Answer.Value}], read[keyValue{ops[i].Key, ops[i].Expect}] = true, true
	}
	for i := range ops {
		op := &ops[i]
		v := keyValue{op.Key, op.Call.Value}
		if op.Write() && written[v] && !read[v] {
			op.Call.Value = fmt.Sprintf("%s (operation %d)", v.value, op.ID)
		}
		written[v] = true
	}
}

// unwrittenValue returns an operation that found a value which no write explains, and that value. The
// operation is nil if there is none. No claim allows this, but the session guarantees do not look for it.
func unwrittenValue(ops []history.Op) (*history.Op, string) {
	written := possibleValues(ops)
	for i := range ops {
		op := &ops[i]
		found, _ := op.Seen()
		if op.Kind == history.CAS && op.OK() {
			found = []string{op.Expect}
		}
		if len(found) > 0 && !written[keyValue{op.Key, found[0]}] {
			return op, found[0]
		}
	}
	return nil, ""
}

// possibleValues returns the values that writes can have left. A cas counts only if the value that it
// expects is possible.
func possibleValues(ops []history.Op) map[keyValue]bool {
	var found []keyValue
	swaps := map[keyValue][]keyValue{} // by the expected value
	for i := range ops {
		op := &ops[i]
		switch v, expected := (keyValue{op.Key, op.Call.Value}), (keyValue{op.Key, op.Expect}); {
		case !op.Write() || op.Failed():
		case op.Kind == history.CAS:
			swaps[expected] = append(swaps[expected], v)
		default:
			found = append(found, v)
		}
	}
	possible := map[keyValue]bool{}
	for i := 0; i < len(found); i++ {
		if v := found[i]; !possible[v] {
			possible[v], found = true, append(found, swaps[v]...)
		}
	}
	return possible
}
