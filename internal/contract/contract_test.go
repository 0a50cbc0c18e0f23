package contract_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/store"
)

func TestExpiredWasCertainlyNotApplied(t *testing.T) {
	ctx, cancel := context.WithDeadline(t.Context(), time.Unix(0, 0))
	defer cancel()
	e := contract.Expired(ctx, "the leader")
	if e.Code != store.Unavailable || e.MaybeApplied() || !errors.Is(e, context.DeadlineExceeded) || !strings.Contains(e.Error(), "the leader") {
		t.Errorf("got %v", e)
	}
}
