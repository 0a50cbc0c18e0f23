// Package hint words the Try of a store.Error for kvctl, the Go client, the HTTP API and the Redis protocol.
//
// A hint that names a flag, an option or a header is a Hint, with one text for each audience. All other hints are
// plain strings, and read the same everywhere.
//
// The whole text that nodes send identifies a Hint, as a message ID does in gettext. Released nodes send that text
// and released clients translate it, so it must never change. The texts for the other audiences can be reworded.
package hint

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Audience is the interface in whose terms a hint is worded.
type Audience int

// The audiences.
const (
	Wire  Audience = iota // other nodes and clients, of any release
	Kvctl                 // kvctl and the web UI
	Go
	HTTP
	Redis
	audiences
)

// texts holds the wordings of a hint. Each %v stands for the next argument. Kvctl and Go default to the text of
// Wire. HTTP and Redis have no default: without a text, the hint does not apply there.
type texts [audiences]string

// Hint is one piece of advice, worded for each audience.
type Hint struct{ texts texts }

// template matches a text of a hint that has arguments, and captures them.
type template struct {
	pattern *regexp.Regexp
	hint    *Hint
}

// argument matches one argument. It omits the ID that nodes append to the name of a deleted keyspace, because no
// command takes it.
const argument = `(.*?)(?: with id \d+)?`

// The defined hints. An error carries the text for Wire or, once the Go client has returned it, the text for Go.
var (
	all       []*Hint
	byText    = map[string]*Hint{}
	templates []template
)

func define(t texts) *Hint {
	t[Kvctl], t[Go] = cmp.Or(t[Kvctl], t[Wire]), cmp.Or(t[Go], t[Wire])
	h := &Hint{t}
	all = append(all, h)
	for _, text := range []string{t[Wire], t[Go]} {
		if !strings.Contains(text, "%v") {
			byText[text] = h
			continue
		}
		pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(text), "%v", argument) + "$"
		templates = append(templates, template{regexp.MustCompile(pattern), h})
	}
	return h
}

// All returns every Hint.
func All() []*Hint { return slices.Clone(all) }

// Try returns the text that a node puts in an error.
func (h *Hint) Try(args ...any) string { return h.For(Wire, args...) }

// For returns the text for an audience, or "" if the hint does not apply there. Surplus arguments are ignored.
func (h *Hint) For(a Audience, args ...any) string {
	text := h.texts[a]
	if n := strings.Count(text, "%v"); n > 0 {
		return fmt.Sprintf(text, args[:min(n, len(args))]...)
	}
	return text
}

// Translate returns the Try of an error in the terms of an audience. A text that is not a Hint, perhaps from a later
// release, is returned unchanged, or dropped if it names an option that the audience cannot use.
func Translate(try string, a Audience) string {
	if try == "" {
		return ""
	}
	if h, args := find(try); h != nil {
		return h.For(a, args...)
	}
	goOption := strings.Contains(try, "client.")
	kvctlFlag := strings.Contains(try, "--") && !strings.Contains(try, "kvnode --")
	if a == HTTP && (goOption || kvctlFlag) || a == Redis && goOption {
		return ""
	}
	return try
}

// ForWrite replaces a hint that suggests a weaker read, which does not help a write. Both are in the terms of Go.
func ForWrite(try string) string {
	switch byText[try] {
	case NoLeaderQuorum:
		return NoLeaderReached.For(Go)
	case SessionWritesMissing:
		return SessionElsewhere.For(Go)
	}
	return try
}

// find returns the Hint that has this text, and its arguments. It returns nil if there is none.
func find(try string) (h *Hint, args []any) {
	if known := byText[try]; known != nil {
		return known, nil
	}
	for _, t := range templates {
		if match := t.pattern.FindStringSubmatch(try); match != nil {
			for _, arg := range match[1:] {
				args = append(args, arg)
			}
			return t.hint, args
		}
	}
	return nil, nil
}

// separator is part of the API: kvctl of every release looks for it in the reasons of a node's status.
const separator = "; try: "

// Attach appends a hint to a text, for places that have no field for it.
func Attach(text, try string) string { return text + separator + try }

// Detach undoes Attach. The hint is "" if the text has none.
func Detach(attached string) (text, try string) {
	text, try, _ = strings.Cut(attached, separator)
	return text, try
}
