package workload

import (
	"github.com/dialkv/dialkv/internal/protocol/token"
	"github.com/dialkv/dialkv/jepsen-lite/history"
	"github.com/dialkv/dialkv/store"
)

// dot returns the dot of the write that was answered with this context. tok is the token of the
// session that wrote. The answer names the group, because the ID of a keyspace changes if it is restored.
func (s step) dot(a history.Answer, context []byte, tok string) string {
	group, err := store.ParseGroupID(a.Group)
	if err != nil {
		return ""
	}
	return token.DotOfWrite(tok, group, s.key, context)
}

// vectorOf returns the vector that a token has seen of a group, in the notation of the history. It
// returns "" if the token is invalid.
func vectorOf(tok string, group store.GroupID) string {
	t, err := token.Parse(tok)
	if err != nil {
		return ""
	}
	return token.Dots(t.For(group, store.Monotonic))
}

func siblings(list []store.Sibling) (out []history.Sibling) {
	for _, s := range list {
		out = append(out, history.Sibling{Dot: s.Dot, Field: s.Field, Value: string(s.Value)})
	}
	return out
}
