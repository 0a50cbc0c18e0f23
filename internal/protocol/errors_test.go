package protocol_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/dialkv/dialkv/internal/hint"
	"github.com/dialkv/dialkv/internal/protocol"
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

func TestHintIsFoundByItsIDWhateverTheText(t *testing.T) {
	sent := protocol.ToError(hint.NameTaken.On(&store.Error{Code: store.AlreadyExists}, "orders"))
	if want := "another name, or kvctl keyspace delete orders"; sent.Try != want { // clients that do not know the ID show it
		t.Errorf("try %q, want %q", sent.Try, want)
	}
	sent.Try = "reworded"
	if got, want := protocol.FromError(sent).Try, "another name, or Client.DeleteKeyspace of orders"; got != want {
		t.Errorf("the Go client gets %q, want %q", got, want)
	}
	sent.Hint = "OfALaterRelease"
	if got := hint.Word(protocol.FromError(sent), hint.HTTP); got != "reworded" {
		t.Errorf("an unknown hint becomes %q", got)
	}
}

func TestReasonOfACauseTravelsOnlyWithItsCode(t *testing.T) {
	cause := fmt.Errorf("n2: %w", &store.Error{Code: store.Overloaded, Reason: store.NoMemory})
	for code, want := range map[store.Code]store.Reason{store.Overloaded: store.NoMemory, store.Unknown: ""} {
		if got := protocol.FromError(protocol.ToError(&store.Error{Code: code, Cause: cause})).Reason; got != want {
			t.Errorf("%s has the reason %q, want %q", code, got, want)
		}
	}
}
