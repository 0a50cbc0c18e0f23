package lab

import (
	"testing"

	"go.yaml.in/yaml/v3"
)

func TestNumberInAToleranceMatchesItsText(t *testing.T) {
	for _, c := range []struct {
		tolerance, result string
		want              bool
	}{
		{`{value: 3}`, `{value: "3"}`, true},
		{`{value: 3}`, `{value: "4"}`, false},
		{`{value: 3.50}`, `{value: "3.50"}`, true},
		{`{value: "3.5"}`, `{value: "3.50"}`, false},
		{`{value: 0}`, `{value: "null"}`, false},
		{`{value: 0}`, `{found: false}`, false},
		{`{value: true}`, `{value: "true"}`, true},
		{`{count: "3"}`, `{count: 3}`, true},
		{`{value: [1, 5]}`, `{value: "3"}`, true},
		{`{value: [1, 5]}`, `{value: "6"}`, false},
		{`{value: [1, 3, 5]}`, `{value: "3"}`, true},
		{`{values: [9, tea, 10]}`, `{values: ["10", "9", tea]}`, true},
		{`{values: [1, 1]}`, `{values: ["1", "2"]}`, false},
		{`{siblings: [{dot: a, value: 3}]}`, `{siblings: [{dot: a, value: "3"}]}`, true},
		{`{type: jsonpath, path: $.value, expect: 3}`, `{value: "3"}`, true},
		{`{type: range, range: [0, 1]}`, `"null"`, false},
	} {
		var pair []any
		if err := yaml.Unmarshal([]byte("["+c.tolerance+", "+c.result+"]"), &pair); err != nil {
			t.Fatal(err)
		}
		if matches, err := compile(pair[0]); err != nil || matches(canonical(pair[1])) != c.want {
			t.Errorf("%s on %s: want %t (error: %v)", c.tolerance, c.result, c.want, err)
		}
	}
}

// Users' experiments rely on these anchors. Version 0.20.0 of the JSONPath library takes them literally.
func TestPatternInAPathMayHaveAnchors(t *testing.T) {
	for path, want := range map[string]string{`$[?search(@, '^or')]`: "order", `$[?match(@, '^.*or$')]`: "color"} {
		matches, err := selecting(path, map[string]any{"expect": want})
		if err != nil || !matches([]any{"order", "color"}) {
			t.Errorf("%s does not find just %q (error: %v)", path, want, err)
		}
	}
}
