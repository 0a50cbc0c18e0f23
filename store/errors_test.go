package store_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/store"
)

// What each code says of a call. It is written out so that a new code, or a change
// of mind about an old one, is a decision.
var codes = map[store.Code]struct{ retryable, maybeApplied bool }{
	store.NotLeader:          {true, false},
	store.Unavailable:        {true, false},
	store.Unknown:            {true, true},
	store.NotReplicated:      {true, true},
	store.LevelUnsupported:   {false, false},
	store.Unsupported:        {false, false},
	store.SessionUnreachable: {true, false},
	store.SessionExpired:     {false, true},
	store.TokenMismatch:      {false, false},
	store.WritesLost:         {false, false},
	store.TooStale:           {true, false},
	store.Conflict:           {false, false},
	store.TooManySiblings:    {false, false},
	store.NotFound:           {false, false},
	store.NoSuchKeyspace:     {false, false},
	store.AlreadyExists:      {false, false},
	store.TooLarge:           {false, false},
	store.Overloaded:         {true, false},
	store.QuotaExceeded:      {false, false},
	store.Compacted:          {false, false},
	store.CircuitOpen:        {true, false},
	store.Denied:             {false, false},
	store.Unauthenticated:    {false, false},
	store.Invalid:            {false, false},
	store.Corrupt:            {false, false},
}

func TestEveryCodeSaysWhatHappened(t *testing.T) {
	if len(store.Codes) != len(codes) {
		t.Errorf("%d codes, the table has %d", len(store.Codes), len(codes))
	}
	for _, code := range store.Codes {
		want, known := codes[code]
		if !known {
			t.Errorf("%s is not in the table", code)
			continue
		}
		e := &store.Error{Code: code}
		if code.Retryable() != want.retryable || e.Retryable() != want.retryable {
			t.Errorf("%s: retryable %v, want %v", code, code.Retryable(), want.retryable)
		}
		if code.MaybeApplied() != want.maybeApplied || e.MaybeApplied() != want.maybeApplied {
			t.Errorf("%s: maybe applied %v, want %v", code, code.MaybeApplied(), want.maybeApplied)
		}
	}
}

func TestErrorIsItsCodeAndItsCause(t *testing.T) {
	var err error = &store.Error{Code: store.NotLeader, Cause: io.ErrUnexpectedEOF}
	for _, wrapped := range []error{err, fmt.Errorf("client: %w", err), errors.Join(io.EOF, err)} {
		if !errors.Is(wrapped, store.NotLeader) || errors.Is(wrapped, store.Unavailable) {
			t.Errorf("%v: is NotLeader %v, is Unavailable %v", wrapped, errors.Is(wrapped, store.NotLeader), errors.Is(wrapped, store.Unavailable))
		}
		if !errors.Is(wrapped, io.ErrUnexpectedEOF) {
			t.Errorf("%v does not lead to its cause", wrapped)
		}
		var e *store.Error
		if !errors.As(wrapped, &e) || e.Code != store.NotLeader {
			t.Errorf("%v is not found by errors.As", wrapped)
		}
	}
}

func TestErrorIsItsReason(t *testing.T) {
	refused := &store.Error{Code: store.Invalid, Reason: store.Overflow}
	if err := fmt.Errorf("incr: %w", refused); !errors.Is(err, store.Overflow) || errors.Is(err, store.NotInteger) {
		t.Errorf("%v does not match only its own reason", err)
	}
	if errors.Is(&store.Error{Code: store.Invalid}, store.Reason("")) {
		t.Error("an error without a reason matches the empty one")
	}
	if errors.Is(&store.Error{Code: store.Unknown, Cause: refused}, store.Overflow) {
		t.Error("a write that may have been applied matches the reason of its cause")
	}
}

func TestErrorTextNamesWhatAUserNeeds(t *testing.T) {
	for want, e := range map[string]*store.Error{
		"Invalid":                         {Code: store.Invalid},
		"NotLeader put (leader is n2)":    {Code: store.NotLeader, Op: "put", Leader: "n2"},
		"Unavailable get at n1: too late": {Code: store.Unavailable, Op: "get", Node: "n1", Msg: "too late"},
		"Corrupt: bad page: EOF":          {Code: store.Corrupt, Msg: "bad page", Cause: io.EOF},
	} {
		if got := e.Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestErrorOfADataCallIsASentence(t *testing.T) {
	put, inner := store.Call{Name: "put", Key: "k", Write: true}, &store.Error{Code: store.NotLeader, Op: "open-session", Msg: "inner"}
	for _, c := range []struct {
		err  store.Error
		want string
	}{
		{store.Error{Code: store.Unavailable, Call: put, Node: "n2", Msg: "this node is slow", Cause: inner}, "Unavailable: put ks/k failed: n2 is slow. Nothing was written."},
		{store.Error{Code: store.Invalid, Call: put, Node: "n2", Msg: `"this node"`, Cause: io.EOF}, `Invalid: put ks/k failed: "this node": EOF. Nothing was written.`},
		{store.Error{Code: store.Canceled, Call: store.Call{Name: "scan", At: "n1"}, Cause: inner}, "Canceled: scan in ks at n1 failed: inner."},
		{store.Error{Code: store.Denied, Call: store.Call{Name: "get", Key: "a\n\x1b\xff"}, Msg: "no"}, `Denied: get "ks/a\n\x1b\xff" failed: no.`},
		{store.Error{Code: store.Denied, Call: store.Call{Name: "get", Key: strings.Repeat("é", 99)}, Msg: "no"}, "Denied: get ks/" + strings.Repeat("é", 48) + "… failed: no."},
	} {
		if c.err.Keyspace = "ks"; c.err.Error() != c.want {
			t.Errorf("got  %v\nwant %s", &c.err, c.want)
		}
	}
	for _, code := range store.Codes {
		text := (&store.Error{Code: code, Call: put}).Error()
		if !strings.HasPrefix(text, string(code)) || strings.Contains(text, "Nothing was written") == code.MaybeApplied() {
			t.Errorf("%s misstates its code or its outcome", text)
		}
	}
}

func TestUnclassifiedErrorIsUnknown(t *testing.T) {
	classified := &store.Error{Code: store.TooStale}
	for _, c := range []struct {
		err  error
		want store.Code
	}{
		{io.EOF, store.Unknown},
		{context.DeadlineExceeded, store.Unknown},
		{store.Conflict, store.Conflict},
		{fmt.Errorf("engine: %w", store.Corrupt), store.Corrupt},
		{classified, store.TooStale},
		{fmt.Errorf("rpc: %w", classified), store.TooStale},
	} {
		if got := store.AsError(c.err); got.Code != c.want {
			t.Errorf("AsError(%v) is %s, want %s", c.err, got.Code, c.want)
		}
	}
	if store.AsError(nil) != nil {
		t.Error("AsError(nil) is an error")
	}
	if cause := store.AsError(io.EOF).Cause; !errors.Is(cause, io.EOF) {
		t.Errorf("the cause is %v", cause)
	}
}

func TestOutcomeOfACall(t *testing.T) {
	if got := store.OutcomeOf(nil); got != store.OK {
		t.Errorf("no error is %s", got)
	}
	for _, code := range store.Codes {
		want := store.Failed
		if slices.Contains([]store.Code{store.Unknown, store.NotReplicated, store.SessionExpired}, code) {
			want = store.Unclear
		}
		if got := store.OutcomeOf(&store.Error{Code: code}); got != want {
			t.Errorf("%s is %s, want %s", code, got, want)
		}
	}
	if got := store.OutcomeOf(io.EOF); got != store.Unclear {
		t.Errorf("an error nobody classified is %s", got)
	}
}

func TestUnclearErrorMatchesOnlyItsOwnCode(t *testing.T) {
	for _, outer := range []store.Code{store.Unknown, store.NotReplicated, store.SessionExpired, store.Canceled} {
		for _, inner := range append(slices.Clone(store.Codes), store.Canceled) {
			for _, cause := range []error{
				errors.Join(inner, io.EOF),
				&store.Error{Code: inner, Cause: io.EOF},
				fmt.Errorf("step: %w", &store.Error{Code: store.Unavailable, Cause: errors.Join(io.EOF, inner)}),
			} {
				err := fmt.Errorf("put: %w", &store.Error{Code: outer, Cause: cause})
				var code store.Code
				if errors.Is(err, inner) != (inner == outer) || errors.As(err, &code) {
					t.Errorf("%v matches %s", err, inner)
				}
				if !errors.Is(err, outer) || !errors.Is(err, io.EOF) || !strings.Contains(err.Error(), string(inner)) {
					t.Errorf("%v has lost its code or its cause", err)
				}
			}
		}
	}
}

func TestCanceledIsNotRetryable(t *testing.T) {
	canceled := &store.Error{Code: store.Canceled, Cause: context.Canceled}
	write := &store.Error{Code: store.Unknown, Cause: canceled}
	for e, want := range map[*store.Error]store.Outcome{
		canceled: store.Failed, write: store.Unclear, {Code: store.Unknown, Cause: write}: store.Unclear,
	} {
		if e.Retryable() || store.OutcomeOf(e) != want || !errors.Is(e, context.Canceled) {
			t.Errorf("%v: retryable %v, outcome %s", e, e.Retryable(), store.OutcomeOf(e))
		}
	}
	if e := (&store.Error{Code: store.Unknown, Cause: store.TooLarge}); !e.Retryable() {
		t.Errorf("%v is not retryable", e)
	}
}
