package webui

import (
	"testing"

	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

func TestEveryHintIsWordedForTheWebUI(t *testing.T) {
	for _, h := range hint.All() {
		want := h.For(hint.Kvctl, "orders", 4)
		for _, try := range []string{h.Try("orders", 4), h.For(hint.Go, "orders", 4)} {
			if got := failureOf(&store.Error{Code: store.Unavailable, Try: try}).Try; got != want {
				t.Errorf("%q becomes %q, want %q", try, got, want)
			}
		}
	}
}
