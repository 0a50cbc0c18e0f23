package main

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/dialkv/dialkv/store"
)

func TestOnlyASessionFileIsOpenedAsOne(t *testing.T) {
	for text, want := range map[string]error{
		`{"token": "", "contexts": [{"key": "a/b", "context": "c"}]}`: nil,
		"":                               nil,
		`{"theme": "dark"}`:              store.Invalid,
		`{"token": "", "user": "alice"}`: store.Invalid,
		"{}\n{\"line\": 2}\n":            store.Invalid,
		`[1, 2]`:                         store.Invalid,
	} {
		path := filepath.Join(t.TempDir(), "file.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := openSession(path); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", text, err, want)
		}
	}
}
