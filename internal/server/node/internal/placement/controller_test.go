package placement

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/internal/server/node/internal/catalog"
)

func TestFailedWorkIsRetriedWithGrowingPausesAndAtOnceOnADrain(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := New(Config{Catalog: catalog.New(nil, nil), Logger: slog.New(slog.DiscardHandler)})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		time.AfterFunc(10*time.Second, c.beginDrain)

		var calls []time.Duration
		began := time.Now()
		c.onChange(ctx, contract.CatalogGroup, never, never, func(context.Context) error {
			if calls = append(calls, time.Since(began)); len(calls) < 3 {
				return errLater
			}
			return nil
		})

		if want := []time.Duration{0, minRetryPause, 3 * minRetryPause, 10 * time.Second}; !slices.Equal(calls, want) || !c.Draining() {
			t.Errorf("calls at %v, want %v; draining: %v", calls, want, c.Draining())
		}
	})
}
