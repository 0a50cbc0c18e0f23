package operations

import (
	"errors"
	"strings"
	"testing"

	"github.com/dialkv/dialkv/internal/protocol/kvpb"
	"github.com/dialkv/dialkv/store"
)

func TestUnfinishedRotationNamesTheNodesThatItWaitsFor(t *testing.T) {
	last := &kvpb.RotateGossipKeyResponse{Waiting: map[string]string{"n3": "is down", "n2": "has the old key"}}
	err := unfinished(last, nil)
	if !errors.Is(err, store.Unavailable) || !strings.Contains(err.Error(), "n2 has the old key, n3 is down") {
		t.Errorf("got %v", err)
	}
}
