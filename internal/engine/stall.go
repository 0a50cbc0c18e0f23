package engine

import (
	"fmt"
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
	lookAgain    = 10 * time.Millisecond
	// stopPatience is how long writes may be stopped before Admit refuses new ones.
	stopPatience = time.Second
)

// stop is a period in which writes are stopped, because the disk works but cannot keep up.
type stop struct {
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
	if e.hasRoom() {
		return
	}
	e.stalls.Add(1)
	s := &stop{since: time.Now(), over: make(chan struct{})}
	e.stopped.Store(s)
	go e.resume(s)
}

// resume waits until there is room, and then lets writes continue.
func (e *Engine) resume(s *stop) {
	for !e.hasRoom() {
		select {
		case <-time.After(lookAgain):
		case <-e.down:
			e.stopped.Store(nil) // from now on writes return the engine's error
			return
		}
	}
	e.stopped.Store(nil)
	close(s.over)
}

func (e *Engine) hasRoom() bool {
	e.life.RLock()
	defer e.life.RUnlock()
	if e.closed {
		return true // there are no more writes
	}
	m := e.db.Metrics()
	// Many sublevels in level 0 count only while Pebble is compacting. Otherwise they need no
	// compaction.
	compacting := m.Levels[0].Sublevels >= maxSublevels && m.Compact.NumInProgress > 0
	return m.MemTable.Size < maxTables*e.cfg.MemTable && !compacting
}
