package rpc

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/store"
)

// writeLoads refuse writes that could not end before their deadline, for each group by what
// it was measured to do.
type writeLoads struct{ groups sync.Map } // store.GroupID to *writeLoad

// writeLoad is how busy a group is with writes at this node. By Little's law a write takes as
// long as the number of writes in progress times the time between two that end.
type writeLoad struct {
	inProgress atomic.Int64
	interval   atomic.Int64 // average time between two writes that end while many are in progress, in nanoseconds
}

const (
	// alwaysAdmitted is how many writes of a group may be in progress whatever was measured.
	// They fit into a log entry or two, so fewer would not be quicker.
	alwaysAdmitted = 64
	// spareTime is by how much the estimate is exceeded by the slowest of the writes, in
	// percent.
	spareTime = 25
)

// admittedWrite is an admitted write. The zero value is none.
type admittedWrite struct {
	load  *writeLoad
	busy  int64 // writes in progress when it began, including itself
	began time.Time
}

// begin admits a write, or refuses it as Overloaded. The caller must call end for an admitted one.
func (l *writeLoads) begin(ctx context.Context, group store.GroupID) (admittedWrite, error) {
	found, ok := l.groups.Load(group)
	if !ok {
		found, _ = l.groups.LoadOrStore(group, new(writeLoad))
	}
	load := found.(*writeLoad)
	busy := load.inProgress.Add(1)
	if expected := load.expected(busy); expected > 0 {
		if deadline, ok := ctx.Deadline(); ok && expected > time.Until(deadline) {
			load.inProgress.Add(-1)
			return admittedWrite{}, tooMany(busy, expected)
		}
	}
	return admittedWrite{load, busy, time.Now()}, nil
}

// end notes how an admitted write has ended.
func (w admittedWrite) end(err error) {
	if w.load != nil {
		w.load.inProgress.Add(-1)
		w.load.note(time.Since(w.began), w.busy, err)
	}
}

// expected estimates how long a write takes with so many in progress; 0 if it is admitted
// in any case.
func (l *writeLoad) expected(busy int64) time.Duration {
	if busy <= alwaysAdmitted {
		return 0
	}
	return time.Duration(busy*l.interval.Load()) * (100 + spareTime) / 100
}

// note takes in a write that began with so many in progress. What was refused elsewhere, or
// has another error, says nothing about the group's speed.
func (l *writeLoad) note(took time.Duration, busy int64, err error) {
	if busy <= alwaysAdmitted/2 || err != nil && store.AsError(err).Code != store.Unknown {
		return
	}
	// An update that another one overwrites does not matter.
	average := l.interval.Load()
	l.interval.Store(average + (int64(took)/busy-average)/16)
}

func tooMany(busy int64, expected time.Duration) error {
	return &store.Error{
		Code: store.Overloaded, RetryAfter: min(max(expected/2, leastRetryAfter), mostRetryAfter),
		Msg: fmt.Sprintf("%d writes are in progress, and another one would take about %v", busy-1, expected.Round(time.Millisecond)),
		Try: "fewer writes at a time, or a longer deadline",
	}
}
