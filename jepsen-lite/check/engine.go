package check

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/jepsen-lite/internal/linearize"
)

// decideByEngine decides the acts of one key with package linearize. It returns no decision if the
// time runs out.
func decideByEngine(acts []act, deadline time.Time) []decision {
	res := historyOf(acts).Check(deadline)
	stage := "zones"
	if res.Searched {
		stage = "search"
	}
	switch res.Verdict {
	case linearize.Linearizable:
		return []decision{{stage, true, nil}}
	case linearize.NotLinearizable:
		return []decision{{stage, false, refutation(acts, res)}}
	case linearize.Rejected:
		return []decision{{stage, true, nil}, {fmt.Sprintf("replay (%v)", res.Err), false, nil}}
	}
	return nil
}

// historyOf converts the acts of one key for package linearize.
func historyOf(acts []act) *linearize.History[register] {
	h := &linearize.History[register]{
		Ops:  make([]linearize.Op, len(acts)),
		Step: func(s register, i int) (register, bool) { return acts[i].step(s) },
	}
	for i := range acts {
		a := &acts[i]
		h.Ops[i] = linearize.Op{Call: a.call, Return: a.ret, Open: !a.sure, ReadOnly: !a.writes}
	}
	if !hasIncr(acts) {
		h.Register = make([]linearize.Access[register], len(acts))
		for i := range acts {
			h.Register[i] = acts[i].access()
		}
		return h
	}
	type effect struct {
		linearize.Access[register]
		adds  bool
		delta int64
	}
	classes := map[effect]int32{}
	for i := range acts {
		if a := &acts[i]; !a.sure {
			e := effect{a.access(), a.adds, a.delta}
			classes[e] = cmp.Or(classes[e], int32(len(classes)+1))
			h.Ops[i].Class = classes[e]
		}
	}
	return h
}

// access describes an act that is not an incr in the terms of package linearize. It must agree with step.
func (a *act) access() linearize.Access[register] {
	out := linearize.Access[register]{Writes: a.writes}
	if a.writes && !a.deletes {
		out.Value = register{present: true, value: a.value}
	}
	switch {
	case a.reads && a.absent:
		out.Test = linearize.Equal
	case a.reads && a.notSeen != "" && a.seen == a.notSeen:
		out.Test, out.Operand = linearize.Equal, register{value: a.seen} // no state is absent and has a value
	case a.reads || a.openCAS():
		out.Test, out.Operand = linearize.Equal, register{present: true, value: a.seen}
	case a.notSeen != "":
		out.Test, out.Operand = linearize.NotEqual, register{present: true, value: a.notSeen}
	}
	return out
}

// openCAS reports whether the act is a cas without outcome.
func (a *act) openCAS() bool { return !a.sure && a.op.Kind == history.CAS }

func hasIncr(acts []act) bool { return slices.ContainsFunc(acts, func(a act) bool { return a.adds }) }

// hasBlindRefusal reports whether a cas has failed without telling what it found. Any write can
// explain that, so no write may be left out of such a history.
func hasBlindRefusal(acts []act) bool {
	return slices.ContainsFunc(acts, func(a act) bool { return a.notSeen != "" && !a.reads })
}

// oneWriterEach reports whether each value identifies its write.
func oneWriterEach(acts []act) bool {
	written := map[string]bool{}
	for i := range acts {
		if a := &acts[i]; a.writes && !a.deletes {
			if a.adds || written[a.value] {
				return false
			}
			written[a.value] = true
		}
	}
	return true
}

// refutation describes why the acts are not linearizable.
func refutation(acts []act, res linearize.Result) *violation {
	switch {
	case res.Conflict != nil:
		var few []act
		for _, i := range res.Conflict {
			few = append(few, acts[i])
		}
		return explainPart(few, acts)
	case res.Stuck < 0:
		return unexplained(slices.Clone(acts))
	}
	stuck := &acts[res.Stuck]
	if len(res.Order) == 0 {
		return violationf([]*history.Op{stuck.op}, "no order explains all answers: at the beginning %s holds nothing, and %s does not fit", stuck.name(), stuck.identify())
	}
	var state register
	for _, i := range res.Order {
		state, _ = acts[i].step(state)
	}
	value, last := "nothing", &acts[res.Order[len(res.Order)-1]]
	if state.present {
		value = show(state.value)
	}
	return violationf([]*history.Op{last.op, stuck.op}, "no order explains all answers: after %d operations, the last of them %s, %s holds %s, and %s does not fit",
		len(res.Order), last.identify(), stuck.name(), value, stuck.identify())
}

// explainPart returns the violation for a part of the acts that no order explains. It prefers the
// simpler sentences of the pre-check.
func explainPart(part, whole []act) *violation {
	if oneWriterEach(part) && selfContained(part, whole) {
		if v := precheck(prune(part)); v != nil {
			return v
		}
	}
	return unexplained(part)
}

// unexplained returns the violation for acts that no order explains. It sorts them.
func unexplained(acts []act) *violation {
	slices.SortFunc(acts, func(a, b act) int { return cmp.Compare(a.call, b.call) })
	var ops []*history.Op
	var descriptions []string
	for i := range acts {
		ops = append(ops, acts[i].op)
		if len(descriptions) < maxWitness {
			descriptions = append(descriptions, acts[i].describe())
		}
	}
	return violationf(ops, "no single order explains %d operations on %s: %s", len(acts), acts[0].name(), strings.Join(descriptions, "; "))
}

// shrinkEvidence replaces the evidence of a search on a small key by a few acts that no order
// explains, if it finds them in time.
func (s *keyStages) shrinkEvidence(acts []act, timeout time.Duration) {
	d := &s.decisions[0]
	if d.stage != "search" || len(acts) > smallKey || hasIncr(acts) || hasBlindRefusal(acts) {
		return
	}
	few := searcher{timeout: timeout, check: engineCheck}.shrink(slices.Clone(acts))
	if len(few) <= maxWitness {
		d.found = explainPart(few, acts)
	}
}

// engineCheck is the check function of a searcher that uses package linearize.
func engineCheck(acts []act, timeout time.Duration) porcupine.CheckResult {
	switch historyOf(acts).Check(time.Now().Add(timeout)).Verdict {
	case linearize.Linearizable:
		return porcupine.Ok
	case linearize.NotLinearizable:
		return porcupine.Illegal
	}
	return porcupine.Unknown
}

// identify describes the act and names its operation.
func (a *act) identify() string { return fmt.Sprintf("%s (operation %d)", a.describe(), a.op.ID) }

func (a *act) describe() string {
	switch {
	case a.notSeen != "" && !a.reads:
		return "cas that did not find " + show(a.notSeen)
	case a.adds && a.sure:
		return fmt.Sprintf("incr by %d to %s", a.delta, show(a.value))
	case a.adds:
		return fmt.Sprintf("incr by %d", a.delta)
	case a.writes && a.reads && a.absent:
		return "create " + show(a.value)
	case a.writes && a.reads:
		return fmt.Sprintf("cas from %s to %s", show(a.seen), show(a.value))
	case a.deletes:
		return "delete"
	case a.writes:
		return "put " + show(a.value)
	case a.absent:
		return fmt.Sprintf("%s → nothing", a.op.Kind)
	}
	return fmt.Sprintf("%s → %s", a.op.Kind, show(a.seen))
}
