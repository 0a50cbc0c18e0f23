package engine

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/dialkv/dialkv/internal/sys/wake"
)

// compactions decides when Pebble may compact. Pebble's own scheduler wakes the process ten times a
// second for as long as a database is open. This one does so only while a compaction waits.
type compactions struct {
	db      pebble.DBForCompaction
	waiting chan struct{} // has room for one; filled when a compaction was refused
	// failed is closed when the engine has failed. Pebble would repeat a compaction that cannot read its
	// tables at once, and forever.
	failed  <-chan struct{}
	stop    chan struct{}
	stopped chan struct{}

	mu      sync.Mutex
	running int
	closed  bool
}

// grantEvery is how often a waiting compaction is tried again. Pebble does not report every change
// of the number of compactions that may run.
const grantEvery = 100 * time.Millisecond

func newCompactions() *compactions {
	return &compactions{waiting: make(chan struct{}, 1), stop: make(chan struct{}), stopped: make(chan struct{})}
}

func (c *compactions) Register(_ int, db pebble.DBForCompaction) {
	c.db = db
	go func() {
		defer close(c.stopped)
		for {
			select {
			case <-c.waiting:
				c.grant()
			case <-c.stop:
				return
			}
		}
	}()
}

// Unregister returns when no further compaction can begin. It may be called again.
func (c *compactions) Unregister() {
	c.mu.Lock()
	if !c.closed {
		c.closed = true
		close(c.stop)
	}
	c.mu.Unlock()
	<-c.stopped
}

func (c *compactions) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	if c.reserve() {
		return true, c
	}
	c.UpdateGetAllowedWithoutPermission()
	return false, nil
}

// UpdateGetAllowedWithoutPermission wakes the goroutine that starts waiting compactions.
func (c *compactions) UpdateGetAllowedWithoutPermission() {
	wake.Notify(c.waiting)
}

// reserve counts one more running compaction, if the database allows it.
func (c *compactions) reserve() bool {
	if wake.Closed(c.failed) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || c.running >= c.db.GetAllowedWithoutPermission() {
		return false
	}
	c.running++
	return true
}

// grant starts compactions until none waits.
func (c *compactions) grant() {
	again := time.NewTicker(grantEvery)
	defer again.Stop()
	for {
		for c.reserve() {
			// Schedule runs the compaction that GetWaitingCompaction has picked.
			if waits, _ := c.db.GetWaitingCompaction(); !waits || !c.db.Schedule(c) {
				c.release()
				return
			}
		}
		select {
		case <-again.C:
		case <-c.waiting:
		case <-c.stop:
			return
		}
	}
}

// Done records that a compaction has ended. Pebble then requests the next one itself, unless an
// earlier request was refused. In that case grant starts it.
func (c *compactions) Done() {
	c.release()
	c.UpdateGetAllowedWithoutPermission()
}

func (c *compactions) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
}

func (*compactions) Started()                                          {}
func (*compactions) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (*compactions) CumulativeStats(pebble.CompactionGrantHandleStats) {}
