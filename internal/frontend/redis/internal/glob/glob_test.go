package glob

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
)

func TestMatchAgreesWithRegexp(t *testing.T) {
	parts := []struct{ glob, regexp, example string }{
		{"a", "a", "a"}, {"b", "b", "b"}, {"*", ".*", "ab"}, {"*", ".*", ""}, {"?", ".", "0"}, {`\*`, `\*`, "*"},
		{"[0-b]", "[0-b]", "a"}, {"[b-0]", "[0-b]", "?"}, {"[^a]", "[^a]", "b"}, {`[\]a]`, `[\]a]`, "]"},
	}
	r := rand.New(rand.NewPCG(1, 2))
	matched := 0
	for range 1000 {
		var pattern, expression, example string
		for range []int{0, 1, 2, 5, 80, 200}[r.IntN(6)] {
			p := parts[r.IntN(len(parts))]
			pattern, expression, example = pattern+p.glob, expression+p.regexp, example+p.example
		}
		at := r.IntN(len(example) + 1)
		text := example[:at] + []string{"", "a", "b", "~"}[r.IntN(4)] + example[min(at+r.IntN(2), len(example)):]
		want := regexp.MustCompile("^" + expression + "$").MatchString(text)
		if got := Compile([]byte(pattern), len(text)).Match(text); got != want {
			t.Fatalf("%q matches %q: got %v, want %v", pattern, text, got, want)
		}
		if want {
			matched++
		}
	}
	if matched < 100 || matched > 900 {
		t.Errorf("%d of 1000 texts match", matched)
	}
}

func TestStepsDoNotGrowWithThePattern(t *testing.T) {
	const maxText = 4096
	text := strings.Repeat("a", maxText)
	for pattern, want := range map[string]bool{
		"*[" + strings.Repeat("b", 1<<20) + "]": false,
		strings.Repeat("*", 1<<20):              true,
		strings.Repeat("*a", 1<<19):             false,
		strings.Repeat("*a", maxText):           true,
		strings.Repeat("?", maxText+1):          false,
	} {
		p := Compile([]byte(pattern), maxText)
		if got := p.Match(text); got != want || p.words > maxText/64+1 {
			t.Errorf("%.10q: got %v with %d steps for each byte, want %v", pattern, got, p.words, want)
		}
	}
}
