package raftnet

import (
	"slices"
	"time"
)

const (
	tripSamples = 15
	// maxTrip is the longest round trip by which time-outs are extended.
	maxTrip = 2 * time.Second
	// tripNoise is the usual difference between round trips on a busy machine.
	tripNoise = 20 * time.Millisecond
	// distantTrip is the round trip from which a node is distant.
	distantTrip = 8 * time.Millisecond
)

// roundTrips keeps the last round trips to a node, and their median. A lost packet, a busy machine
// or a paused process does not change the median. If the link has become slower, the median follows
// after a few heartbeats.
type roundTrips struct {
	last    [tripSamples]time.Duration
	count   int
	typical time.Duration
	// distant is set when all samples are long and most are similar, which those of a busy machine are not.
	// One sample below half of distantTrip clears it.
	distant bool
}

// unsettled reports whether there are few samples, or the link may have changed: the last sample is far
// from the others, or the node may be about to become distant.
func (t *roundTrips) unsettled() bool {
	if t.count < tripSamples {
		return true
	}
	last := t.last[(t.count-1)%tripSamples]
	return (last-t.typical).Abs() > t.typical/2+tripNoise || !t.distant && last >= 2*distantTrip
}

func (t *roundTrips) add(trip time.Duration) {
	t.last[t.count%tripSamples] = trip
	t.count++
	known := t.last
	sorted := known[:min(t.count, tripSamples)]
	slices.Sort(sorted)
	t.typical = min(sorted[len(sorted)/2], maxTrip)
	if least := sorted[0]; least < distantTrip/2 {
		t.distant = false
	} else if t.count >= tripSamples/3 && least >= distantTrip && t.typical <= least*3/2 {
		t.distant = true
	}
}

// pauses records the longest recent pause between two messages of a node. The value decreases over
// some hundred messages. It is high if machines are busy or packets are lost.
type pauses struct {
	last    time.Time
	longest time.Duration
}

// longestPause is the longest pause that is recorded.
const longestPause = time.Second

// record records a message. expected is true if another one should follow soon.
func (p *pauses) record(now time.Time, expected bool) {
	if !p.last.IsZero() {
		p.longest = max(min(now.Sub(p.last), longestPause), p.longest-p.longest/128)
	}
	if p.last = now; !expected {
		p.last = time.Time{}
	}
}

// expectPause records that the next message will follow after this pause.
func (p *pauses) expectPause(pause time.Duration) { p.longest = max(p.longest, pause) }

// beyond returns by how much the longest pause exceeds the time between two heartbeats, but at most
// a heartbeat time-out.
func (p *pauses) beyond(beat time.Duration) time.Duration {
	return min(max(p.longest-beat, 0), BeatsPerTimeout*beat)
}
