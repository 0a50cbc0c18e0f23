package jepsen

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// isJSON reports whether a text begins with a JSON object, or with an array of objects.
func isJSON(beginning []byte) bool {
	rest := bytes.TrimSpace(bytes.TrimPrefix(bytes.TrimSpace(beginning), []byte("[")))
	rest, isObject := bytes.CutPrefix(rest, []byte("{"))
	return isObject && bytes.HasPrefix(bytes.TrimSpace(rest), []byte(`"`))
}

// isJepsenJSON reports whether the first object of a JSON text is an event of Jepsen, as opposed to a
// line of package history. The object may be cut off.
func isJepsenJSON(beginning []byte) bool {
	d := decoder{source: sourceOf(beginning[bytes.IndexByte(beginning, '{')+1:], 1), json: true}
	has, knownType := map[string]bool{}, false
	for ; d.element(1) == nil; d.out = d.out[:0] {
		key := elementOf(string(d.out)).text
		has[key], d.out = true, d.out[:0]
		if d.element(1) != nil {
			break
		}
		if key == "type" && d.out[0] == '"' {
			knownType = isEventType(keywordOf(d.out))
		}
	}
	return !has["op_id"] && (has["f"] || knownType && !has["op"] && !has["seq"])
}

// jsonLiteral appends a number, a boolean or null.
func (d *decoder) jsonLiteral() error {
	start := len(d.out)
	d.token()
	switch token := d.out[start:]; {
	case string(token) == "null":
		d.out = append(d.out[:start], "nil"...)
	case isDigits(token) || json.Valid(token):
		d.out = append(d.out[:start], plainNumber(token)...)
	case len(d.peek(1)) == 0:
		return errEnd
	case len(token) == 0:
		return fmt.Errorf("%q is not valid here in JSON", d.peek(1))
	default:
		return fmt.Errorf("%q is not a value of JSON", excerpt(string(token)))
	}
	return nil
}

// keywordOf returns the keyword for the canonical text of a string: :read for "read" or ":read". It
// returns the text unchanged if no keyword has that name.
func keywordOf(text []byte) []byte {
	name := bytes.TrimPrefix(text[1:len(text)-1], []byte(":"))
	if len(name) == 0 || slices.ContainsFunc(name, func(c byte) bool { return classOf(c)&^colon != 0 }) {
		return text
	}
	return append([]byte(":"), name...)
}

// withKeywordSteps turns the names of the steps in a value from JSON into keywords: [["r" 1 nil]]
// becomes [[:r 1 nil]]. The steps may be the value of a [key value] pair. Outside a transaction they
// could be data, so there they must all be well-formed.
func withKeywordSteps(value element, isTransaction bool) element {
	if !value.isVector() || !strings.Contains(value.text, `["`) {
		return value
	}
	if key, steps, ok := value.asPair(); ok && !key.isCollection() {
		return elementOf("[" + key.value() + " " + keywordSteps(steps, isTransaction).value() + "]")
	}
	return keywordSteps(value, isTransaction)
}

func keywordSteps(steps element, isTransaction bool) element {
	if !steps.isVector() || steps.text == "[]" {
		return steps
	}
	out := append(make([]byte, 0, len(steps.text)), '[')
	for text := range steps.texts() {
		if !strings.HasPrefix(text, `["`) {
			return steps
		}
		name, _ := cutItem(text[1 : len(text)-1])
		out = append(append(append(out, '['), keywordOf([]byte(name))...), text[1+len(name):]...)
		out = append(out, ' ')
	}
	out[len(out)-1] = ']'
	if converted := elementOf(string(out)); isTransaction || isStepList(converted) {
		return converted
	}
	return steps
}
