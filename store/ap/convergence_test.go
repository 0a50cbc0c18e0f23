package ap

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dialkv/dialkv/store"
)

// awaitSpread writes at each writer five times a second, until all members have every write from before the call.
// It fails the test after limit.
func (w *world) awaitSpread(writers []string, limit time.Duration) {
	w.t.Helper()
	var entries []store.Entry
	for _, name := range w.names {
		entries = append(entries, w.read(name, store.Query{Key: "k", Level: store.Eventual}).Entry)
	}
	began := time.Now()
	for _, name := range w.names {
		for i, entry := range entries {
			for !w.at(name).Holds(entry) {
				if time.Since(began) > limit {
					w.t.Fatalf("%s lacks writes of %s after %v", name, w.names[i], limit)
				}
				w.writeRound(writers)
				time.Sleep(200 * time.Millisecond)
			}
		}
	}
}

func (w *world) writeRound(writers []string) {
	for _, name := range writers {
		w.put(name, name, "v")
	}
}

func TestHealedGroupConvergesWhileWritesContinue(t *testing.T) {
	mesh := func(_, _ int) bool { return true }
	for _, shape := range []struct {
		name          string
		members, hops int
		linked        func(a, b int) bool // a < b
	}{
		{"mesh", 3, 1, mesh},
		{"mesh", 7, 1, mesh},
		{"bridge", 5, 2, func(a, b int) bool { return b <= 2 || a >= 2 }},
		{"ring", 5, 2, func(a, b int) bool { return b-a == 1 || b-a == 4 }},
		{"line", 4, 3, func(a, b int) bool { return b-a == 1 }},
	} {
		for variant := range 4 {
			snapshots, allAway := variant&1 != 0, variant&2 != 0
			t.Run(fmt.Sprintf("%s of %d, snapshots %v, all away %v", shape.name, shape.members, snapshots, allAway), func(t *testing.T) {
				cfg, limit := Config{Policy: store.LWW}, mostPause+maxTurnWait+time.Second
				if snapshots {
					cfg.LogBytes, limit = 32<<10, limit+time.Duration(shape.hops)*snapshotPatience
				}
				if snapshots && allAway {
					limit *= 2 // a member merges one snapshot at a time, and rejects others meanwhile
				}
				run(t, shape.members, cfg, func(w *world) {
					away, writers := w.names[shape.members-1:], w.names[:2]
					if allAway {
						away, writers = w.names, w.names
					}
					w.set(w.names, w.names, func(l *link) { l.delay = 40 * time.Millisecond })
					w.cut(away, w.names)
					time.Sleep(2 * silence)
					for _, name := range away {
						for range 20 {
							w.put(name, name, strings.Repeat("v", 2<<10))
						}
					}
					for b := range w.names {
						for a := range b {
							w.set(w.names[a:a+1], w.names[b:b+1], func(l *link) { l.cut = !shape.linked(a, b) })
						}
					}
					w.awaitSpread(writers, limit)
					w.writeRound(writers)
					w.awaitSpread(writers, limit) // a merge must not block later writes
				})
			})
		}
	}
}
