package jepsen

import (
	"fmt"
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/isolation"
	"github.com/dialkv/dialkv/store"
)

// levels has the isolation levels, with the default first.
var levels = []string{
	isolation.StrictSerializable.String(), isolation.Serializable.String(), isolation.SnapshotIsolation.String(), isolation.ReadCommitted.String(),
}

func (h *History) checkTransactions(o Options) check.Result {
	txns := make([]isolation.Transaction, 0, len(h.ops))
	for i := range h.ops {
		op := &h.ops[i]
		t := isolation.Transaction{ID: op.id, Begin: op.call, End: op.ret, Outcome: op.outcome, Session: op.process}
		steps := op.value.items()
		if op.outcome == store.OK {
			steps = op.result.items()
		}
		for _, s := range steps {
			if len(s.items()) < 2 {
				return check.Result{Verdict: check.Invalid, Sentence: fmt.Sprintf("operation %d has the step %s, which is not [:append KEY VALUE], [:w KEY VALUE] or [:r KEY RESULT]", op.id, s.value())}
			}
			t.Ops = append(t.Ops, transactionStep(s, o))
		}
		txns = append(txns, t)
	}
	level, _ := isolation.ParseLevel(o.Claim)
	return check.Isolation(txns, level)
}

// transactionStep converts a step such as [:append 3 1] or [:r 3 [1 2]].
func transactionStep(s element, o Options) isolation.Operation {
	op := isolation.Operation{Key: s.items()[1].value()}
	result := element{}
	if len(s.items()) > 2 {
		result = s.items()[2]
	}
	switch {
	case s.items()[0].text == ":append":
		op.Kind, op.Value = isolation.Append, result.value()
	case s.items()[0].text == ":w":
		op.Kind, op.Value = isolation.Write, result.value()
	case result.kind == sequence:
		for _, item := range result.items() {
			op.Seen = append(op.Seen, item.value())
		}
	case !result.isNil() && result.value() != o.Init:
		op.Seen = []string{result.value()}
	}
	return op
}

// appends reports whether a transaction appends to a list.
func (op *operation) appends() bool {
	return slices.ContainsFunc(op.value.items(), func(e element) bool { return len(e.items()) > 0 && e.items()[0].text == ":append" })
}
