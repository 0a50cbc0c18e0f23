package engine

import (
	"bytes"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/store"
)

// A full disk fails the engine, and deleting rows takes space before it frees any. So those who add much
// data must stop early. Reserve says when, LimitWrites stops the writes of one group, and the ballast lets
// the engine start again if the disk has become full nevertheless.

const (
	// maxCompaction is about the size of the largest compaction: level 0 and the level below it.
	maxCompaction = 1 << 30
	// The reserve of a large database is one in reserveShare of its bytes, for rows that are replaced.
	reserveShare = 8

	ballastFile   = "ballast"
	ballastTables = 3 // memtables
)

// allKeys covers the rows of all groups.
var allKeys = keyRange{[]byte{0}, bytes.Repeat([]byte{0xff}, groupPrefixSize+1)}

// DiskSpace returns the size and the free space of the engine's disk.
func (e *Engine) DiskSpace() Disk {
	usage, err := e.cfg.FS.GetDiskUsage(e.cfg.Dir)
	if err != nil {
		return Disk{}
	}
	return Disk{usage.UsedBytes + usage.AvailBytes, usage.AvailBytes}
}

// Reserve returns how much free space the engine needs to flush its memtables and to compact its tables.
// It does not read the disk.
func (e *Engine) Reserve() uint64 {
	e.life.RLock()
	defer e.life.RUnlock()
	if e.closed {
		return 0
	}
	tables, _ := e.db.EstimateDiskUsage(allKeys.lo, allKeys.hi) // fails only for an empty range
	return maxTables*e.cfg.MemTable + max(min(tables, maxCompaction), tables/reserveShare)
}

// shortOfSpace reports whether the disk has less free space than the reserve.
func (e *Engine) shortOfSpace() bool {
	disk := e.DiskSpace()
	return disk.Total > 0 && disk.Free < e.Reserve()
}

// writeLimits holds the functions of LimitWrites.
type writeLimits struct {
	mu      sync.Mutex
	byGroup map[uint64]func(bytes int) error // by spaceHash.group
}

func (l *writeLimits) check(id spaceHash, bytes int) error {
	l.mu.Lock()
	check := l.byGroup[id.group]
	l.mu.Unlock()
	if check == nil {
		return nil
	}
	return check(bytes)
}

// LimitWrites passes the size of each batch of a group to check, until lift is called. If check returns
// an error, the commit returns it and writes nothing, and the engine does not fail. All commits wait for
// check. After one refusal it must refuse all batches, because their writers may rely on the earlier ones.
func (e *Engine) LimitWrites(group store.GroupID, check func(bytes int) error) (lift func()) {
	l, id := &e.limits, e.Space(group, 0).hash.group
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byGroup == nil {
		l.byGroup = make(map[uint64]func(int) error)
	}
	l.byGroup[id] = check
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.byGroup, id)
	}
}

// CheckWrite applies the limit of a group to a write to a file beside the database.
func (e *Engine) CheckWrite(group store.GroupID, bytes int) error {
	return e.limits.check(e.Space(group, 0).hash, bytes)
}

// BallastSize returns how many bytes KeepBallast takes.
func (e *Engine) BallastSize() uint64 { return ballastTables * e.cfg.MemTable }

// KeepBallast allocates a file that the next Open deletes, so that it has space to write to tables what
// is in the logs. The file takes no space on systems that cannot preallocate it.
func (e *Engine) KeepBallast() error {
	f, err := e.files.FS.Create(e.Path(ballastFile), vfs.WriteCategoryUnspecified) // not watched: anybody may delete it
	if err != nil {
		return fmt.Errorf("engine: ballast: %w", err)
	}
	if err := errors.Join(f.Preallocate(0, int64(e.BallastSize())), f.Close()); err != nil {
		e.DropBallast()
		return fmt.Errorf("engine: ballast: %w", err)
	}
	return nil
}

// DropBallast deletes the file of KeepBallast, if there is one.
func (e *Engine) DropBallast() {
	_ = e.cfg.FS.Remove(e.Path(ballastFile)) // a file that stays only takes space
}
