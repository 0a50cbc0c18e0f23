package requestgroup_test

import (
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/requestgroup"
)

func TestRequestsOfAGroupShareResults(t *testing.T) {
	ctx := requestgroup.With(t.Context())
	if got := requestgroup.Of(ctx).Load("a"); got != nil {
		t.Errorf("a new group holds %v", got)
	}
	requestgroup.Of(ctx).Store("a", 1)
	requestgroup.Of(ctx).Store("b", 2)
	for key, want := range map[string]any{"a": 1, "b": 2, "c": nil} {
		if got := requestgroup.Of(ctx).Load(key); got != want {
			t.Errorf("%s: %v, want %v", key, got, want)
		}
	}
	if got := requestgroup.Of(requestgroup.With(ctx)).Load("a"); got != nil {
		t.Errorf("another group holds %v", got)
	}
}

func TestRequestThatArrivedAloneSharesNothing(t *testing.T) {
	requestgroup.Of(t.Context()).Store("a", 1)
	if got := requestgroup.Of(t.Context()).Load("a"); got != nil {
		t.Errorf("got %v", got)
	}
}
