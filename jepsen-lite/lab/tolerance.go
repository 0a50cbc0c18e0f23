package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/theory/jsonpath"
	"go.yaml.in/yaml/v3"
)

// tolerance is the condition that an answer must meet.
type tolerance struct {
	document any
	probe    *Activity // set for type probe, which checks the answer
}

// matcher reports whether an answer meets a tolerance. The answer must have the types of
// encoding/json.
type matcher func(answer any) bool

// toleranceWords holds the fields of each type of tolerance. In a mapping without a type, the names
// are fields of the answer.
var toleranceWords = map[string][]string{
	"regex":    {"type", "pattern", "target"},
	"jsonpath": {"type", "path", "target", "expect", "count"},
	"range":    {"type", "range", "target"},
	"probe":    {"type", "name", "provider", "background", "pauses"},
}

func (r *reader) tolerance(n *yaml.Node) *tolerance {
	t := &tolerance{document: r.plain(n)}
	if m, ok := t.document.(map[string]any); ok && m["type"] != nil {
		kind := fmt.Sprint(m["type"])
		words := toleranceWords[kind]
		if words == nil {
			r.errorf(n, "a tolerance must have the type jsonpath, probe, range or regex, not %q", kind)
			return t
		}
		r.fields(n, "a tolerance of type "+kind, words)
		if kind == "probe" {
			t.probe = r.activity(n, words)
			return t
		}
	}
	if _, err := compile(t.document); err != nil {
		r.errorf(n, "invalid tolerance: %v", err)
	}
	return t
}

// compile returns the matcher of a tolerance of any type but probe.
func compile(document any) (matcher, error) {
	switch want := canonical(document).(type) {
	case map[string]any:
		if want["type"] == nil {
			return fieldsOf(want)
		}
		m, err := compileTyped(want)
		if err != nil {
			return nil, err
		}
		return targeted(want["target"], m)
	case []any:
		return func(answer any) bool {
			if m, ok := answer.(map[string]any); ok && m["status"] != nil {
				return slices.Contains(want, m["status"]) // a list of statuses is never a range, even with two elements
			}
			return matchesList(want, answer)
		}, nil
	case float64:
		return func(answer any) bool { return same(want, statusOf(answer)) }, nil
	default:
		return func(answer any) bool { return same(want, answer) }, nil
	}
}

// canonical converts a value to the types that encoding/json decodes to, so that values can be
// compared. It returns nil if the value cannot be encoded.
func canonical(v any) any {
	b, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	var out any
	_ = json.Unmarshal(b, &out) // b was encoded above
	return out
}

// statusOf returns what a number is compared with: the status of an answer that has one, or else
// the answer.
func statusOf(answer any) any {
	if m, ok := answer.(map[string]any); ok && m["status"] != nil {
		return m["status"]
	}
	return answer
}

// matchesList compares an answer with a list. An answer that is a list must have the same elements
// in any order. Otherwise two numbers are a range, and other lists are alternatives.
func matchesList(want []any, answer any) bool {
	if list, ok := answer.([]any); ok {
		return slices.EqualFunc(sorted(want), sorted(list), same)
	}
	if least, most, ok := bounds(want); ok {
		n, is := unquoted(answer).(float64)
		return is && least <= n && n <= most
	}
	return slices.ContainsFunc(want, func(w any) bool { return same(w, answer) })
}

// same reports whether two values are equal. The store returns all values as text, so a number or a boolean also
// equals a text that spells it. Two texts must be identical.
func same(a, b any) bool {
	if fields, ok := a.(map[string]any); ok {
		others, ok := b.(map[string]any)
		return ok && maps.EqualFunc(fields, others, same)
	}
	return reflect.DeepEqual(a, b) || reflect.DeepEqual(unquoted(a), b) || reflect.DeepEqual(a, unquoted(b))
}

// sorted returns a list in an order that does not depend on whether its numbers are texts.
func sorted(list []any) []any {
	key := func(v any) string { return fmt.Sprintln(unquoted(v), v) }
	return slices.SortedFunc(slices.Values(list), func(a, b any) int { return strings.Compare(key(a), key(b)) })
}

func bounds(list []any) (least, most float64, ok bool) {
	if len(list) != 2 {
		return 0, 0, false
	}
	least, ok1 := list[0].(float64)
	most, ok2 := list[1].(float64)
	return least, most, ok1 && ok2
}

// fieldsOf returns a matcher that requires every named field of the answer to meet its tolerance. A
// missing field counts as null.
func fieldsOf(want map[string]any) (matcher, error) {
	if len(want) == 0 {
		return nil, errors.New("an empty tolerance would accept every result")
	}
	parts := map[string]matcher{}
	for name, w := range want {
		m, err := compile(w)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		parts[name] = m
	}
	return func(answer any) bool {
		m, ok := answer.(map[string]any)
		for name, part := range parts {
			ok = ok && part(m[name])
		}
		return ok
	}, nil
}

// targeted returns a matcher that applies m to the target field of the answer, or to the whole
// answer if it has no such field.
func targeted(target any, m matcher) (matcher, error) {
	name, ok := target.(string)
	if target != nil && !ok {
		return nil, fmt.Errorf("target must be a string, not %v", target)
	}
	return func(answer any) bool {
		if fields, ok := answer.(map[string]any); ok && name != "" {
			if v, ok := fields[name]; ok {
				answer = v
			}
		}
		return m(answer)
	}, nil
}

func compileTyped(want map[string]any) (matcher, error) {
	text := func(name string) (string, error) {
		s, ok := want[name].(string)
		if !ok || s == "" {
			return "", fmt.Errorf("%v needs a %s", want["type"], name)
		}
		return s, nil
	}
	switch want["type"] {
	case "regex":
		pattern, err := text("pattern")
		if err != nil {
			return nil, err
		}
		return matching(pattern)
	case "jsonpath":
		path, err := text("path")
		if err != nil {
			return nil, err
		}
		return selecting(path, want)
	case "range":
		list, _ := want["range"].([]any)
		if _, _, ok := bounds(list); !ok {
			return nil, fmt.Errorf("a range needs two numbers, such as range: [0, 1.5]")
		}
		return func(answer any) bool { return matchesList(list, answer) }, nil
	}
	return nil, fmt.Errorf("unknown type %v", want["type"])
}

// unquoted returns the number or boolean that a text spells. Other values are returned unchanged.
func unquoted(v any) any {
	var inner any
	if s, ok := v.(string); ok && json.Unmarshal([]byte(s), &inner) == nil {
		switch inner.(type) {
		case float64, bool:
			return inner
		}
	}
	return v
}

func matching(pattern string) (matcher, error) {
	re, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	return func(answer any) bool {
		s, ok := answer.(string)
		return ok && re.MatchString(s)
	}, nil
}

// selecting returns a matcher for a JSONPath. The path must find the expected values if there is
// expect, exactly count values if there is count, or else at least one.
func selecting(path string, want map[string]any) (matcher, error) {
	p, err := jsonpath.NewParser().Parse(path)
	if err != nil {
		return nil, err
	}
	expect, expects := want["expect"]
	if _, ok := expect.([]any); expects && !ok {
		expect = []any{expect}
	}
	return func(answer any) bool {
		var inner any
		if s, ok := answer.(string); ok && json.Unmarshal([]byte(s), &inner) == nil {
			answer = inner
		}
		found := append([]any{}, p.Select(answer)...)
		switch {
		case expects:
			return slices.EqualFunc(expect.([]any), found, same)
		case want["count"] != nil:
			return reflect.DeepEqual(want["count"], float64(len(found)))
		}
		return len(found) > 0
	}, nil
}
