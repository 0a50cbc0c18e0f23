package webui

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// Every string is the same after it has been written and parsed.
func TestFlowIsYAML(t *testing.T) {
	for _, s := range []string{
		"", "apple", "two words", "n1,n2|n3", "true", "No", "null", "1", "1e3", "0x1f", "a: b", "a #b", "- a", "{a}", "[a]", `"`, `\`, "'", "tab\t", "line\nline",
		" before", "after ", "\x00\x07\x7f\u0085\u2028\ufeff\uffff", "ü 😀", "<b>&", "~", "*a", "&a", "!a", "%", "@", "`", "a:", "?", "2026-01-01", "x" + strings.Repeat("y", 3000),
	} {
		var got struct {
			Key  string
			List []string
		}
		line := yamlFlow(yamlMap{{"key", s}, {"list", []string{s, s}}})
		if err := yaml.Unmarshal([]byte(line), &got); err != nil || got.Key != s || len(got.List) != 2 || got.List[1] != s {
			t.Errorf("%q is written as %s, and read as %q, %v", s, line, got.Key, err)
		}
		var any map[string]any
		if err := yaml.Unmarshal([]byte(line), &any); err != nil || any["key"] != any["key"].(string) {
			t.Errorf("%q is no text any more: %v", s, any["key"])
		}
	}
}
