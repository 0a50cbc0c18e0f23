package lessons_test

import (
	"testing"

	"github.com/dialkv/dialkv/internal/teaching/lessons"
)

// Every lesson in the list has a sentence to remember and names the lesson after it.
func TestListHasWhatToRememberAndTheNextLesson(t *testing.T) {
	list := lessons.New(lessons.Config{}).List()
	if len(list) == 0 {
		t.Fatal("there are no lessons")
	}
	for i, l := range list {
		next := ""
		if i+1 < len(list) {
			next = list[i+1].Name
		}
		if l.Remember == "" || l.Next != next {
			t.Errorf("%s: remember %q, next %q; want next %q", l.Name, l.Remember, l.Next, next)
		}
	}
}
