package tutorial

import (
	"strings"
	"testing"
)

func TestLessonsAreGroupedOnATerminal(t *testing.T) {
	ui, stdout, _ := quiet()
	New(ui, nil).printLessonGroups([]lessonJSON{{Name: "a", Title: "A", Group: "One"}, {Name: "bb", Title: "B", Group: "One"}, {Name: "c", Title: "C", Group: "Two"}})
	if want := "One\n  a   A\n  bb  B\nTwo\n  c   C\n"; !strings.HasPrefix(stdout.String(), want) {
		t.Errorf("on a terminal:\n%s", stdout)
	}
}
