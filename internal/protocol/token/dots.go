package token

import (
	"fmt"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Dots returns the version vector of an ap entry as text, as histories have it.
func Dots(entry store.Entry) string {
	components, err := DecodeEntry(entry)
	if err != nil {
		return ""
	}
	var dots []string
	for _, c := range components {
		switch {
		case c.ID == ClosedID:
			dots = append(dots, fmt.Sprintf("closed:%d", c.N))
		case c.ID != 0 && !c.OfClosures():
			dots = append(dots, fmt.Sprintf("%016x:%d", c.ID, c.N))
		}
	}
	return strings.Join(dots, ",")
}

// DotOfWrite returns the dot of a write from the context in its answer. The context of a write is
// its own dot, marked by the actor 0. session is the writer's token. It returns "" for a context
// that cannot be read.
func DotOfWrite(session string, group store.GroupID, key string, context []byte) string {
	t, err := Parse(session)
	if err != nil || len(context) == 0 {
		return ""
	}
	entry, err := OpenContext(t.Cluster, t.Epoch, group, key, context)
	if err != nil {
		return ""
	}
	return Dots(entry)
}
