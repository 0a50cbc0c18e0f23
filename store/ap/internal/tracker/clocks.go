package tracker

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dialkv/dialkv/internal/sys/realtime"
	"github.com/dialkv/dialkv/internal/testing/mutant"
)

const (
	// clockLimit is the largest accepted difference between this node's wall clock and the group's.
	clockLimit = 500 * time.Millisecond
	// clockMemory is how long the reading of a peer's clock is used. In this time, a quartz clock
	// with an error of at most 100 ppm drifts by less than clockLimit.
	clockMemory = time.Hour
	// clockWait is how long a new replica waits for the clock of a peer before it ends values by its own.
	clockWait = time.Minute
	// maxClock limits the clock readings that are accepted from peers: stamps have 48 bits of
	// milliseconds.
	maxClock = 1<<48 - 1
)

// Clocks compares this node's wall clock with those of its peers. The result is used for stamps and
// TTLs. A node with a wrong clock would win or lose every concurrent write, and end values early.
//
// The stamp clock is the median of all known clocks, including this node's own. Of two clocks in
// the middle, the one nearer to the own clock is used. So one wrong clock of three has no effect. A
// node that knows the clock of no peer, or of only one, uses its own.
type Clocks struct {
	own   func() time.Time
	began time.Time

	mu    sync.Mutex
	peers map[string]reading
}

// reading is the value of a peer's wall clock at an instant of this process. The monotonic clock
// extrapolates it, unless the machine was suspended since.
type reading struct {
	shown time.Time
	at    time.Time
}

func newClocks(own func() time.Time) *Clocks {
	return &Clocks{own: own, began: time.Now(), peers: map[string]reading{}}
}

// NoteReading records the answer of a peer that read its clock, in milliseconds since 1970, at some
// moment between asked and now. It ignores answers that took too long to be precise.
func (c *Clocks) NoteReading(peer string, ms int64, asked, now time.Time) {
	took := realtime.Elapsed(asked, now)
	if ms <= 0 || ms > maxClock || took > clockLimit {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.peers[peer] = reading{time.UnixMilli(ms).Add(took / 2), now}
}

// place drops the clocks of nodes that are no longer members.
func (c *Clocks) place(p *Placed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.peers, func(peer string, _ reading) bool { return !p.IsPeer(peer) })
}

// Now returns the time for stamps and deadlines.
func (c *Clocks) Now() time.Time {
	t, _ := c.read()
	return t
}

// read returns the time for stamps, and how far the own clock is ahead of it. ahead is zero while
// the own clock is used.
func (c *Clocks) read() (t time.Time, ahead time.Duration) {
	own, now := c.own(), time.Now()
	offsets := c.offsets(own, now)
	low, high := offsets[(len(offsets)-1)/2], offsets[len(offsets)/2] // of an even number, two are in the middle
	median := low
	if high.Abs() < low.Abs() {
		median = high
	}
	if median.Abs() <= clockLimit {
		return own, 0
	}
	return own.Add(median), -median
}

// ForExpiry returns the time by which values end. More than half of the known clocks have reached it, so
// one clock that is ahead ends no value. ok is false while a new replica that has peers knows no other
// clock.
func (c *Clocks) ForExpiry(hasPeers bool) (t time.Time, ok bool) {
	own, now := c.own(), time.Now()
	if mutant.ExpireByOwnClock {
		return own, true
	}
	offsets := c.offsets(own, now)
	if offset := offsets[(len(offsets)-1)/2]; offset.Abs() > clockLimit {
		return own.Add(offset), true
	}
	return own, len(offsets) > 1 || !hasPeers || now.Sub(c.began) >= clockWait
}

// offsets returns how far each known clock is ahead of the own clock, in ascending order.
func (c *Clocks) offsets(own, now time.Time) []time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	offsets := append(make([]time.Duration, 0, 8), 0)
	for _, r := range c.peers {
		since := now.Sub(r.at)
		if slept := realtime.Elapsed(r.at, now) - since; since <= clockMemory && slept <= clockLimit {
			offsets = append(offsets, r.shown.Add(since).Sub(own))
		}
	}
	slices.Sort(offsets)
	return offsets
}

// Detail describes the error of the own clock for Status, or returns "" if the clock is right.
func (c *Clocks) Detail() string {
	_, ahead := c.read()
	switch {
	case ahead > 0:
		return fmt.Sprintf("this node's clock is %v ahead of the group's; its writes are stamped with the group's time", ahead.Round(time.Millisecond))
	case ahead < 0:
		return fmt.Sprintf("this node's clock is %v behind the group's; its writes are stamped with the group's time", -ahead.Round(time.Millisecond))
	}
	return ""
}
