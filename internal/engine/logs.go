package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// A log is synced fastest if it overwrites an earlier one. Pebble would keep six logs for reuse, and preallocate
// each with the size of a memtable, however little is written. So the engine does both itself, and the space of
// the logs follows the write rate:
//
//   - A log is preallocated in steps, as it grows.
//   - The logs of the last logPeriod are kept for reuse, and at least one.
//   - The memtables are flushed early if their logs hold more than logPeriod of writes at the current rate.

const (
	logPeriod = 3 * reclaimEvery
	// A log is preallocated beyond its end by its own length, within these limits.
	minLogStep = 16 << 10
	maxLogStep = 4 << 20
	// Logs are not flushed early while they have less than minEarlyFlush, or than one in earlyFlushShare of the
	// bytes of the tables. Small flushes would make a large database compact more often.
	minEarlyFlush   = 8 << 20
	earlyFlushShare = 4
)

// noRecycling is a cleaner that deletes files, and makes Pebble hand over each obsolete log. Pebble reuses no log
// if its cleaner is an archiver. The methods of DeleteCleaner hide those of the archiver, which is embedded deeper.
type noRecycling struct {
	pebble.DeleteCleaner
	archiver
}

type archiver struct{ pebble.ArchiveCleaner }

// logFile describes the file of a log.
type logFile struct {
	path   string
	begun  time.Time
	length int64 // of the file, which may have held a longer log before
	used   int64 // by this log; set when it is closed
}

// logPool decides which obsolete logs are kept for reuse. It does not touch the disk.
type logPool struct {
	mu     sync.Mutex
	live   map[string]*logFile // logs that may be kept when they become obsolete, by their path
	spares []*logFile          // the newest is last
}

// add registers a new log in a file that has the given length.
func (p *logPool) add(path string, length int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.live[path] = &logFile{path: path, begun: time.Now(), length: length}
}

// noteClosed records how many bytes were written to a log.
func (p *logPool) noteClosed(path string, used int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f := p.live[path]; f != nil {
		f.used = used
		f.length = max(f.length, used)
	}
}

// retire takes a file that Pebble no longer needs, and returns the paths to remove. A log that has used less
// than half of its file is not kept.
func (p *logPool) retire(path string) (remove []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f := p.live[path]
	delete(p.live, path)
	if f == nil || 2*f.used < f.length {
		remove = append(remove, path)
	} else {
		p.spares = append(p.spares, f)
	}
	for f != nil && len(p.spares) > 1 && (len(p.spares) > maxTables || time.Since(p.spares[0].begun) > logPeriod) {
		remove = append(remove, p.spares[0].path)
		p.spares = slices.Delete(p.spares, 0, 1)
	}
	return remove
}

// take returns the newest spare log, or nil.
func (p *logPool) take() *logFile {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.spares) == 0 {
		return nil
	}
	f := p.spares[len(p.spares)-1]
	p.spares = p.spares[:len(p.spares)-1]
	return f
}

// drain returns the paths of all spare logs, for removal. None of the logs that exist now will be kept.
func (p *logPool) drain() (remove []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.spares {
		remove = append(remove, f.path)
	}
	p.spares = nil
	clear(p.live)
	return remove
}

// flushIfSlow is called once in each round of the reclaimer, with the bytes that were committed during the round.
func (e *Engine) flushIfSlow(ctx context.Context, recent uint64) error {
	m := e.db.Metrics()
	tables := uint64(m.Total().TablesSize) + m.BlobFiles.LiveSize
	limit := max(minEarlyFlush, tables/earlyFlushShare, recent*uint64(logPeriod/reclaimEvery))
	if m.WAL.Size < limit || m.Flush.NumInProgress > 0 || e.shortOfSpace() {
		return nil
	}
	return e.flush(ctx)
}
