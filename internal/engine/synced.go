package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"
)

// Pebble cannot tell a log that was deleted or shortened from one that was never written. A node would
// then start without writes and votes that it has acknowledged. So the engine records beside the
// database how far each log is synced: exactly when it is closed, and otherwise within recordDelay.

const (
	// syncedFile contains the name and the synced length of each log, padding, and a checksum. It has
	// the size of a sector, which disks write as a whole or not at all.
	syncedFile = "logs.sum"
	syncedSize = 512
	// maxRecordedLogs fit into syncedFile. Pebble needs no more than maxTables logs at a time.
	maxRecordedLogs = 12
	recordDelay     = time.Second
	// startMark is an entry of syncedFile while the database is being opened. Pebble may then remove
	// the last log, whose rows it has put into tables, before it has created the next.
	startMark = "start-in-progress"
)

// syncedLogs tracks the synced length of each log, and writes syncedFile.
type syncedLogs struct {
	e *Engine
	// writing is held while the file is written. A mutex would block virtual time.
	writing chan struct{}

	mu      sync.Mutex
	lengths map[string]int64 // by the base name of the log
	timer   *time.Timer      // writes the file; nil if it is up to date
	running bool             // changes are written; false before the engine is open and after it is closed
}

func newSyncedLogs(e *Engine) *syncedLogs {
	return &syncedLogs{e: e, writing: make(chan struct{}, 1), lengths: make(map[string]int64)}
}

// note records that the first length bytes of a log are on disk.
func (s *syncedLogs) note(path string, length int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lengths[filepath.Base(path)] = length
	if s.running && s.timer == nil {
		s.timer = time.AfterFunc(recordDelay, s.update)
	}
}

// forget removes a log that Pebble no longer needs. It ignores other files.
func (s *syncedLogs) forget(path string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.lengths, filepath.Base(path))
}

// start writes the file, and keeps it up to date until close.
func (s *syncedLogs) start() error {
	s.mu.Lock()
	s.running = true
	s.mu.Unlock()
	return s.write(true)
}

func (s *syncedLogs) update() {
	if err := s.write(true); err != nil {
		s.e.failed(err)
	}
}

// close writes the file for the last time. The database must be closed.
func (s *syncedLogs) close() error { return s.write(false) }

// write writes the file unless the engine has failed or is closed. keepRunning is false for the last
// call.
func (s *syncedLogs) write(keepRunning bool) error {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	s.mu.Lock()
	running, record := s.running, encodeSynced(s.lengths)
	if s.timer != nil {
		s.timer.Stop()
	}
	s.timer, s.running = nil, running && keepRunning
	s.mu.Unlock()
	if !running || s.e.Err() != nil {
		return nil
	}
	return s.e.overwrite(syncedFile, record)
}

func encodeSynced(lengths map[string]int64) []byte {
	// A longer name has a higher number.
	names := slices.SortedFunc(maps.Keys(lengths), func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	var text strings.Builder
	for _, name := range names[max(len(names)-maxRecordedLogs, 0):] {
		fmt.Fprintf(&text, "%s %d\n", name, lengths[name])
	}
	record := fmt.Appendf(nil, "%-*s", syncedSize-9, text.String())
	return fmt.Appendf(record, "%08x\n", crc32.Checksum(record, castagnoli))
}

func decodeSynced(record []byte) (map[string]int64, error) {
	lengths := make(map[string]int64)
	for fields := strings.Fields(string(record)); len(fields) >= 2; fields = fields[2:] {
		lengths[fields[0]], _ = strconv.ParseInt(fields[1], 10, 64) // the comparison below finds errors
	}
	if !bytes.Equal(record, encodeSynced(lengths)) {
		return nil, fmt.Errorf("%w: %s", ErrCorrupt, syncedFile)
	}
	return lengths, nil
}

// admitLogs checks the logs before the database is opened, and sets startMark if they are whole. There
// is nothing to check in a directory of a release that did not write syncedFile.
func (e *Engine) admitLogs(dir string) error {
	record, err := e.readSmall(syncedFile)
	if err != nil || len(record) == 0 {
		return err
	}
	lengths, err := decodeSynced(record)
	if err != nil {
		return err
	}
	_, interrupted := lengths[startMark]
	delete(lengths, startMark)
	if err := e.checkLogs(dir, lengths, interrupted); err != nil {
		return err
	}
	lengths[startMark] = 0
	return e.overwrite(syncedFile, encodeSynced(lengths))
}

// checkLogs returns ErrCorrupt if a log that the database needs is missing, or is shorter than its
// synced length. It changes no file. interrupted says that the last start did not finish.
func (e *Engine) checkLogs(dir string, lengths map[string]int64, interrupted bool) error {
	if logs, err := wal.Scan(wal.Dir{FS: e.cfg.FS, Dirname: dir}); err != nil || len(logs) == 0 && !interrupted {
		// An open database creates a log before it removes the last one. The record may not name that log yet.
		return cmp.Or(err, fmt.Errorf("%w: %s has no file *.log, in which acknowledged writes are kept", ErrCorrupt, dir))
	}
	probe := &lostLogs{FS: e.cfg.FS, dir: dir, lost: make(map[string]error)}
	for name, synced := range lengths {
		path := e.cfg.FS.PathJoin(dir, name)
		switch info, err := e.cfg.FS.Stat(path); {
		case errors.Is(err, fs.ErrNotExist):
			probe.lost[name] = fmt.Errorf("%w: %s is missing, and had %d bytes of acknowledged writes", ErrCorrupt, path, synced)
		case err != nil:
			return err
		case info.Size() < synced:
			probe.lost[name] = fmt.Errorf("%w: %s has %d bytes, and had %d bytes of acknowledged writes", ErrCorrupt, path, info.Size(), synced)
		}
	}
	if len(probe.lost) == 0 {
		return nil
	}
	// A log is no loss once its rows are in tables. Only Pebble knows that: it opens the logs that it needs.
	opts := e.options()
	opts.FS, opts.ReadOnly = probe, true
	db, err := pebble.Open(dir, opts)
	if err != nil {
		return cmp.Or(probe.needed, err)
	}
	return errors.Join(probe.needed, db.Close())
}

// lostLogs is a file system in which the lost logs are listed, and cannot be opened.
type lostLogs struct {
	vfs.FS
	dir    string
	lost   map[string]error // by base name
	needed error            // of the lost log that Pebble tried to open
}

func (l *lostLogs) List(dir string) ([]string, error) {
	names, err := l.FS.List(dir)
	if dir == l.dir {
		names = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(names, maps.Keys(l.lost)))))
	}
	return names, err
}

func (l *lostLogs) Open(path string, opts ...vfs.OpenOption) (vfs.File, error) {
	if err := l.lost[filepath.Base(path)]; err != nil {
		l.needed = err
		return nil, err
	}
	return l.FS.Open(path, opts...)
}

// Stat describes a lost log as an empty file. Pebble asks for the size of logs that it does not need.
func (l *lostLogs) Stat(path string) (vfs.FileInfo, error) {
	if l.lost[filepath.Base(path)] == nil {
		return l.FS.Stat(path)
	}
	empty, err := nowhere()
	if err != nil {
		return nil, err
	}
	defer empty.Close()
	return empty.Stat()
}
