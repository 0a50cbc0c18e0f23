package anomaly

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/jepsen-lite/history"
)

// wording has the titles of the findings of each model, and the sentence if nothing is wrong.
var wording = map[Model]struct{ violated, satisfied, sentence string }{
	Linearizable:   {"Not linearizable", "Linearizable", "A single copy of the data could have given the same responses."},
	Sequential:     {"Not sequentially consistent", "Sequentially consistent", "One order of all operations explains what every client saw."},
	Causal:         {"Not causally consistent", "Causally consistent", "No client saw an effect without its cause."},
	ReadYourWrites: {"Read-your-writes is violated", "Read-your-writes holds", "No client got a value older than its own write."},
	MonotonicReads: {"Reads are not monotonic", "Reads are monotonic", "No client got a value older than one that it had seen."},
	NoLostWrites:   {"A write was lost", "No lost write", "No read shows that an acknowledged write was lost."},
}

func satisfied(model Model, ops []history.Op) Finding {
	f := Finding{Model: model, Title: wording[model].satisfied, Sentence: wording[model].sentence, Ops: []int64{}}
	if !slices.ContainsFunc(ops, func(op history.Op) bool { return isRead(op) || op.Kind == history.CAS }) {
		f.Sentence = "No read has succeeded, so there is nothing to check."
	}
	return f
}

func violation(model Model, sentence string, ops ...history.Op) Finding {
	f := Finding{Model: model, Violated: true, Title: wording[model].violated, Sentence: sentence}
	for _, op := range sorted(ops) {
		f.Ops = append(f.Ops, op.ID)
	}
	return f
}

// sorted returns the operations by Begin, each once.
func sorted(ops []history.Op) []history.Op {
	ops = slices.SortedFunc(slices.Values(ops), func(a, b history.Op) int { return cmp.Compare(a.Begin, b.Begin) })
	return slices.CompactFunc(ops, func(a, b history.Op) bool { return a.ID == b.ID })
}

// explain returns the finding for the operations that prove a violation. all has every operation.
func explain(model Model, proof, all []history.Op) Finding {
	last := proof[len(proof)-1]
	if len(proof) == 1 {
		return violation(model, explainSingle(model, last), last)
	}
	if model == Sequential {
		slices.SortStableFunc(proof, func(a, b history.Op) int { return strings.Compare(a.Session, b.Session) })
		return violation(model, "No single order explains this: "+narrate(proof)+".", proof...)
	}
	// The write of the old value is not part of the anomaly.
	rest := slices.DeleteFunc(slices.Clone(proof), func(w history.Op) bool { return returns(last, w) })
	first := rest[0]
	pair := len(rest) == 2 && isRead(last) && first.End < last.Begin && sameKey(first, last) && !sameResult(first, last)
	switch {
	case pair && first.Session == last.Session:
		return violation(model, fmt.Sprintf("%s had %s, but then got %s.", first.Session, participle(first), result(last)), rest...)
	case pair && model == Linearizable:
		return violation(model, fmt.Sprintf("%s began after %s had %s, and got %s.", last.Session, first.Session, participle(first), result(last)), rest...)
	case model == Causal && isRead(last) && len(rest) > 1:
		chain := withCauses(rest, all)
		reader := last.Session + " "
		if chain[len(chain)-2].Session == last.Session {
			reader = ""
		}
		return violation(model, narrate(chain[:len(chain)-1])+", but then "+reader+"got "+resultFor(last)+".", chain...)
	}
	return violation(model, "These responses are inconsistent: "+narrate(proof)+".", proof...)
}

func explainSingle(model Model, op history.Op) string {
	switch {
	case len(slices.Compact(slices.Clone(op.Values))) > 1 && (model == Linearizable || model == Sequential):
		return fmt.Sprintf("%s got %s, but a single copy holds only one value.", op.Session, result(op))
	case isRead(op):
		return fmt.Sprintf("%s got %s, which no order of the writes explains.", op.Session, result(op))
	}
	return narrate([]history.Op{op}) + ", which no order of the writes explains."
}

func sameResult(a, b history.Op) bool { return isRead(a) && slices.Equal(a.Values, b.Values) }

// withCauses adds the writes that the reads before the last operation have returned.
func withCauses(chain, all []history.Op) []history.Op {
	out := slices.Clone(chain)
	for _, r := range chain[:len(chain)-1] {
		for _, w := range slices.Backward(all) {
			if w.Begin < chain[len(chain)-1].Begin && returns(r, w) {
				out = append(out, w)
				break
			}
		}
	}
	return sorted(out)
}

// maxNarrated limits the operations in a sentence.
const maxNarrated = 8

// narrate tells what the clients did, such as "Ada wrote a; Bob saw a and wrote b".
func narrate(ops []history.Op) string {
	var b strings.Builder
	for i, op := range ops {
		switch {
		case i == maxNarrated:
			return b.String() + "; and " + format.Count(len(ops)-i, "more operation")
		case i == 0:
			b.WriteString(op.Session + " ")
		case op.Session == ops[i-1].Session:
			b.WriteString(" and ")
		default:
			b.WriteString("; " + op.Session + " ")
		}
		b.WriteString(pastTense(op))
	}
	return b.String()
}

func pastTense(op history.Op) string {
	switch {
	case op.Kind == history.Delete:
		return "deleted " + shorten(keyOf(op))
	case op.Kind == history.CAS:
		return fmt.Sprintf("changed %s to %s", Quote(op.Expect), Quote(op.Call.Value))
	case !isRead(op):
		return "wrote " + Quote(op.Call.Value)
	case len(op.Values) == 0:
		return "got " + resultFor(op)
	}
	return "saw " + result(op)
}

func participle(op history.Op) string {
	switch {
	case op.Kind == history.Delete:
		return "deleted the key"
	case !isRead(op):
		return "written " + Quote(op.Call.Value)
	case len(op.Values) == 0:
		return "seen that the key was deleted"
	}
	return "seen " + result(op)
}

// result returns the values of a read, or "nothing".
func result(r history.Op) string {
	var values []string
	for _, v := range r.Values[:min(len(r.Values), maxNarrated)] {
		values = append(values, Quote(v))
	}
	if len(values) == 0 {
		return "nothing"
	}
	return format.List(values)
}

// resultFor is like result, and names the key.
func resultFor(r history.Op) string { return result(r) + " for " + shorten(keyOf(r)) }

// shorten returns the beginning of a value, without the dots with which an experiment pads it.
func shorten(value string) string {
	const most = 40
	if trimmed := strings.TrimRight(value, "."); len(value) > most && len(value)-len(trimmed) > len("...") && trimmed != "" {
		value = trimmed
	}
	if runes := []rune(value); len(runes) > most {
		return string(runes[:most]) + "…"
	}
	return value
}

// Quote returns a value in quotation marks. Without them, "Bob got old" would mean something else.
func Quote(value string) string { return "“" + shorten(value) + "”" }
