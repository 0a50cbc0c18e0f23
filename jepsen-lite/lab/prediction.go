package lab

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/dialkv/dialkv/store"
)

// A prediction is decided by the next activity with a tolerance. A choice may have a condition on the answer
// of that activity:
//
//	choices: [{text: the old plan, if: {value: old}}, {text: the new plan, if: {value: new}}]
//
// The key is wrong if the condition of the right choice is not met, or if that of another choice is.
// Without conditions, a key is never wrong, because the question may be about something other than the answer.
// It only gets a warning if another choice is exactly the value or the code in the answer.

func (r *reader) prediction(n *yaml.Node) *Prediction {
	p := &Prediction{line: n.Line, conditions: map[string]any{}}
	for _, f := range r.fields(n, "predict", predictWords) {
		switch f.name {
		case "ask":
			p.Ask = r.text(f.value, "ask")
		case "answer":
			p.Answer = r.text(f.value, "answer")
		case "why":
			p.Why = r.text(f.value, "why")
		case "choices":
			for _, c := range r.list(f.value, "choices", maxChoices) {
				r.choice(c, p)
				r.malformed[n] = r.malformed[n] || r.malformed[c]
			}
		}
	}
	switch {
	case p.Ask == "" || len(p.Choices) < 2:
		r.missingf(n, "predict needs an ask and at least two choices")
	case !slices.Contains(p.Choices, p.Answer):
		r.missingf(n, "the answer %q is not one of the choices", p.Answer)
	}
	return p
}

// choice adds a choice to the prediction: a text, or a mapping with a text and a condition.
func (r *reader) choice(n *yaml.Node, p *Prediction) {
	if n.Kind != yaml.MappingNode {
		p.Choices = append(p.Choices, r.text(n, "a choice"))
		return
	}
	r.fields(n, "a choice", choiceWords)
	if valueOf(n, "text") == nil {
		r.missingf(n, "a choice needs a text")
		return
	}
	text := r.text(valueOf(n, "text"), "the text of a choice")
	p.Choices = append(p.Choices, text)
	if condition := valueOf(n, "if"); condition != nil {
		t := r.tolerance(condition)
		if p.conditions[text] = t.document; t.probe != nil {
			r.errorf(condition, "the if of a choice cannot be a probe")
		}
	}
}

// predictions calls f with each prediction and the activity that decides it, which is nil if there is none.
func (e *Experiment) predictions(f func(*Prediction, *Activity)) {
	for i, s := range e.Method {
		if s.Predict == nil {
			continue
		}
		var decides *Activity
		if k := slices.IndexFunc(e.Method[i:], func(s Step) bool { return s.Activity != nil && s.Activity.Tolerance != nil }); k >= 0 {
			decides = e.Method[i+k].Activity
		}
		f(s.Predict, decides)
	}
}

// checkConditions reports the conditions of a prediction that no answer of the activity can meet.
func (r *reader) checkConditions(p *Prediction, a *Activity) {
	at := &yaml.Node{Line: p.line}
	if a == nil {
		if len(p.conditions) > 0 {
			r.errorf(at, "a choice has an if, but neither this step nor a later one has a tolerance")
		}
		return
	}
	kv, ok := a.provider.(*kvProvider)
	if !ok {
		return
	}
	for _, choice := range sortedNames(p.conditions) {
		if why := kv.impossible(p.conditions[choice]); why != "" {
			r.errorf(at, "no result of %q can meet the if of the choice %q: %s", a.Name, choice, why)
		}
	}
}

// CheckAnswerKeys returns Invalid if the answer of a prediction contradicts the tolerance of the activity
// that decides it. Run finds the other wrong keys, because it has the real answers.
func (e *Experiment) CheckAnswerKeys() error {
	var mistakes []string
	e.predictions(func(p *Prediction, a *Activity) {
		if a == nil || a.Tolerance.probe != nil {
			return
		}
		expected := canonical(a.Tolerance.document)
		if why := p.contradiction(func(condition any) (bool, bool) { return decide(condition, expected) }); why != "" {
			mistakes = append(mistakes, fmt.Sprintf("%s:%d: by the tolerance of %q, %s", e.Name, p.line, a.Name, why))
		}
	})
	if len(mistakes) == 0 {
		return nil
	}
	return &store.Error{Code: store.Invalid, Op: "lab", Msg: strings.Join(mistakes, "\n")}
}

// AnswerKeyWarnings returns a warning for each prediction without conditions whose answer seems to contradict
// the tolerance of the activity that decides it.
func (e *Experiment) AnswerKeyWarnings() []string {
	var warnings []string
	e.predictions(func(p *Prediction, a *Activity) {
		if a == nil {
			return
		}
		if why := p.doubt(canonical(a.Tolerance.document)); why != "" {
			warnings = append(warnings, fmt.Sprintf("%s:%d: %s", e.Name, p.line, why))
		}
	})
	return warnings
}

// checkAnswerKeys fails the result if it contradicts the conditions of an open prediction. A prediction
// without conditions can only add a warning.
func (r *run) checkAnswerKeys(a *Activity, result *Result) {
	if result.Tolerated == nil || !result.Held() {
		return
	}
	meets := func(condition any) (met, known bool) {
		if _, uncounted := r.withoutUncounted(condition); uncounted {
			return false, false
		}
		m, err := compile(r.valuesFor(a.secrets).fill(condition))
		return err == nil && m(result.Output), true
	}
	for _, g := range r.openGuesses {
		if why := g.contradiction(meets); why != "" {
			result.fail(fmt.Errorf("%s:%d: %s", r.experiment.Name, g.line, why))
		}
		if why := g.doubt(result.Output); why != "" {
			result.Warnings = append(result.Warnings, fmt.Sprintf("%s:%d: %s", r.experiment.Name, g.line, why))
		}
	}
}

// contradiction returns why the key is wrong for an answer, or "". meets reports whether the answer meets a
// condition, and whether that is known.
func (p Prediction) contradiction(meets func(condition any) (met, known bool)) string {
	wrong := fmt.Sprintf("the answer key %q is wrong: ", p.Answer)
	for _, choice := range p.Choices {
		if condition, ok := p.conditions[choice]; ok && choice != p.Answer {
			if met, known := meets(condition); known && met {
				return wrong + fmt.Sprintf("the result meets the if of the choice %q", choice)
			}
		}
	}
	if condition, ok := p.conditions[p.Answer]; ok {
		if met, known := meets(condition); known && !met {
			return wrong + "the result does not meet its if, " + Compact(condition)
		}
	}
	return ""
}

// doubt returns why the key of a prediction without conditions may be wrong for an answer, or "".
func (p Prediction) doubt(answer any) string {
	literals := literalsOf(answer)
	i := slices.IndexFunc(p.Choices, func(c string) bool { return slices.Contains(literals, c) })
	if len(p.conditions) > 0 || i < 0 || slices.Contains(literals, p.Answer) {
		return ""
	}
	return fmt.Sprintf("the answer key %q may be wrong: the result is %q (if the question is about something else, give the right choice an if)", p.Answer, p.Choices[i])
}

// literalsOf returns the value and the code in the answer of an operation on data.
func literalsOf(answer any) []string {
	var literals []string
	fields, _ := answer.(map[string]any)
	for _, name := range []string{"value", "code"} {
		if isScalar(fields[name]) {
			literals = append(literals, textOf(fields[name]))
		}
	}
	return literals
}

// decide reports whether an answer that meets the tolerance meets the condition, and whether the tolerance
// determines that.
func decide(condition, tolerance any) (met, known bool) {
	condition = canonical(condition)
	if replaceable.MatchString(fmt.Sprint(condition)) {
		return false, false
	}
	wanted, wantsFields := condition.(map[string]any)
	fields, hasFields := tolerance.(map[string]any)
	if !wantsFields || !hasFields || wanted["type"] != nil || fields["type"] != nil {
		m, err := compile(condition)
		if err != nil || !isScalar(tolerance) || wantsFields && wanted["type"] == nil || wanted["target"] != nil {
			return false, false
		}
		return m(tolerance), true
	}
	if fields["code"] != nil && wanted["outcome"] == string(store.OK) || fields["outcome"] == string(store.OK) && isScalar(wanted["code"]) ||
		fields["value"] != nil && wanted["found"] == false || fields["found"] == false && wanted["value"] != nil {
		return false, true // no operation on data has both
	}
	known = true
	for name, part := range wanted {
		switch partMet, partKnown := decide(part, fields[name]); {
		case !partKnown:
			known = false
		case !partMet:
			return false, true
		}
	}
	return known, known
}

// isScalar reports whether v is a single value that no placeholder can change.
func isScalar(v any) bool {
	switch v := v.(type) {
	case string:
		return !replaceable.MatchString(v)
	case bool, float64:
		return true
	}
	return false
}
