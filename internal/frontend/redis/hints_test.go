package redis

import (
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

func TestEveryHintIsWordedForRedis(t *testing.T) {
	for _, h := range hint.All() {
		want := h.For(hint.Redis, "orders", 4)
		for _, try := range []string{h.Try("orders", 4), h.For(hint.Go, "orders", 4)} {
			if _, got, _ := strings.Cut(errorText(&store.Error{Code: store.Unavailable, Try: try}), "; try: "); got != want {
				t.Errorf("%q becomes %q, want %q", try, got, want)
			}
		}
	}
}
