package engine

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/dialkv/dialkv/internal/observe/window"
)

// Progress returns a number that grows whenever the disk completes a write or sync of a log, or of
// a table that is flushed or compacted. It stops growing if the disk does not answer, but not if
// the disk is only slow.
func (e *Engine) Progress() uint64 { return e.progress.Load() }

// SyncTimes returns how many syncs of the log have completed, and their total duration. Unlike Figures, it is cheap.
func (e *Engine) SyncTimes() (count int64, total time.Duration) {
	e.syncTimes.mu.Lock()
	defer e.syncTimes.mu.Unlock()
	return e.syncTimes.count, e.syncTimes.total
}

// hungSync is the duration from which a single sync shows that the disk is slow.
const hungSync = time.Second

// RecentSync returns how long a sync of the log takes now. That is the shorter of the last two syncs, so that a single
// slow one does not count, or the time for which the current one has hung. It returns 0 if there was none since a time.
func (e *Engine) RecentSync(since time.Time) time.Duration {
	s := &e.syncTimes
	s.mu.Lock()
	defer s.mu.Unlock()
	if pending := time.Since(s.pendingSince); !s.pendingSince.IsZero() && pending >= hungSync {
		return pending
	}
	last, previous := s.latest[0], s.latest[1]
	if last.ended.Before(since) {
		return 0
	}
	return min(last.took, previous.took)
}

type syncTimes struct {
	mu    sync.Mutex
	count int64
	total time.Duration

	latest       [16]finishedSync // newest first
	pendingSince time.Time        // zero between syncs
}

type finishedSync struct {
	ended time.Time
	took  time.Duration
}

// minSyncs is the number of recent syncs from which their mean says something about the disk.
const minSyncs = 3

// mean returns the mean duration of the latest syncs within window.Length, or 0 if there are fewer than minSyncs. It
// leaves out the slowest one. A mean over a period would hide a disk that has become slow, because a fast disk
// completes far more syncs.
func (s *syncTimes) mean() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	var sum, slowest time.Duration
	count := 0
	for _, sync := range s.latest {
		if time.Since(sync.ended) <= window.Length {
			sum += sync.took
			slowest = max(slowest, sync.took)
			count++
		}
	}
	if count < minSyncs {
		return 0
	}
	return (sum - slowest) / time.Duration(count-1)
}

// begin records the start of a sync, and returns its time.
func (s *syncTimes) begin() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pendingSince = time.Now()
	return s.pendingSince
}

// end records the end of a sync.
func (s *syncTimes) end(began time.Time) {
	now := time.Now()
	took := now.Sub(began)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.count++
	s.total += took
	copy(s.latest[1:], s.latest[:])
	s.latest[0] = finishedSync{ended: now, took: took}
	s.pendingSince = time.Time{}
}

// counted is a file whose finished writes and syncs count as progress.
type counted struct {
	vfs.File
	e *Engine
}

// count wraps a new file, so that its writes and syncs count as progress. If f is nil, it returns
// nil.
func (e *Engine) count(f vfs.File) vfs.File {
	if f == nil {
		return nil
	}
	return counted{f, e}
}

func (f counted) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	return n, f.did(err)
}

func (f counted) Sync() error     { return f.did(f.File.Sync()) }
func (f counted) SyncData() error { return f.did(f.File.SyncData()) }

func (f counted) SyncTo(length int64) (full bool, err error) {
	full, err = f.File.SyncTo(length)
	return full, f.did(err)
}

func (f counted) did(err error) error {
	if err == nil {
		f.e.progress.Add(1)
	}
	return err
}
