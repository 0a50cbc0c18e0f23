package kvstate

import (
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store"
)

// valueNotKept is the reason of a Conflict whose value was too large to be kept for a repeated request.
const valueNotKept store.Reason = "ValueNotKept"

// storedPhrases identify the reasons of stored answers, whose format has none. The messages of the state machine are
// part of its rows, so they cannot be reworded.
var storedPhrases = []struct {
	code   store.Code
	phrase string
	reason store.Reason
}{
	{store.Invalid, "bytes that are no decimal integer", store.NotInteger},
	{store.Invalid, "more than 64 bits", store.Overflow},
	{store.TooLarge, "the writes of this group would depend on", store.TooManyDeps},
	{store.Conflict, "bytes are not kept for a repeated request", valueNotKept},
}

// storedReason returns the reason of a stored answer, or "".
func storedReason(a *logpb.Answer) store.Reason {
	for _, p := range storedPhrases {
		if string(p.code) == a.Code && strings.Contains(a.Msg, p.phrase) {
			return p.reason
		}
	}
	return ""
}

// withoutReason returns an answer as it is stored.
func withoutReason(a *logpb.Answer) *logpb.Answer {
	if a.Reason == "" {
		return a
	}
	stored := proto.CloneOf(a)
	stored.Reason = ""
	return stored
}
