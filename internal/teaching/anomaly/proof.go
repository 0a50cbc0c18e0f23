package anomaly

import (
	"slices"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/guarantee"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// maxWork limits the operations that the checkers get while a proof is shrunk, in all runs together.
const maxWork = 500_000

// prover finds the operations that prove a violation, by passing parts of one history to check.Verify.
type prover struct {
	model  Model
	faults []history.Window
	work   int // operations passed to the checkers so far
}

// violated reports whether the operations violate the model. It returns TooLarge if that is undecided.
func (p *prover) violated(ops []history.Op) (bool, error) {
	p.work += len(ops)
	h := &history.History{Faults: p.faults, Ops: slices.Clone(ops)}
	if p.model == Sequential { // the claim is about one keyspace, and the model about all
		for i, op := range ops {
			h.Ops[i].Keyspace, h.Ops[i].Key = "all", keyOf(op)
		}
		// The checker requires a read, although cas operations alone can violate the model.
		get := history.Call{Session: "\x00", Kind: history.Get, Keyspace: "all", Mode: store.CP.String(), Key: "unused"}
		h.Ops = slices.Insert(h.Ops, 0, history.Op{Call: get, Answer: history.Answer{Outcome: store.OK, Found: new(false)}})
	}
	result := check.Verify(h, guarantee.Claim(p.model))
	if result.Verdict == check.Fail {
		// The model is about values and times, and a weaker claim may fail by a context that students do not see.
		return result.Reason != check.WeakerClaimFailed, nil
	}
	// A history in which no read could have failed satisfies the model. One with unchecked reads need not.
	holds := result.Verdict == check.Pass || len(ops) == 0 || result.Reason.Vacuous()
	if !holds || result.LeftOut > 0 {
		return false, errorf(store.TooLarge, "the check of %s is undecided: %s", p.model, result.Sentence)
	}
	return false, nil
}

// shrink returns the operations that prove a violation: it disappears if one of the reads is left out, or
// if one of the writes has no outcome. If the work reaches its limit, more operations remain.
func (p *prover) shrink(ops []history.Op) []history.Op {
	// Reads go first, and later ones before earlier ones. So the first anomaly remains, and it is explained
	// by a write rather than by another read of that write.
	for _, reads := range []bool{true, false} {
		var candidates []int64
		for _, op := range slices.Backward(ops) {
			if isRead(op) == reads && op.OK() {
				candidates = append(candidates, op.ID)
			}
		}
		ops = p.drop(ops, candidates)
	}
	return slices.DeleteFunc(slices.Clone(ops), func(op history.Op) bool { return !op.OK() })
}

// drop removes reads and the outcomes of writes, as many of the candidates as the violation allows. Neither
// can cause a violation.
func (p *prover) drop(ops []history.Op, candidates []int64) []history.Op {
	if len(candidates) == 0 || p.work > maxWork {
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
	if violated, err := p.violated(rest); err == nil && violated {
		return rest
	}
	if len(candidates) == 1 {
		return ops
	}
	half := len(candidates) / 2
	return p.drop(p.drop(ops, candidates[:half]), candidates[half:])
}
