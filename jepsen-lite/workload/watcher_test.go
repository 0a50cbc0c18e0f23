package workload

import (
	"slices"
	"testing"

	"github.com/dialkv/dialkv/internal/shard"
	"github.com/dialkv/dialkv/store"
)

// See "What applications see" in docs/disaster-recovery.md.
func TestWatcherScansAgainOnlyIfTold(t *testing.T) {
	told := []store.Code{store.Compacted, store.TokenMismatch, store.NoSuchKeyspace, store.WritesLost}
	w := &watcher{process: &process{lossy: true, recovers: true}, space: &shard.Keyspace{Mode: store.AP}}
	for _, code := range store.Codes {
		if got := w.losesPosition(code); got != slices.Contains(told, code) {
			t.Errorf("scans again after %s: %t", code, got)
		}
	}
}
