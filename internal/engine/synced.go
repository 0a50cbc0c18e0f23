package engine

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Pebble cannot tell a log that was deleted or shortened from one that was never written, nor damage near
// the end of a log from a torn write. So the engine records the length and the checksum of the synced part
// of each log. It writes the record after each sync of a log, before any write is acknowledged, so the
// record is exact after a stop or a kill. It syncs the record only when that names a new log, and otherwise
// within recordDelay. After a power cut the record may therefore be behind the logs, but never ahead.

const (
	// syncedFile contains a line with the name and the prefix of each log, padding, and a checksum. It has
	// the size of a sector, which disks write as a whole or not at all.
	syncedFile = "wal.sum"
	syncedSize = 512
	// lengthsFile is the syncedFile in data directories of early releases. Its lines have no checksums.
	lengthsFile = "logs.sum"
	// maxRecordedLogs fit into syncedFile. Pebble needs no more than maxTables logs at a time.
	maxRecordedLogs = 12
	recordDelay     = time.Second
)

// prefix describes the first bytes of a file.
type prefix struct {
	length int64
	sum    uint32 // CRC-32C
	noSum  bool   // only the length is known
}

// extend returns the prefix that ends with b.
func (p prefix) extend(b []byte) prefix {
	return prefix{length: p.length + int64(len(b)), sum: crc32.Update(p.sum, castagnoli, b)}
}

// check returns ErrCorrupt unless a file begins with the prefix.
func (p prefix) check(disk vfs.FS, path string) error {
	f, err := disk.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Damaged(path, "is missing, and had %d bytes of acknowledged writes", p.length)
	}
	if err != nil {
		return err
	}
	read := crc32.New(castagnoli)
	switch n, err := io.CopyN(read, f, p.length); {
	case err == io.EOF:
		return errors.Join(Damaged(path, "has %d bytes, and had %d bytes of acknowledged writes", n, p.length), f.Close())
	case err == nil && !p.noSum && read.Sum32() != p.sum:
		return errors.Join(Damaged(path, "has changed within its %d bytes of acknowledged writes", p.length), f.Close())
	default:
		return errors.Join(err, f.Close())
	}
}

// syncedLogs tracks the synced prefix of each log, and writes syncedFile. Its locks are channels, because
// they are held while it waits for the disk, and a mutex would block virtual time.
type syncedLogs struct {
	e       *Engine
	syncing chan struct{} // held while the file is synced or closed; taken before writing

	writing chan struct{}     // guards the rest
	logs    map[string]prefix // by the base name of the log
	file    vfs.File          // nil before the engine is open and after it is closed
	timer   *time.Timer       // syncs the file; nil if it is on disk
}

func newSyncedLogs(e *Engine) *syncedLogs {
	return &syncedLogs{e: e, syncing: make(chan struct{}, 1), writing: make(chan struct{}, 1), logs: make(map[string]prefix)}
}

// start replaces the record of the last process, whose logs must be in tables.
func (s *syncedLogs) start() error {
	if err := s.e.Err(); err != nil {
		return err // Pebble has not noticed, and the logs may still be needed
	}
	if err := s.e.overwrite(syncedFile, encodeSynced(nil)); err != nil {
		return err
	}
	f, err := s.e.cfg.FS.OpenReadWrite(s.e.Path(syncedFile), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	s.writing <- struct{}{}
	s.file = f
	<-s.writing
	return nil
}

// note records that a prefix of a log is on disk.
func (s *syncedLogs) note(path string, synced prefix) error {
	isNew, err := s.write(s.e.cfg.FS.PathBase(path), synced)
	if isNew && err == nil {
		return s.sync()
	}
	return err
}

// write writes the record with the prefix of a log, and reports whether it names the log for the first time.
func (s *syncedLogs) write(name string, synced prefix) (isNew bool, err error) {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if s.file == nil {
		return false, nil
	}
	_, known := s.logs[name]
	s.logs[name] = synced
	if s.timer == nil {
		s.timer = time.AfterFunc(recordDelay, func() { _ = s.e.checked(s.sync()) })
	}
	_, err = s.file.WriteAt(encodeSynced(s.logs), 0)
	return !known, err
}

// sync syncs the file, unless it is closed.
func (s *syncedLogs) sync() error {
	s.syncing <- struct{}{}
	defer func() { <-s.syncing }()
	if f := s.stopTimer(); f != nil {
		return f.SyncData()
	}
	return nil
}

// stopTimer cancels the next sync, and returns the file.
func (s *syncedLogs) stopTimer() vfs.File {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	return s.file
}

// forget removes a log that Pebble no longer needs. It ignores other files.
func (s *syncedLogs) forget(path string) {
	s.writing <- struct{}{}
	defer func() { <-s.writing }()
	delete(s.logs, s.e.cfg.FS.PathBase(path))
}

// close closes the file, and syncs it first unless the engine has failed. The database must be closed.
func (s *syncedLogs) close() (err error) {
	s.syncing <- struct{}{}
	defer func() { <-s.syncing }()
	f := s.stopTimer()
	if f == nil {
		return nil
	}
	s.writing <- struct{}{}
	s.file = nil
	<-s.writing
	if s.e.Err() == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close())
}

// sumLength is the length of the checksum at the end of syncedFile: eight digits and a line feed.
const sumLength = 9

func encodeSynced(logs map[string]prefix) []byte {
	// A longer name has a higher number.
	names := slices.SortedFunc(maps.Keys(logs), func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	record := make([]byte, 0, syncedSize)
	for _, name := range names[max(len(names)-maxRecordedLogs, 0):] {
		record = fmt.Appendf(record, "%s %d %08x\n", name, logs[name].length, logs[name].sum)
	}
	return appendSum(append(record, strings.Repeat(" ", syncedSize-sumLength-len(record))...))
}

func appendSum(b []byte) []byte { return fmt.Appendf(b, "%08x\n", crc32.Checksum(b, castagnoli)) }

// decodeSynced decodes syncedFile or lengthsFile. It returns false if the record is damaged.
func decodeSynced(record []byte) (logs map[string]prefix, ok bool) {
	lines := slices.Clip(record[:max(len(record)-sumLength, 0)])
	if !slices.Equal(record, appendSum(lines)) {
		return nil, false
	}
	logs = make(map[string]prefix)
	for line := range strings.Lines(string(lines)) {
		var name string
		var p prefix
		fields, _ := fmt.Sscanf(line, "%s %d %x", &name, &p.length, &p.sum) // the padding has no field
		if p.noSum = fields < 3; isLog(name) {
			logs[name] = p
		}
	}
	return logs, true
}

func isLog(path string) bool { return strings.HasSuffix(path, ".log") }

// adoptLengths renames lengthsFile, if there is one, to syncedFile. The release that has written it would
// refuse the directory if this start is interrupted while there is no log.
func (e *Engine) adoptLengths() error {
	if _, err := e.cfg.FS.Stat(e.Path(lengthsFile)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := e.cfg.FS.Rename(e.Path(lengthsFile), e.Path(syncedFile)); err != nil {
		return err
	}
	return e.SyncFolder()
}

// recordedLogs returns the prefixes of the logs that the last process has recorded, or nil if there is no
// record. lengthsFile exists only if an earlier release has run since syncedFile was written.
func (e *Engine) recordedLogs() (map[string]prefix, error) {
	for _, name := range []string{lengthsFile, syncedFile} {
		record, err := e.readSmall(name)
		if err != nil {
			return nil, err
		}
		if len(record) == 0 {
			continue
		}
		logs, ok := decodeSynced(record)
		if !ok {
			return nil, damagedSums(e.Path(name))
		}
		return logs, nil
	}
	return nil, nil
}
