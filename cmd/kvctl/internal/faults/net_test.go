package faults

import (
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link"
)

func TestParseDelay(t *testing.T) {
	for text, want := range map[string][2]time.Duration{
		"80ms": {80 * time.Millisecond}, "80ms±10ms": {80 * time.Millisecond, 10 * time.Millisecond},
		"80ms+-10ms": {80 * time.Millisecond, 10 * time.Millisecond}, "1s±0s": {time.Second},
	} {
		if d, jitter, err := parseDelay(text); err != nil || d != want[0] || jitter != want[1] {
			t.Errorf("%s: %v ± %v, %v", text, d, jitter, err)
		}
	}
	for _, text := range []string{"", "80", "fast", "-1ms", "0s", "80ms±", "80ms±90ms", "80ms±-1ms", "2h", "±10ms"} {
		if _, _, err := parseDelay(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestParsePercent(t *testing.T) {
	for text, want := range map[string]float64{"5%": 0.05, "100%": 1, "0.5%": 0.005} {
		if got, err := parsePercent(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"", "5", "0%", "101%", "-1%", "%", "NaN%"} {
		if _, err := parsePercent(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestPartitionReplacesCutsAndKeepsDelays(t *testing.T) {
	nodes := []string{"n1", "n2", "n3"}
	rules, err := delay(nil, []string{"n1->n2", "5ms"}, nodes)
	for _, sides := range []string{"n1|n2,n3", "n2|n1,n3"} {
		if err == nil {
			rules, err = partition(rules, []string{sides}, nodes)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	holes := slices.DeleteFunc(slices.Clone(rules), func(r link.Rule) bool { return r.Action != link.Hole })
	if len(holes) != 4 || len(rules) != 5 {
		t.Errorf("got %v", rules)
	}
	if slices.ContainsFunc(holes, func(r link.Rule) bool { return r.From != "n2" && r.To != "n2" }) {
		t.Errorf("a cut of before is left: %v", holes)
	}
}
