package ap

import (
	"testing"
	"time"

	"github.com/dialkv/dialkv/internal/link/linktest"
)

func TestCommitWaitsOnlyForCallersWhoAreExpected(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		answered, come, gathered int
		awaited                  bool
		took, wait               time.Duration
	}{
		"all callers return":      {answered: 16, took: ms, come: 16, gathered: 16, wait: ms},
		"one is missing":          {answered: 16, took: ms, come: 15, gathered: 15, wait: 2 * ms},
		"slow disk":               {answered: 16, took: time.Second, wait: 3 * ms},
		"few callers":             {answered: 7, took: ms, come: 1},
		"callers wait for others": {answered: 16, took: ms, come: 16, awaited: true},
	} {
		linktest.Bubble(t, func(t *testing.T) {
			a := &applier{local: newWriteQueue(), tracker: newTracker(newPlaced(Placement{}, "n1", true), time.Now, nil, false)}
			if c.awaited {
				a.tracker.acks.awaited.Add(1)
			}
			began := time.Now()
			g := &group{now: began}
			a.expect(c.answered, c.took)
			time.AfterFunc(ms, func() {
				for range c.come {
					a.local.Put(new(localWrite))
				}
			})
			for w := a.nextLocal(g); w != nil; w = a.nextLocal(g) {
				g.writes = append(g.writes, w)
			}
			if len(g.writes) != c.gathered || time.Since(began) != c.wait {
				t.Errorf("%s: %d writes after %v, want %d after %v", name, len(g.writes), time.Since(began), c.gathered, c.wait)
			}
			if c.gathered > 0 && g.now.Sub(began) != ms {
				t.Errorf("%s: the writes came after %v, and are stamped after %v", name, ms, g.now.Sub(began))
			}
		})
	}
}
