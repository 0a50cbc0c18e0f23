package httpapi

import (
	"cmp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

// A hint is about requests, also if the error comes from a node or the client, whose hints are for others.
func TestEveryProblemSaysWhatToDo(t *testing.T) {
	for _, code := range store.Codes {
		for _, try := range []string{"", "client.At", "--level eventual, or --insecure"} {
			got := problemOf(400, nil, &store.Error{Code: code, Try: try}).Try
			if got == "" || strings.Contains(got, "client.") || strings.Contains(got, "--") {
				t.Errorf("%s with the hint %q: try %q", code, try, got)
			}
		}
	}
}

func TestEveryHintIsWordedForHTTP(t *testing.T) {
	for _, h := range hint.All() {
		want := cmp.Or(h.For(hint.HTTP, "orders", 4), hints[store.Unavailable])
		for _, try := range []string{h.Try("orders", 4), h.For(hint.Go, "orders", 4)} {
			if got := problemOf(503, nil, &store.Error{Code: store.Unavailable, Try: try}).Try; got != want {
				t.Errorf("%q becomes %q, want %q", try, got, want)
			}
		}
	}
}
