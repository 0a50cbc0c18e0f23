package cli

import (
	"testing"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/store"
)

func TestEveryHintIsWordedForKvctl(t *testing.T) {
	for _, h := range hint.All() {
		want := h.For(hint.Kvctl, "orders", "4")
		e := h.On(&store.Error{Code: store.Unavailable}, "orders", "4")
		if got := Advice(e); got != want {
			t.Errorf("%q becomes %q, want %q", e.Try, got, want)
		}
	}
}
