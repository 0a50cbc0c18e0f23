package redis

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

func TestHintsNameNoOptionsOfGoOrKvctl(t *testing.T) {
	for try, want := range map[string]string{
		"a node on the majority side, a longer --timeout, or --level eventual": "a node on the majority side, or a read at the level eventual",
		"another node, or a longer --timeout":                                  "another node",
		"client.InGroup with a range":                                          "",
	} {
		_, got, _ := strings.Cut(errorText(&store.Error{Code: store.Unavailable, Try: hint.ForGo(try)}), "; try: ")
		if got != want {
			t.Errorf("%q becomes %q, want %q", try, got, want)
		}
	}
}
