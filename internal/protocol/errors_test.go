package protocol_test

import (
	"errors"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol"
	"github.com/dialkv/dialkv/internal/text/hint"
	"github.com/dialkv/dialkv/store"
)

func TestUnknownStaysUnknownWhateverStatusItWraps(t *testing.T) {
	sent := &store.Error{Code: store.Unknown, Cause: protocol.Status(&store.Error{Code: store.TooLarge})}
	for _, got := range []error{protocol.FromStatus(sent), protocol.FromStatus(protocol.Status(sent)), protocol.FromError(protocol.ToError(sent))} {
		if !errors.Is(got, store.Unknown) || errors.Is(got, store.TooLarge) {
			t.Errorf("it arrives as %v", got)
		}
	}
}

// A caller whose node shuts down may go to another one, and clients of all releases know the code.
func TestEndOfANodesOwnClientArrivesAsUnavailable(t *testing.T) {
	got := protocol.FromError(protocol.ToError(&store.Error{Code: store.Canceled}))
	if got.Code != store.Unavailable {
		t.Errorf("it arrives as %v", got)
	}
}

func TestHintsTravelAsReleased(t *testing.T) {
	if got := protocol.ToError(&store.Error{Code: store.TooStale, Try: hint.NoStrongReads.For(hint.Go)}).GetTry(); got != "--level causal, or a cp keyspace" {
		t.Errorf("try %q", got)
	}
}
