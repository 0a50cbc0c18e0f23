package link

import (
	"sync"
	"time"
)

const (
	// minSegment is the payload of a TCP segment on Ethernet.
	minSegment = 1460
	// segmentsPerSecond limits the cost of faster links, whose segments are larger.
	segmentsPerSecond = 100
)

// sendBuffer holds the bytes of a pipe that wait for a narrow link. The mutex of the pipe guards it.
type sendBuffer struct {
	unsent []byte
	// end follows the unsent bytes, if the writer has closed.
	end error
	// busy is when the last segment has left.
	busy time.Time
	// scheduled is set while a timer waits to send the next segment.
	scheduled bool
	// oversized is set if the unsent bytes include a write above the MTU.
	oversized bool
}

// transmit moves unsent bytes to the queue of the reader: all of them on a wide link, and otherwise one
// segment, which leaves no earlier than start. A pipe has one segment at a time on its uplink, so
// connections take turns.
func (p *pipe) transmit(v Verdict, start time.Time) {
	if len(p.unsent) == 0 || p.gone || v.Action != Pass || p.oversized && v.MTU > 0 {
		return
	}
	p.oversized = false
	switch rate := v.rate(); {
	case rate == 0:
		p.busy = start
		p.sendSegment(v, len(p.unsent))
	case p.scheduled:
		return
	case !p.busy.After(start):
		n := int(min(int64(len(p.unsent)), max(minSegment, rate/segmentsPerSecond)))
		p.busy = start.Add(p.rules.occupy(p.from, v, start, n))
		p.sendSegment(v, n)
	}
	if len(p.unsent) > 0 {
		p.scheduled = true
		time.AfterFunc(time.Until(p.busy), p.transmitNext)
	}
}

// transmitNext continues where the last segment ended, so a late timer costs no bandwidth.
func (p *pipe) transmitNext() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.scheduled = false
	v, _ := p.verdict()
	p.transmit(v, sooner(p.busy, time.Now()))
}

func (p *pipe) sendSegment(v Verdict, n int) {
	p.send(chunk{data: p.unsent[:n]}, v)
	if p.unsent = p.unsent[n:]; len(p.unsent) > 0 {
		return
	}
	p.unsent = nil
	if p.end != nil {
		p.send(chunk{end: p.end}, v)
	}
}

// uplinks records until when the uplink of each node is busy.
type uplinks struct {
	mu   sync.Mutex
	busy map[string]time.Time
}

// occupy reserves the link for n bytes of a node, and returns how long after start they have left.
func (r *Rules) occupy(node string, v Verdict, start time.Time, n int) time.Duration {
	own := transferTime(n, v.Bandwidth)
	if v.Uplink == 0 {
		return own
	}
	u := &r.table().uplinks
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.busy == nil {
		u.busy = map[string]time.Time{}
	}
	shared := max(u.busy[node].Sub(start), 0) + transferTime(n, v.Uplink)
	u.busy[node] = start.Add(shared)
	return max(own, shared)
}

// rate returns the bytes per second of a connection that has the link to itself, or 0 for no limit.
func (v Verdict) rate() int64 { return tighter(v.Bandwidth, v.Uplink) }

// tighter returns the smaller of two limits, where 0 means no limit.
func tighter[T int | int64](a, b T) T {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

func transferTime(bytes int, rate int64) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(float64(bytes) / float64(rate) * float64(time.Second))
}
