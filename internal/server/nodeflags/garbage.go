package nodeflags

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"time"

	"github.com/dialkv/dialkv/internal/server/node"
	_ "github.com/dialkv/dialkv/internal/sys/malloc" // HeapLimit assumes that malloc wastes little memory
	"github.com/dialkv/dialkv/internal/sys/sleep"
	"github.com/dialkv/dialkv/internal/text/format"
)

// tuneCollector sets the pace and the memory limit of the garbage collector, unless the environment has set
// them, and adjusts them until ctx ends.
func tuneCollector(ctx context.Context, cfg node.Config, getenv func(string) string) {
	if getenv("GOGC") == "" {
		go adjustPace(ctx)
	}
	if getenv("GOMEMLIMIT") == "" && cfg.Memory >= node.MinMemory { // the node refuses less
		go adjustLimit(ctx, cfg)
	}
}

// The garbage that may accumulate before it is collected, in percent of the live heap. With a
// small live heap, Go's default of 100 percent would collect several times a second under load. With a
// large one, the memory limit starts a collection earlier. Without load, 100 percent gives back memory
// that a node with many groups would otherwise keep.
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

// adjustPace adjusts the percentage until ctx ends.
func adjustPace(ctx context.Context) {
	var c gcPace
	cycles := []metrics.Sample{{Name: "/gc/cycles/automatic:gc-cycles"}}
	debug.SetGCPercent(busyGCPercent)
	for now := busyGCPercent; sleep.For(ctx, gcInterval) == nil; {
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

const (
	// limitInterval is well below the time after which the runtime restricts a collector that runs all the time.
	limitInterval = 500 * time.Millisecond
	// limitSamples is how many intervals a need must last to count as permanent, and how long a brief one is remembered.
	limitSamples = 8
)

// gcLimit chooses the soft memory limit of the runtime. If the live heap filled the limit, the collector would run all
// the time. The runtime would then restrict it to half of the CPU time, and let the heap grow without any limit.
//
// So the limit rises with the live heap. For overload it rises at once, but at most by the overdraft. It rises further
// only for memory that stays in use, such as that of keyspaces in memory, which has no share of --memory.
type gcLimit struct {
	wanted, overdraft int64
	// needs has what the latest updates needed, oldest first.
	needs [limitSamples]int64
}

// update returns the limit for a live heap and the runtime's other memory, in bytes. It leaves room for
// garbage of a quarter of the live heap.
func (l *gcLimit) update(live, other int64) int64 {
	copy(l.needs[:], l.needs[1:])
	l.needs[limitSamples-1] = other + live + live/4
	briefNeed := min(slices.Max(l.needs[:]), l.wanted+l.overdraft)
	return max(l.wanted, briefNeed, l.lastingNeed())
}

// lastingNeed returns what all of the latest updates needed.
func (l *gcLimit) lastingNeed() int64 { return slices.Min(l.needs[:]) }

// adjustLimit adjusts the limit until ctx ends. It logs a warning when a lasting need first raises the limit.
func adjustLimit(ctx context.Context, cfg node.Config) {
	l, warned := gcLimit{wanted: cfg.HeapLimit(), overdraft: cfg.Memory / 4}, false
	debug.SetMemoryLimit(l.wanted)
	for sleep.For(ctx, limitInterval) == nil {
		debug.SetMemoryLimit(l.update(readHeap()))
		if l.lastingNeed() > l.wanted && !warned {
			warned = true
			cfg.Logger.Warn("--memory is too small for the load and the data of this node, which may now take more",
				"node", cfg.Node, "memory", format.Size(cfg.Memory))
		}
	}
}

// readHeap returns the bytes that were live at the last collection, and those that count toward the limit
// without being available for objects, such as stacks.
func readHeap() (live, other int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return value(0), value(1) - value(2) - value(3) - value(4)
}
