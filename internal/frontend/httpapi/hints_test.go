package httpapi

import (
	"cmp"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/store"
)

// A hint is about requests, also if the error comes from a node or the client, whose hints are for others.
func TestEveryProblemSaysWhatToDo(t *testing.T) {
	for _, code := range store.Codes {
		for _, e := range []*store.Error{{Code: code}, hint.GoCall.On(&store.Error{Code: code}, "client.At"), hint.SeedFormat.On(&store.Error{Code: code})} {
			got := problemOf(400, nil, e).Try
			if got == "" || strings.Contains(got, "client.") || strings.Contains(got, "--") {
				t.Errorf("%s with the hint %q: try %q", code, e.Try, got)
			}
		}
	}
}

func TestEveryHintIsWordedForHTTP(t *testing.T) {
	for _, h := range hint.All() {
		want := cmp.Or(h.For(hint.HTTP, "orders", "4"), hints[store.Unavailable])
		e := h.On(&store.Error{Code: store.Unavailable}, "orders", "4")
		if got := problemOf(503, nil, e).Try; got != want {
			t.Errorf("%q becomes %q, want %q", e.Try, got, want)
		}
	}
}
