package target

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/internal/frontend/replies"
	"github.com/dialkv/dialkv/store"
)

func TestOnlyASessionFileIsOpenedAsOne(t *testing.T) {
	for text, want := range map[string]error{
		`{"token": "", "contexts": [{"key": "a/b", "context": "c"}]}`: nil,
		"":                                    nil,
		`{"theme": "dark"}`:                   store.Invalid,
		`{"token": "", "user": "alice"}`:      store.Invalid,
		"{}\n{\"line\": 2}\n":                 store.Invalid,
		strings.Repeat(" ", maxSessionFile+1): store.Invalid,
		`[1, 2]`:                              store.Invalid,
	} {
		path := filepath.Join(t.TempDir(), "file.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenSession(path); !errors.Is(err, want) {
			t.Errorf("%.80q: got %v, want %v", text, err, want)
		}
	}
}

func TestSessionFileKeepsTheLastHundredContexts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	s, err := OpenSession(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range maxContexts + 20 {
		s.Keep(fmt.Sprintf("carts/k%d", i), []byte{byte(i)})
	}
	s.Keep("carts/k30", []byte("again"))
	s.Keep("carts/none", nil)
	s.live = &client.Session{}
	if err := s.Save(); err != nil {
		t.Fatal(err)
	}
	s, err = OpenSession(path)
	if err != nil {
		t.Fatal(err)
	}
	if len(s.Contexts) != maxContexts || s.Context("carts/k19") != "" || s.Context("carts/k20") == "" {
		t.Errorf("%d contexts, from %s", len(s.Contexts), s.Contexts[0].Key)
	}
	if last := s.Contexts[maxContexts-1]; last.Key != "carts/k30" || last.Context != replies.EncodeContext([]byte("again")) {
		t.Errorf("the last is %+v", last)
	}
}
