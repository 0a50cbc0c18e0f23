package cp_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/link"
	"github.com/dialkv/dialkv/internal/link/linktest"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp"
)

// distantCluster returns three members with the default timing and the given times for a round trip and a sync.
func distantCluster(t *testing.T, trip, sync time.Duration) *cluster {
	pace := new(engine.Pace)
	c := newClusterOn(t, 3, func(cfg *cp.Config) { cfg.Timing = cp.Timing{} }, func(_ string, fs vfs.FS) vfs.FS { return engine.Slow(fs, pace) })
	c.rules([]link.Rule{{From: link.Any, To: link.Any, Delay: trip / 2}})
	<-time.After(20 * time.Second)
	c.put("k", "v")
	pace.Set(sync)
	t.Cleanup(func() { pace.Set(0) })
	return c
}

// putSteadily begins n puts, one each millisecond, and returns their errors.
func (m *member) putSteadily(t *testing.T, n int) []error {
	errs := make([]error, n)
	var puts sync.WaitGroup
	for i := range n {
		puts.Go(func() { _, errs[i] = m.replica.Write(within(t, 5*time.Second), store.Command{Op: store.Put, Key: "k"}) })
		<-time.After(time.Millisecond)
	}
	puts.Wait()
	return errs
}

func TestEntriesOverlapOnlyIfTheRoundTripDominates(t *testing.T) {
	const ms = time.Millisecond
	for name, tt := range map[string]struct {
		trip, sync  time.Duration
		least, most uint64 // entries in 400 ms
	}{
		"near":               {0, 10 * ms, 20, 41},
		"distant, slow disk": {10 * ms, 30 * ms, 5, 12},
		"distant":            {80 * ms, 5 * ms, 100, 130},
	} {
		t.Run(name, func(t *testing.T) {
			linktest.Bubble(t, func(t *testing.T) {
				leader := distantCluster(t, tt.trip, tt.sync).leader()
				leader.putSteadily(t, 50)
				before := leader.replica.Figures().Entries

				err := errors.Join(leader.putSteadily(t, 400)...)

				if n := leader.replica.Figures().Entries - before; err != nil || n < tt.least || n > tt.most {
					t.Errorf("%d entries, want %d to %d: %v", n, tt.least, tt.most, err)
				}
			})
		})
	}
}

// Raft repeats empty appends without a pause until the next leader has acknowledged all entries.
func TestTransferWithEntriesInFlight(t *testing.T) {
	linktest.Bubble(t, func(t *testing.T) {
		c := distantCluster(t, 80*time.Millisecond, 0)
		leader, next, transferred := c.leader(), c.follower(), make(chan error, 1)
		time.AfterFunc(100*time.Millisecond, func() { transferred <- leader.replica.Transfer(within(t, 5*time.Second), next.name) })

		for i, err := range leader.putSteadily(t, 400) {
			if err != nil && !errors.Is(err, store.NotLeader) {
				t.Errorf("put %d: %v", i, err)
			}
		}
		if err := <-transferred; err != nil {
			t.Error(err)
		}
	})
}
