package tutorial

import (
	"strings"
	"testing"
)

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
		if got := wrap(c.prefix, c.text, c.width); got != c.want {
			t.Errorf("%q at %d: got %q, want %q", c.text, c.width, got, c.want)
		}
	}
}

func TestLessonsAreGroupedOnATerminal(t *testing.T) {
	ui, stdout, _ := quiet()
	New(ui, nil).printLessonGroups([]lessonJSON{{Name: "a", Title: "A", Group: "One"}, {Name: "bb", Title: "B", Group: "One"}, {Name: "c", Title: "C", Group: "Two"}})
	if want := "One\n  a   A\n  bb  B\nTwo\n  c   C\n"; !strings.HasPrefix(stdout.String(), want) {
		t.Errorf("on a terminal:\n%s", stdout)
	}
}
