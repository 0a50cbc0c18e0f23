package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestEveryCodeHasAdvice(t *testing.T) {
	for _, code := range store.Codes {
		if got := Advice(&store.Error{Code: code}); got == "" {
			t.Errorf("%s has none", code)
		}
	}
	if Advice(&store.Error{Code: store.Conflict, Try: "mine"}) != "mine" {
		t.Error("what the error itself says comes first")
	}
}

func TestOnlyControlCharactersAreEscaped(t *testing.T) {
	for in, want := range map[string]string{
		"grün, ✓, 日本　語, 👩‍🚀\n\tend": "grün, ✓, 日本　語, 👩‍🚀\n\tend",
		"\x1b[2J\r\a\x7f":    `<1b>[2J<0d><07><7f>`,
		"\u009b2J \u202eabc": `<9b>2J <202e>abc`,
	} {
		if got := escapeControls(in, func(r rune) string { return fmt.Sprintf("<%02x>", r) }); got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
}

func TestSplitWords(t *testing.T) {
	for text, want := range map[string]string{
		"":                      "",
		"  a  b\tc ":            "a|b|c",
		`put o/k "two words"`:   "put|o/k|two words",
		`put o/k 'say "hi"' ""`: `put|o/k|say "hi"|`,
		`net partition 'n1|n2'`: "net|partition|n1|n2",
		`pre"fix ed" post`:      "prefix ed|post",
		`'it'\''s' it\'s`:       "it's|it's",
		`"a \"b\" \\ \c" 'd\'`:  `a "b" \ \c|d\`,
		`two\ words \\ end\`:    `two words|\|end\`,

		`export o C:\out\orders.jsonl -o json`: `export|o|C:\out\orders.jsonl|-o|json`,
		`C:\[a]\$b out\[1]\ä .\.x ..\_y\ z`:    `C:\[a]\$b|out\[1]\ä|.\.x|..\_y\|z`,
		`\\server\share --file=D:\(1)`:         `\\server\share|--file=D:\(1)`,
		`"C:\my files\" "\\nas\O'Neil" "C:\"`:  `C:\my files\|\\nas\O'Neil|C:\`,
		`--file="C:\$a b" "my files\a.txt"`:    `--file=C:\$a b|my files\a.txt`,
		`C:\\my\ files\\a "C:\\a" \\\\nas\\a`:  `C:\my files\a|C:\a|\\nas\a`,
		`n1\|n2 \$x {\"a\":1} a:\ b`:           `n1|n2|$x|{"a":1}|a: b`,
	} {
		words, err := SplitWords(text)
		if got := strings.Join(words, "|"); err != nil || got != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for _, text := range []string{`put "open`, `'it\'s'`, `"open\"`} {
		if _, err := SplitWords(text); err == nil {
			t.Errorf("%s has an open quote, and is accepted", text)
		}
	}
}

func TestProseWrapsBetweenWords(t *testing.T) {
	for _, c := range []struct {
		prefix, text string
		width        int
		want         string
	}{
		{"", "one two three", 7, "one two\nthree"},
		{"  ? ", "one two three", 11, "  ? one two\n    three"},
		{"", "größe größe größe", 11, "größe größe\ngröße"},
		{"  ", "unbreakable a", 5, "  unbreakable\n  a"},
	} {
		if got := Wrap(c.prefix, c.text, c.width); got != c.want {
			t.Errorf("%q at %d: got %q, want %q", c.text, c.width, got, c.want)
		}
	}
}
