// Package hint words the Try of a store.Error for kvctl, the Go client, the HTTP API and the Redis protocol.
//
// A hint that names a flag, an option or a header is a Hint, with one text for each audience. An error carries its
// ID and arguments, so the texts may change, but the IDs must not. All other hints are plain strings, and read the same
// everywhere.
package hint

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/dialkv/dialkv/store"
)

// Audience is the interface in whose terms a hint is worded.
type Audience int

// The audiences.
const (
	Kvctl Audience = iota // also the web UI, and gRPC clients that do not know the ID
	Go
	HTTP
	Redis
	audiences
)

// texts holds the wordings of a hint. Each %v stands for the next argument. A hint does not apply to HTTP or Redis if
// it has no text for them. The text for Go defaults to that for Kvctl.
type texts [audiences]string

// Hint is one piece of advice, worded for each audience.
type Hint struct {
	id    string
	texts texts
}

var byID = map[string]*Hint{}

func define(id string, t texts) *Hint {
	if byID[id] != nil {
		panic("hint: the ID " + id + " is defined twice")
	}
	t[Go] = cmp.Or(t[Go], t[Kvctl])
	byID[id] = &Hint{id, t}
	return byID[id]
}

// All returns every Hint.
func All() []*Hint { return slices.Collect(maps.Values(byID)) }

// On makes h the hint of e, and returns e. Its Try is then worded for Go.
func (h *Hint) On(e *store.Error, args ...string) *store.Error {
	e.Try, e.Hint = h.For(Go, args...), &store.Hint{ID: h.id, Args: args}
	return e
}

// For returns the text for an audience, or "" if the hint does not apply there. Surplus arguments are ignored.
func (h *Hint) For(a Audience, args ...string) string {
	var text strings.Builder
	for i, part := range strings.Split(h.texts[a], "%v") {
		if i > 0 && i <= len(args) {
			text.WriteString(args[i-1])
		}
		text.WriteString(part)
	}
	return text.String()
}

// Of returns the Hint of an error and its arguments. It returns nil if the hint is a plain string, also if one has
// replaced the Try of a Hint.
func Of(e *store.Error) (h *Hint, args []string) {
	if e.Hint == nil {
		return nil, nil
	}
	h = byID[e.Hint.ID]
	if h == nil || e.Try != h.For(Go, e.Hint.Args...) {
		return nil, nil
	}
	return h, e.Hint.Args
}

// Restore gives e the hint with an ID that was received. It does nothing if the ID is empty, or of a later release.
func Restore(e *store.Error, id string, args []string) {
	if h := byID[id]; h != nil {
		h.On(e, args...)
	}
}

// Word returns the hint of an error in the terms of an audience, or "" if it has none that applies there.
func Word(e *store.Error, a Audience) string {
	if h, args := Of(e); h != nil {
		return h.For(a, args...)
	}
	return e.Try
}

// ForWrite replaces a hint of e that suggests a weaker read, which does not help a write.
func ForWrite(e *store.Error) {
	switch h, _ := Of(e); h {
	case NoLeaderQuorum:
		NoLeaderReached.On(e)
	case SessionWritesMissing:
		SessionElsewhere.On(e)
	}
}
