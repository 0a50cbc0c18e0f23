package webui

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// yamlMap is a YAML mapping that keeps the order of its fields.
type yamlMap []yamlField

type yamlField struct {
	name  string
	value any // yamlMap, []yamlMap, string, []string, number or bool
}

// yamlFlow returns v in the one-line flow style of YAML, and quotes strings only where necessary.
func yamlFlow(v any) string {
	var parts []string
	switch v := v.(type) {
	case yamlMap:
		for _, f := range v {
			parts = append(parts, f.name+": "+yamlFlow(f.value))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []yamlMap:
		for _, f := range v {
			parts = append(parts, yamlFlow(f))
		}
	case []string:
		for _, s := range v {
			parts = append(parts, yamlFlow(s))
		}
	case string:
		if plain.MatchString(v) && !reserved.MatchString(v) {
			return v
		}
		return yamlQuoted(v)
	default:
		return fmt.Sprint(v)
	}
	return "[" + strings.Join(parts, ", ") + "]"
}

// A string that matches plain needs no quotes, unless it also matches reserved.
var (
	plain    = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9./-]*( [A-Za-z0-9./-]+)*$`)
	reserved = regexp.MustCompile(`^(?i:true|false|yes|no|on|off|null|y|n)$`)
)

// yamlQuoted returns s in double quotes. YAML accepts JSON strings, but requires escapes for a few
// more characters.
func yamlQuoted(s string) string {
	var text, out strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false) // keeps n1->n2 readable
	if err := e.Encode(s); err != nil {
		return `""`
	}
	for _, r := range strings.TrimSuffix(text.String(), "\n") {
		if r >= 0x7f && r < 0xa0 || r == 0xfeff || r >= 0xfffe && r <= 0xffff {
			fmt.Fprintf(&out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	return out.String()
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
