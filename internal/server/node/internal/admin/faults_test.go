package admin

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestSkewMovesTheClockOnlyIfFaultsAreAllowed(t *testing.T) {
	now, request := time.Unix(1000, 0), &kvpb.SkewRequest{AheadNs: int64(time.Minute)}
	faults := new(Faults)
	clock := faults.Clock(func() time.Time { return now })

	if _, err := New(Config{Faults: faults}).Skew(t.Context(), request); !errors.Is(err, store.Denied) || !clock().Equal(now) {
		t.Errorf("without AllowFaults: %v, and the clock says %v", err, clock())
	}
	if _, err := New(Config{Faults: faults, AllowFaults: true}).Skew(t.Context(), request); err != nil || clock().Sub(now) != time.Minute {
		t.Errorf("with AllowFaults: %v, and the clock says %v", err, clock())
	}
}

func TestFaultRulesAreLimited(t *testing.T) {
	a, rule := New(Config{AllowFaults: true}), &kvpb.LinkRule{Action: "unknown"}
	for count, want := range map[int]error{maxRules: store.Invalid, maxRules + 1: store.TooLarge} {
		_, err := a.SetFaults(t.Context(), &kvpb.SetFaultsRequest{Rules: slices.Repeat([]*kvpb.LinkRule{rule}, count)})
		if !errors.Is(err, want) {
			t.Errorf("%d rules: got %v, want %v", count, err, want)
		}
	}
}
