package txn

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestNodePausesOnlyForAKeyThatItKeepsBusy(t *testing.T) {
	for _, tc := range []struct {
		name      string
		gap       time.Duration
		deletes   bool
		wantPause bool
	}{
		{name: "commits without a break", wantPause: true},
		{name: "commits with breaks", gap: 50 * time.Millisecond},
		{name: "releases of a lock", deletes: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				var q Queues
				paused := false
				for range 4 * streakRounds {
					w := &waiter{ctx: t.Context(), claims: []claimed{{keyspace: "orders", key: "lock"}}, deleted: tc.deletes}
					arrived := time.Now()
					q.yield(w)
					began := time.Now()
					paused = paused || began.After(arrived)
					time.Sleep(10 * time.Millisecond)
					q.extendStreak(w, began)
					time.Sleep(tc.gap)
				}
				if paused != tc.wantPause {
					t.Errorf("paused = %v, want %v", paused, tc.wantPause)
				}
			})
		})
	}
}
