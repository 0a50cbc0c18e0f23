package workload

import (
	"fmt"

	"github.com/dialkv/dialkv/client"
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

// givenUp returns the writes of the missing groups that one token of a session covers, and a later one does not.
func givenUp(before, after string, missing []client.Missing) (list []history.GivenUp) {
	was, errWas := token.Parse(before)
	is, errIs := token.Parse(after)
	if errWas != nil || errIs != nil {
		return nil
	}
	dropped := was.All().Beyond(is.All())
	for _, m := range missing {
		components, _ := token.DecodeEntry(dropped.Of(m.Group)) // it was encoded just now
		dropped = dropped.Without(m.Group)                      // the catalog may be listed twice
		for _, c := range components {
			list = append(list, history.GivenUp{
				Group: m.Group.String(), Writer: fmt.Sprintf("%016x", c.ID), UpTo: c.N, Lost: m.Lost && len(m.Nodes) == 0,
			})
		}
	}
	return list
}

func siblings(list []store.Sibling) (out []history.Sibling) {
	for _, s := range list {
		out = append(out, history.Sibling{Dot: s.Dot, Field: s.Field, Value: string(s.Value)})
	}
	return out
}
