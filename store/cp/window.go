package cp

import (
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

const (
	// slowTrips is the number of round trips after which an entry is slow: it has spent more time on disks and CPUs
	// than on the network.
	slowTrips = 2
	// maxSlowEntries is the number of slow entries in a row after which entries no longer overlap.
	maxSlowEntries = 4
	// maxOverlap limits the number of entries in flight.
	maxOverlap = 64
)

// window decides when the proposer may begin an entry while earlier ones are in flight. Entries overlap only while
// the round trip dominates their latency. Otherwise that would only make them smaller (hashicorp/raft#541).
type window struct {
	slow atomic.Int64 // entries in a row

	// Only proposer.run accesses these.
	inFlight []flight // that may overlap, the oldest first
	bytes    int      // of inFlight
}

// admit waits until the next entry may begin, and reports whether it may overlap others. trip is the round trip to a
// distant majority, or 0.
func (w *window) admit(trip time.Duration) (overlaps bool) {
	overlaps = trip > 0 && w.slow.Load() < maxSlowEntries
	for len(w.inFlight) > 0 {
		oldest, n := w.inFlight[0], len(w.inFlight)
		full := n == maxOverlap || w.bytes >= raftnet.MaxBytesInFlight || oldest.slow()
		if overlaps && !full && !wake.Closed(oldest.answered) {
			<-time.After(raftnet.Spacing(trip, n) - time.Since(w.inFlight[n-1].began))
			break
		}
		<-oldest.answered
		w.inFlight[0], w.inFlight, w.bytes = flight{}, w.inFlight[1:], w.bytes-oldest.size
	}
	return overlaps
}

// add records an entry that others may overlap.
func (w *window) add(f flight) {
	w.inFlight, w.bytes = append(w.inFlight, f), w.bytes+f.size
}

// noteResult must be called for each entry when its result is known.
func (w *window) noteResult(f flight) {
	if f.slow() {
		w.slow.Add(1)
	} else {
		w.slow.Store(0)
	}
}

// flight describes an entry that was passed to the log.
type flight struct {
	size     int
	began    time.Time
	trip     time.Duration // to a distant majority at that time, or 0
	answered chan struct{} // closed when the callers have the results
}

// slow reports whether the entry was sent to a distant majority more than slowTrips round trips ago.
func (f flight) slow() bool { return f.trip > 0 && time.Since(f.began) > slowTrips*f.trip }
