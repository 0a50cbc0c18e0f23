// Package feed serves the watches of a replica, on cp and ap alike, so that a write costs only its own watchers.
//
// A [Feed] is a [Cursor] in the log of the replica with a set of key ranges. One feed serves all watches that
// a client has of a group, and a [Watch] is a feed with one range. Nothing is queued for a feed, so a slow one
// only falls behind.
//
// A feed that has read everything parks at the [Hub] of its replica. The hub reads each write once, looks its
// key up in an index, and wakes the feeds that have it. It also tells them how far they may skip.
package feed

import (
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/feed/keyindex"
	"github.com/dialkv/dialkv/internal/sys/stall"
	"github.com/dialkv/dialkv/store"
)

// A Read of a Cursor ends when it has reached one of these limits.
const (
	BatchChanges = 256
	BatchBytes   = 1 << 20 // of log entries; a single one may be larger
	// ChangeBytes limits the size of the changes, unless there is only one. No budget counts them until they are sent. A
	// message with them takes a second at 256 kbit/s.
	ChangeBytes = 2 * stall.Large
)

// FarBehind is the number of entries by which a cursor may lag before each Read needs a turn of the engine. Otherwise
// thousands of watches that catch up would all be runnable, and every other request would wait for them.
const FarBehind = 1024

// Batch collects the changes of one Read.
type Batch struct {
	Changes []contract.Change
	size    int // of Changes
	read    int // bytes of log entries
}

// Fits reports whether a change with the events may be added.
func (b *Batch) Fits(events []store.Event) bool {
	return len(b.Changes) == 0 || b.size+keyindex.Size(events) <= ChangeBytes
}

// Add adds a change.
func (b *Batch) Add(c contract.Change) {
	b.Changes = append(b.Changes, c)
	b.size += keyindex.Size(c.Events)
}

// Pass counts n bytes of the log.
func (b *Batch) Pass(n int) { b.read += n }

// Full reports whether the batch has reached a limit.
func (b *Batch) Full() bool {
	return len(b.Changes) >= BatchChanges || b.size >= ChangeBytes || b.read >= BatchBytes
}

// Cursor is a position in the log of a replica. Its methods wait for nothing but a turn at large rows, and it
// holds no resources between two calls. One goroutine at a time may use it.
type Cursor interface {
	// Read moves forward, at most to the index until, and returns the changes that pass the filter. next is
	// closed when there is more to read. An error ends the cursor, after the changes that come with it.
	Read(f Filter, until uint64) (changes []contract.Change, next <-chan struct{}, err error)
	// Limit makes each Read ask allow before it reads a large row. If allow returns false, Read ends before that row.
	Limit(allow func(size int) bool)
	// Index returns the index of the last entry that was passed. Only indexes of one replica can be compared.
	Index() uint64
	// Opened returns the index of the latest entry when the cursor was opened. From there on, two cursors with
	// the same index have passed the same writes, wherever they began.
	Opened() uint64
	// Passed returns the Revision that Progress would return.
	Passed() uint64
	// Position returns the position, for SkipTo.
	Position() Position
	// SkipTo moves to the later position of another cursor. Both must have reached their Opened.
	SkipTo(Position)
	// Progress returns the position as a change without events. It returns Unavailable if the replica cannot
	// prove that it learns of changes.
	Progress() (contract.Change, error)
}

// Position is the position of a Cursor. It is immutable.
type Position struct {
	Index uint64
	State any // belongs to the kind of replica
}

// Filter selects the keys whose changes a Cursor returns.
type Filter interface {
	Matches(key string) bool
	// Overlaps is called with a prefix that was deleted without a list of its keys. If it returns true, the
	// cursor ends with Compacted.
	Overlaps(prefix string) bool
}

// More is the closed channel that Read returns if it has not reached the latest entry.
var More = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()
