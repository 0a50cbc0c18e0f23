package jepsen

import (
	"cmp"
	"strconv"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// checkRegisters checks registers for one of registerClaims.
func (h *History) checkRegisters(o Options) check.Result {
	if o.Claim == linearizable {
		res := searched(register{})(h, o)
		res.Compared.ReadsOfOthers += h.mismatches(o)
		// The search counts every cas as a read, but one without an outcome has told nothing.
		res.Compared.ReadsOfOthers -= h.count(func(op *operation) bool { return op.f == ":cas" && op.outcome == store.Unclear })
		return res
	}
	return h.checkSessions(o)
}

// unusedByRegisters returns the number of operations that tell nothing about a register.
func (h *History) unusedByRegisters(o Options) int {
	return h.count(func(op *operation) bool { return len(register{}.steps(op, h, o)) == 0 })
}

// mismatches returns how many cas of a history in EDN have failed and expected another value than the
// initial one. They count as compared. The search leaves them out, because they may have failed for
// another reason.
func (h *History) mismatches(o Options) (n int) {
	for i := range h.ops {
		op := &h.ops[i]
		if !h.casMismatch && op.f == ":cas" && op.outcome == store.Failed && len(op.value.items()) == 2 && op.value.items()[0].value() != (register{}).initial(o) {
			n++
		}
	}
	return n
}

// convert returns the operation on a register in our own format, with its process as session. ok is
// false if it tells nothing: it has failed, or it is a read of nil from a register with an initial value.
func (op *operation) convert(casMismatch bool, init string) (one history.Op, ok bool) {
	one = history.Op{ID: op.id, Begin: op.call, End: op.ret}
	one.Mode, one.Key, one.Session, one.Outcome = "cp", cmp.Or(op.key, "register"), op.process, op.outcome
	one.Process, _ = strconv.Atoi(op.process)
	switch op.f {
	case ":read", ":get":
		found := !op.result.isNil()
		one.Kind, one.Found, one.Answer.Value = history.Get, &found, valueOf(op.result)
		return one, op.outcome == store.OK && (found || init == "")
	case ":cas":
		if len(op.value.items()) != 2 || op.outcome == store.Failed && !casMismatch {
			return one, false
		}
		one.Kind, one.Expect, one.Call.Value = history.CAS, op.value.items()[0].value(), op.value.items()[1].value()
		if op.outcome == store.Failed {
			one.Code = store.Conflict
		}
	default:
		one.Kind, one.Call.Value = history.Put, valueOf(op.value)
	}
	return one, true
}

// register is a value that is read, written, compared and set.
type register struct{}

func (register) initial(o Options) string {
	return cmp.Or(o.Init, "nil")
}

func (register) steps(op *operation, h *History, o Options) []step {
	s := step{operation: op, object: op.key, f: op.f, open: op.outcome == store.Unclear}
	switch op.f {
	case ":read", ":get":
		if op.outcome != store.OK || op.result.isNil() && o.Init != "" {
			return nil
		}
		s.f, s.seen = ":read", valueOf(op.result)
		return []step{s}
	case ":cas":
		if len(op.value.items()) != 2 || op.outcome == store.Failed && !h.casMismatch {
			return nil
		}
		s.args = []string{op.value.items()[0].value(), op.value.items()[1].value()}
		return []step{s}
	case ":put":
		s.f = ":write"
	}
	if op.outcome == store.Failed {
		return nil
	}
	s.args = []string{valueOf(op.value)}
	return []step{s}
}

func (register) next(state string, s *step) (string, bool) {
	switch {
	case s.f == ":read":
		return state, s.seen == state
	case s.f == ":cas" && s.outcome == store.Failed:
		return state, s.args[0] != state
	case s.f == ":cas" && s.args[0] != state:
		return state, s.open // if it is the last one, it may as well not have happened
	}
	return s.args[len(s.args)-1], true
}
