package engine

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/dialkv/dialkv/store"
)

// Pebble stops writes while there is too much to flush or compact. It holds its locks meanwhile,
// and if the disk has failed, it waits forever, so neither the writer nor Close would return.
// Therefore the engine waits before it calls Pebble, and stops waiting when it fails. Pebble then
// never has a reason to stop writes. An engine in memory cannot fail, and leaves this to Pebble.
const (
	maxTables    = 5  // memtables; the last one is empty while writes are stopped
	maxSublevels = 12 // of level 0
	// behindSublevels is the number of sublevels from which expensive writes should leave the remaining room to others.
	behindSublevels = 8
	lookAgain       = 10 * time.Millisecond
	// stopPatience is how long writes may be stopped before Admit refuses new ones.
	stopPatience = time.Second
)

// backlog is a period in which the disk works, but cannot keep up.
type backlog struct {
	since time.Time
	over  chan struct{} // closed when the period ends
}

// Admit returns Overloaded if a write would have to wait because the disk cannot keep up. Call it
// before any other work for the write.
func (e *Engine) Admit() error {
	s := e.stopped.Load()
	if s == nil || time.Since(s.since) < stopPatience {
		return nil
	}
	return &store.Error{
		Code: store.Overloaded, RetryAfter: stopPatience,
		Msg: fmt.Sprintf("this node's disk is too slow, and has accepted no write for %v", time.Since(s.since).Round(100*time.Millisecond)),
		Try: "fewer or smaller writes, or a faster disk",
	}
}

// Stopped returns a channel that is closed when writes continue, or nil if they are not stopped.
func (e *Engine) Stopped() <-chan struct{} {
	if s := e.stopped.Load(); s != nil {
		return s.over
	}
	return nil
}

// Behind returns a channel that is closed when compactions have caught up, or nil if they are not behind. Writes
// will be stopped if they fall further behind.
func (e *Engine) Behind() <-chan struct{} {
	if b := e.behind.Load(); b != nil {
		return b.over
	}
	return nil
}

// waitForRoom waits while writes are stopped, or until cancel is closed. If the engine fails
// meanwhile, it returns the engine's error.
func (e *Engine) waitForRoom(cancel <-chan struct{}) error {
	s := e.stopped.Load()
	if s == nil {
		return nil
	}
	select {
	case <-s.over:
		return nil
	case <-cancel:
		return nil
	case <-e.down:
		return e.Err()
	}
}

// stopWithoutRoom stops writes if the last one has left no room for another. The caller holds the
// gate. Room is checked only after a write that has begun a new log, because only then can there be
// less.
func (e *Engine) stopWithoutRoom() {
	if !e.grown {
		return
	}
	e.grown = false
	e.checkBacklog(&e.behind, behindSublevels)
	if e.checkBacklog(&e.stopped, maxSublevels) {
		e.stalls.Add(1)
	}
}

// checkBacklog begins a backlog in current unless there is room or one has begun, and reports whether it did.
func (e *Engine) checkBacklog(current *atomic.Pointer[backlog], sublevels int32) bool {
	if current.Load() != nil || e.hasRoom(sublevels) {
		return false
	}
	current.Store(&backlog{since: time.Now(), over: make(chan struct{})})
	go e.endBacklog(current, sublevels)
	return true
}

// endBacklog waits until there is room, and then ends the current backlog.
func (e *Engine) endBacklog(current *atomic.Pointer[backlog], sublevels int32) {
	for !e.hasRoom(sublevels) {
		select {
		case <-time.After(lookAgain):
		case <-e.down:
			current.Store(nil) // from now on writes return the engine's error
			return
		}
	}
	close(current.Swap(nil).over)
}

func (e *Engine) hasRoom(sublevels int32) bool {
	e.life.RLock()
	defer e.life.RUnlock()
	if e.closed {
		return true // there are no more writes
	}
	m := e.db.Metrics()
	// Many sublevels in level 0 count only while Pebble is compacting. Otherwise they need no
	// compaction.
	compacting := m.Levels[0].Sublevels >= sublevels && m.Compact.NumInProgress > 0
	return m.MemTable.Size < maxTables*e.cfg.MemTable && !compacting
}
