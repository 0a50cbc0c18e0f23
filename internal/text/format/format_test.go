package format

import (
	"strings"
	"testing"
	"time"
)

func TestDurationHasFewDigits(t *testing.T) {
	for d, want := range map[time.Duration]string{1500 * time.Microsecond: "1.5ms", 250 * time.Millisecond: "250ms", 3210 * time.Millisecond: "3.2s"} {
		if got := Duration(d); got != want {
			t.Errorf("%v: got %s, want %s", d, got, want)
		}
	}
}

func TestSentenceParts(t *testing.T) {
	got := []string{Count(1, "node"), Count(0, "node"), Times(1), Times(3), List(nil), List([]string{"n1"}), List([]string{"n1", "n2", "n3"}), Dash("")}
	if want := "1 node|0 nodes|once|3 times||n1|n1, n2 and n3|-"; strings.Join(got, "|") != want {
		t.Errorf("%q", got)
	}
}

func TestTableAlignsColumnsWithoutTrailingSpace(t *testing.T) {
	var out strings.Builder
	Table(&out, [][]string{{"A", "B"}, {"long", ""}, {"x", "y"}})
	if want := "A     B\nlong\nx     y\n"; out.String() != want {
		t.Errorf("%q", out.String())
	}
}

func TestQuoteChangesOnlyUnusualText(t *testing.T) {
	for text, want := range map[string]string{
		"orders/größe": "orders/größe", "": `""`, "a b": `"a b"`, `a"b`: `"a\"b"`, "a\x1b[2J\nb": `"a\x1b[2J\nb"`,
		"\xff": `"\xff"`, "a\u202eb": `"a\u202eb"`, strings.Repeat("k", 101): strings.Repeat("k", 100) + "…",
	} {
		if got := Quote(text); got != want {
			t.Errorf("Quote(%q) = %s, want %s", text, got, want)
		}
	}
}
