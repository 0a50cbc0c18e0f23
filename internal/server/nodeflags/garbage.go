package nodeflags

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// The garbage that may accumulate before it is collected, in percent of the live heap. The live
// heap is small compared with the caches of the engine, which have a fixed size, so Go's default of
// 100 percent would collect several times a second under load. Without load, 100 percent gives back
// memory that a node with many groups would otherwise keep.
const (
	busyGCPercent = 400
	idleGCPercent = 100

	gcInterval    = 2 * time.Second
	idleIntervals = 5 // with at most one collection in so many intervals, the node is idle
)

// gcPace chooses the percentage from how often garbage is collected.
type gcPace struct {
	cycles, before uint64 // collections at the last update, and when intervals was last zero
	intervals      int
}

// update returns the percentage after so many collections since the process started, or 0 if it
// does not change. It is called once each gcInterval.
func (p *gcPace) update(cycles uint64) int {
	busy := cycles-p.cycles > 1
	p.cycles = cycles
	p.intervals++
	if !busy && p.intervals < idleIntervals {
		return 0
	}
	idle := !busy && cycles-p.before <= 1
	p.before, p.intervals = cycles, 0
	switch {
	case busy:
		return busyGCPercent
	case idle:
		return idleGCPercent
	}
	return 0
}

// collectGarbage adjusts the percentage until ctx ends.
func collectGarbage(ctx context.Context) {
	var c gcPace
	cycles := []metrics.Sample{{Name: "/gc/cycles/automatic:gc-cycles"}}
	tick := time.NewTicker(gcInterval)
	defer tick.Stop()
	debug.SetGCPercent(busyGCPercent)
	for now := busyGCPercent; ; {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		metrics.Read(cycles)
		if percent := c.update(cycles[0].Value.Uint64()); percent != 0 && percent != now {
			debug.SetGCPercent(percent)
			now = percent
			if now == idleGCPercent {
				debug.FreeOSMemory() // the next collection may be minutes away
			}
		}
	}
}
