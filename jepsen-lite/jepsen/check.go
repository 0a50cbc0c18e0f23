package jepsen

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/isolation"
	"github.com/dialkv/dialkv/store"
)

// Options say what a history does not. The zero Options are for histories that begin with nothing.
type Options struct {
	// Model is one of Models, or "" to choose it by the operations. Naming it also says that a log without
	// keys has only one key.
	Model string
	// Init is the value of each register or counter at the beginning. With it, a read of nil from a
	// register tells nothing.
	Init string
	// Claim is what is checked, "" for the model's default.
	Claim string
	// Order is what the order of the operations means. If it is empty, it follows from the history.
	Order   history.Order
	Timeout time.Duration // of the searches for one claim; 10 s if it is 0
	Floor   int           // minimum number of compared operations for a pass
}

// Check checks the history. It returns an error with the code store.Invalid if the options do not suit
// the history, and store.Unsupported if the model does not cover one of its operations.
func (h *History) Check(o Options) (check.Report, error) {
	m, err := h.model(o.Model)
	if err != nil {
		return check.Report{}, err
	}
	o.Init = h.canonicalInit(o.Init)
	if err := m.validateOptions(o); err != nil {
		return check.Report{}, err
	}
	if o.Order == history.RealTime && h.incomplete {
		return check.Report{}, &store.Error{
			Code: store.Invalid, Msg: "the history does not say when operations began, so it has no real-time order", Try: "--order session, or a history with :invoke",
		}
	}
	o.Order, o.Timeout = cmp.Or(o.Order, h.order), cmp.Or(o.Timeout, 10*time.Second)
	claims := m.claims[:1]
	switch {
	case o.Claim != "":
		claims = []string{o.Claim}
	case o.Order == history.SessionOrder && realTime(claims[0]):
		claims = m.claims[:min(2, len(m.claims))]
	}
	var rep check.Report
	for _, claim := range claims {
		one := check.ReportOf(h.checkClaim(m, o, claim))
		one.Checkers = append(rep.Checkers, one.Checkers...)
		rep = one
	}
	rep.Verdict, rep.Skipped = check.Worst(rep.Checkers), slices.Clone(h.skipped)
	rep.Operations = check.Outcomes{OK: h.withOutcome(store.OK), Fail: h.withOutcome(store.Failed), Unknown: h.withOutcome(store.Unclear)}
	return rep, nil
}

// withOutcome returns the number of operations with an outcome.
func (h *History) withOutcome(outcome store.Outcome) int {
	return h.count(func(op *operation) bool { return op.outcome == outcome })
}

// realTime reports whether a claim is about the order of operations of different processes.
func realTime(claim string) bool {
	return claim == linearizable || claim == isolation.StrictSerializable.String()
}

// checkClaim checks one claim of the model.
func (h *History) checkClaim(m model, o Options, claim string) check.Result {
	if o.Order == history.SessionOrder && realTime(claim) {
		return h.explainDisorder(check.WithoutRealTime(claim))
	}
	o.Claim = claim
	res := m.check(h, o)
	res.Name = claim
	switch {
	case res.Verdict == check.Unknown && o.Order == history.SessionOrder && m.claims[0] == claim:
		res = h.explainDisorder(res)
	case res.Verdict != check.Pass:
	case res.Compared.ReadsOfOthers == 0 && !slices.Contains(registerClaims[1:], claim): // those may be about the reads of one process
		res.Verdict, res.Reason = check.Invalid, check.NoReads
		res.Sentence = "nothing was compared: no operation has read what another one wrote"
	case res.Compared.Ops < o.Floor:
		res.Verdict, res.Sentence = check.Invalid, fmt.Sprintf("not enough data: a pass needs %d operations, but the history has %d", o.Floor, res.Compared.Ops)
	}
	if res.Verdict == check.Fail {
		res = h.allowForCutValue(h.explainNilRead(m, o, res))
	}
	if o.Model == "" {
		res = h.allowForMissingKeys(res)
	}
	if res.Verdict != check.Fail && m.unused != nil {
		if n := m.unused(h, o); n > 0 {
			res.Sentence += fmt.Sprintf("; left out: %d of %d operations, which failed or read nothing", n, len(h.ops))
		}
	}
	return res
}

// explainDisorder adds the reason why a file with requests and answers has no real-time order.
func (h *History) explainDisorder(res check.Result) check.Result {
	if h.disorder != "" {
		res.Sentence = h.disorder + ", so sort the events, or use --order real-time if their order is right; as it is, " + res.Sentence
	}
	return res
}

// failure returns a failed result whose witness consists of the given operations.
func failure(witness []*operation, format string, args ...any) check.Result {
	res := check.Result{Verdict: check.Fail, Sentence: fmt.Sprintf(format, args...)}
	for _, op := range witness {
		if !slices.Contains(res.Witness, op.id) {
			res.Witness = append(res.Witness, op.id)
		}
	}
	return res
}

// checkEachKey checks the operations of each key separately, in the order of their calls. It returns the
// first result with the worst verdict, and adds up the numbers of compared operations. The caller
// supplies the sentence of a pass.
func (h *History) checkEachKey(checkKey func(ops []*operation) check.Result) check.Result {
	var keys []string
	byKey := map[string][]*operation{}
	for i := range h.ops {
		op := &h.ops[i]
		if byKey[op.key] == nil {
			keys = append(keys, op.key)
		}
		byKey[op.key] = append(byKey[op.key], op)
	}
	worst := check.Result{Verdict: check.Pass}
	var compared check.Compared
	for _, key := range keys {
		res := checkKey(byKey[key])
		compared.Ops += res.Compared.Ops
		compared.ReadsOfOthers += res.Compared.ReadsOfOthers
		if check.Worst([]check.Result{worst, res}) != worst.Verdict {
			if worst = res; key != "" {
				worst.Sentence = "key " + key + ": " + res.Sentence
			}
		}
	}
	worst.Compared = compared
	return worst
}
