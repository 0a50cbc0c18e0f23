package redis

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/store"
)

func TestEveryHintIsWordedForRedis(t *testing.T) {
	for _, h := range hint.All() {
		want := h.For(hint.Redis, "orders", "4")
		e := h.On(&store.Error{Code: store.Unavailable}, "orders", "4")
		if _, got, _ := strings.Cut(errorText(e), "; try: "); got != want {
			t.Errorf("%q becomes %q, want %q", e.Try, got, want)
		}
	}
}
