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

func TestListBeginsWithAllOwnLessons(t *testing.T) {
	file := func(title string) lessons.File {
		return lessons.File{Name: "mine.yaml", Data: []byte("{description: d, method: [], title: " + title + "}")}
	}
	list := lessons.New(lessons.Config{Own: []lessons.File{file("A"), file("B")}}).List()
	for i, want := range []string{"own A", "own-2 B"} {
		if l := list[i]; l.Name+" "+l.Title != want || !l.Selected {
			t.Errorf("got %+v, want %s", l, want)
		}
	}
}
