package jepsen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dialkv/dialkv/jepsen-lite/check"
	"github.com/dialkv/dialkv/store"
)

// allowForMissingKeys weakens a verdict to unknown if it may be due to the format. The functions :get,
// :put and :append usually come with a :key, which a log omits, so all keys look like one.
func (h *History) allowForMissingKeys(res check.Result) check.Result {
	lacksKey := func(op operation) bool {
		return op.key == "" && (op.f == ":get" || op.f == ":put" || op.f == ":append")
	}
	if (res.Verdict == check.Fail || res.Verdict == check.Pass) && h.log && slices.ContainsFunc(h.ops, lacksKey) {
		res.Verdict = check.Unknown
		res.Sentence = "a log omits the :key of each operation, so check history.edn, or name the --model if there is only one key; in that case, " + res.Sentence
	}
	return res
}

// allowForCutValue weakens a failure to unknown if its witness has the read in the last line of a log,
// and the result of that read may be the beginning of a right one.
func (h *History) allowForCutValue(res check.Result) check.Result {
	i := slices.IndexFunc(h.ops, func(op operation) bool { return op.outcome == store.OK && int(op.answerLine) == h.openEnd })
	if i < 0 || !slices.Contains(res.Witness, h.ops[i].id) || !h.mayContinue(h.ops[i].result.text) {
		return res
	}
	res.Verdict = check.Unknown
	res.Sentence = fmt.Sprintf("line %d may be cut off, so end it with a line break if it is complete; in that case, %s", h.openEnd, res.Sentence)
	return res
}

// mayContinue reports whether a read can return a longer text with this beginning.
func (h *History) mayContinue(beginning string) bool {
	extends := func(e element) bool { return len(e.text) > len(beginning) && strings.HasPrefix(e.text, beginning) }
	return extends(element{text: "nil"}) || h.any(func(op *operation) bool {
		_, swapped, _ := op.value.asPair()
		computed := op.f == ":add" || op.f == ":append" // no request has the result
		return computed && beginning != "nil" || extends(op.value) || extends(swapped)
	})
}

// explainNilRead names the option for the convention of Knossos if a register fails with a read of nil.
func (h *History) explainNilRead(m model, o Options, res check.Result) check.Result {
	isNilRead := func(op *operation) bool {
		return op.isRead() && op.outcome == store.OK && op.result.isNil() && slices.Contains(res.Witness, op.id)
	}
	if o.Init == "" && slices.Equal(m.claims, registerClaims) && h.any(isNilRead) {
		res.Sentence += "; Knossos ignores reads of nil, and so does --init nil"
	}
	return res
}

// canonicalInit returns Options.Init as the history would spell it. A shell removes quotes, so it is a
// string if all values are strings.
func (h *History) canonicalInit(init string) string {
	if init == "" || init == "nil" || init[0] == '"' {
		return init
	}
	hasStrings, hasOthers := false, false
	for e := range h.values() {
		hasStrings = hasStrings || e.kind == quoted
		hasOthers = hasOthers || e.kind == scalar && !e.isNil()
	}
	if hasStrings && !hasOthers {
		return strconv.Quote(init)
	}
	d := decoder{source: sourceOf([]byte(init), 1)}
	if hasStrings || d.element(1) != nil || d.pos < len(init) {
		return init
	}
	return string(d.out)
}
