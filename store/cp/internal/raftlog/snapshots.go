package raftlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Snapshots keeps the snapshots of a group on the engine's file system, so that disk faults in tests
// affect them, too. A snapshot is a copy of the state, or a marker. A marker stands for the state in
// the engine, and its only content is the index that this state must have applied.
//
// A file consists of a head, the content, and the CRC-32C of everything before it. The head consists
// of a magic, the length of a JSON raft.SnapshotMeta, the JSON itself, and the CRC-32C of these. A
// file is written under a temporary name, and renamed when it is complete and on disk. List reads
// only the heads. Open verifies the whole file before it returns the content.
type Snapshots struct {
	fs  vfs.FS
	dir string
	// checkWrite returns an error if the group may not write so many bytes.
	checkWrite func(bytes int) error

	newest  atomic.Uint64
	created atomic.Uint64 // counts the sinks, because two may write the same snapshot

	completed func(*raft.SnapshotMeta)
	damaged   func(error)
}

const (
	copyMagic      = "dialkvS2"
	markerMagic    = "dialkvM1"
	snapshotSuffix = ".snap"
	keptSnapshots  = 2
	maxMeta        = 1 << 20
)

// The names of the store's own files. It ignores all others, such as those that an archiver adds.
var (
	completedName  = regexp.MustCompile(`^\d+-\d+\.snap$`)
	unfinishedName = regexp.MustCompile(`^\w.*\.part$`)
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// OpenSnapshots opens the snapshots of a group and removes unfinished files. The store calls
// completed with each snapshot that is completed, and damaged when it finds a damaged one.
func OpenSnapshots(e *engine.Engine, group store.GroupID, completed func(*raft.SnapshotMeta), damaged func(error)) (*Snapshots, error) {
	dir, err := e.Folder(snapshotsFolder, fileName(group))
	if err != nil {
		return nil, err
	}
	s := &Snapshots{fs: e.FS(), dir: dir, completed: completed, damaged: damaged}
	s.checkWrite = func(bytes int) error { return e.CheckWrite(group, bytes) }
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("cp: snapshots: %w", err)
	}
	for _, name := range names {
		switch {
		case completedName.MatchString(name):
			e.Watch(s.Path(name))
		case unfinishedName.MatchString(name):
			if err := s.fs.Remove(s.Path(name)); err != nil {
				return nil, fmt.Errorf("cp: snapshots: %w", err)
			}
		}
	}
	return s, nil
}

// fileName returns a group's ID in the form that file names contain.
func fileName(group store.GroupID) string { return strings.ReplaceAll(group.String(), "/", "-") }

// Newest returns the index of the newest completed snapshot, or 0 if there is none.
func (s *Snapshots) Newest() uint64 { return s.newest.Load() }

// Path returns the path of a file in the folder of the snapshots.
func (s *Snapshots) Path(name string) string { return s.fs.PathJoin(s.dir, name) }

// names returns the names of the completed snapshots, newest first. Names begin with the index.
func (s *Snapshots) names() ([]string, error) {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("cp: snapshots: %w", err)
	}
	names = slices.DeleteFunc(names, func(n string) bool { return !completedName.MatchString(n) })
	slices.Sort(names)
	slices.Reverse(names)
	return names, nil
}

// Create begins a snapshot and returns a *Sink, which the caller must close or cancel.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	k := &Sink{store: s, sum: crc32.New(castagnoli), meta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%020d-%020d", index, term),
		Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex,
	}}
	k.part = s.Path(fmt.Sprintf("%s.%d.part", k.meta.ID, s.created.Add(1)))
	var err error
	if k.file, err = s.fs.Create(k.part, vfs.WriteCategoryUnspecified); err != nil {
		return nil, fmt.Errorf("cp: snapshot: %w", err)
	}
	return k, nil
}

// Sink writes one snapshot: a copy with Write and Close, or a marker with CloseAsMarker.
type Sink struct {
	store *Snapshots
	meta  raft.SnapshotMeta
	part  string // the temporary path of file
	file  vfs.File
	sum   hash.Hash32
	begun bool // the head was written
	done  bool
}

// ID returns the name under which the snapshot can be opened.
func (k *Sink) ID() string { return k.meta.ID }

// Write appends b to the content.
func (k *Sink) Write(b []byte) (int, error) {
	if err := k.begin(copyMagic); err != nil {
		return 0, err
	}
	if err := k.store.checkWrite(len(b)); err != nil {
		return 0, err
	}
	// A vfs.File may change the bytes that it writes, and these may belong to the engine.
	if err := k.write(bytes.Clone(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

// CloseAsMarker completes the snapshot as a marker, or cancels it. The state must be on disk up to the
// entry applied.
func (k *Sink) CloseAsMarker(applied uint64) error {
	err := k.begin(markerMagic)
	if err == nil {
		err = k.write(binary.BigEndian.AppendUint64(nil, applied))
	}
	if err != nil {
		return errors.Join(err, k.Cancel())
	}
	return k.Close()
}

// begin writes the head, unless the file has one.
func (k *Sink) begin(magic string) error {
	if k.begun {
		return nil
	}
	k.begun = true
	b, err := json.Marshal(k.meta)
	if err != nil {
		return fmt.Errorf("cp: snapshot: %w", err)
	}
	head := append(binary.BigEndian.AppendUint32([]byte(magic), uint32(len(b))), b...)
	return k.write(binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli)))
}

// write appends b to the file, and may change b.
func (k *Sink) write(b []byte) error {
	_, _ = k.sum.Write(b) // never fails
	if _, err := k.file.Write(b); err != nil {
		return fmt.Errorf("cp: snapshot: %w", err)
	}
	return nil
}

// Close completes the snapshot: it writes the checksum, syncs the file, renames it and syncs the
// folder. Then it removes old snapshots.
func (k *Sink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	err := k.begin(copyMagic)
	if err == nil {
		err = k.write(k.sum.Sum(nil))
	}
	if err == nil {
		err = k.file.Sync()
	}
	if err = errors.Join(err, k.file.Close()); err == nil {
		err = k.store.fs.Rename(k.part, k.store.Path(k.meta.ID+snapshotSuffix))
	}
	if err != nil {
		return fmt.Errorf("cp: snapshot: %w", errors.Join(err, k.store.fs.Remove(k.part)))
	}
	if err := k.store.syncDir(); err != nil {
		return err
	}
	k.store.NoteCompleted(k.meta.Index)
	k.store.completed(&k.meta)
	return k.store.reap()
}

// NoteCompleted raises Newest to index. A snapshot of the replica's own state may be completed after
// a newer one of its leader.
func (s *Snapshots) NoteCompleted(index uint64) {
	for {
		if old := s.newest.Load(); index <= old || s.newest.CompareAndSwap(old, index) {
			return
		}
	}
}

// Cancel drops the snapshot.
func (k *Sink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	return errors.Join(k.file.Close(), k.store.fs.Remove(k.part))
}

func (s *Snapshots) syncDir() error {
	dir, err := s.fs.OpenDir(s.dir)
	if err != nil {
		return fmt.Errorf("cp: snapshots: %w", err)
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// reap removes all but the newest keptSnapshots snapshots.
func (s *Snapshots) reap() error {
	names, err := s.names()
	if err != nil || len(names) <= keptSnapshots || mutant.InstallLateSnapshot {
		return err
	}
	for _, name := range names[keptSnapshots:] {
		if failed := s.fs.Remove(s.Path(name)); !errors.Is(failed, fs.ErrNotExist) { // another sink may come first
			err = errors.Join(err, failed)
		}
	}
	return err
}

// List returns the metadata of all snapshots, newest first.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	return s.list(func(snapshotHead) bool { return true })
}

// Copies returns the metadata of the snapshots that are no markers, newest first.
func (s *Snapshots) Copies() ([]*raft.SnapshotMeta, error) {
	return s.list(func(h snapshotHead) bool { return !h.marker })
}

func (s *Snapshots) list(wanted func(snapshotHead) bool) ([]*raft.SnapshotMeta, error) {
	names, err := s.names()
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, name := range names {
		switch h, err := s.stat(name); {
		case errors.Is(err, fs.ErrNotExist): // a newer snapshot was completed meanwhile
		case err != nil:
			return nil, err
		case wanted(h):
			metas = append(metas, h.meta)
		}
	}
	return metas, nil
}

func (s *Snapshots) stat(name string) (h snapshotHead, err error) {
	file, err := s.fs.Open(s.Path(name))
	if err != nil {
		return h, fmt.Errorf("cp: snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if h, err = readHead(file); err != nil {
		return h, s.bad(name, err)
	}
	return h, nil
}

// Content is the content of an open snapshot. It stays readable if the file is replaced or removed.
type Content struct {
	io.Reader
	Marker  bool
	Applied uint64 // of a marker: the last entry that the state must include

	close func() error
}

// Close closes the file. It may be called more than once.
func (c *Content) Close() error { return c.close() }

// Open verifies a whole snapshot and returns its content, which the caller must close.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, *Content, error) {
	name := id + snapshotSuffix
	file, err := s.fs.Open(s.Path(name))
	if err != nil {
		return nil, nil, fmt.Errorf("cp: snapshot: %w", err)
	}
	h, err := readHead(file)
	if err == nil {
		err = h.verify(file)
	}
	var applied [8]byte
	if err == nil && h.marker {
		err = readAt(file, applied[:], h.begin)
	}
	if err != nil {
		return nil, nil, errors.Join(s.bad(name, err), file.Close())
	}
	return h.meta, &Content{
		Reader: io.NewSectionReader(file, h.begin, h.meta.Size),
		Marker: h.marker, Applied: binary.BigEndian.Uint64(applied[:]), close: sync.OnceValue(file.Close),
	}, nil
}

// bad returns err with the path of the snapshot. If the snapshot is damaged, it also reports
// that: the log before the snapshot was removed, so the replica could not bring a late member up
// to date.
func (s *Snapshots) bad(name string, err error) error {
	err = fmt.Errorf("cp: snapshot %s: %w", s.Path(name), err)
	if errors.Is(err, engine.ErrCorrupt) {
		s.damaged(err)
	}
	return err
}

// snapshotHead is the decoded head of a snapshot file. The content begins at the offset begin and
// is meta.Size bytes long.
type snapshotHead struct {
	meta   *raft.SnapshotMeta
	marker bool
	begin  int64
}

func readHead(file vfs.File) (snapshotHead, error) {
	none := snapshotHead{}
	info, err := file.Stat()
	if err != nil {
		return none, err
	}
	fixed := make([]byte, len(copyMagic)+4)
	if err := readAt(file, fixed, 0); err != nil {
		return none, err
	}
	magic, size := string(fixed[:len(copyMagic)]), binary.BigEndian.Uint32(fixed[len(copyMagic):])
	if magic != copyMagic && magic != markerMagic || size > maxMeta {
		return none, fmt.Errorf("%w: not a snapshot", engine.ErrCorrupt)
	}
	head := make([]byte, len(fixed)+int(size)+4)
	if err := readAt(file, head, 0); err != nil {
		return none, err
	}
	text, sum := head[:len(head)-4], head[len(head)-4:]
	if binary.BigEndian.Uint32(sum) != crc32.Checksum(text, castagnoli) {
		return none, fmt.Errorf("%w: the checksum of the head does not match", engine.ErrCorrupt)
	}
	h := snapshotHead{meta: new(raft.SnapshotMeta), marker: magic == markerMagic, begin: int64(len(head))}
	if err := json.Unmarshal(text[len(fixed):], h.meta); err != nil {
		return none, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	if h.meta.Size = info.Size() - 4 - h.begin; h.meta.Size < 0 {
		return none, fmt.Errorf("%w: the file is truncated", engine.ErrCorrupt)
	}
	return h, nil
}

// verify reads the whole file and compares the checksum.
func (h snapshotHead) verify(file vfs.File) error {
	sum, want, end := crc32.New(castagnoli), make([]byte, 4), h.begin+h.meta.Size
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, end)); err != nil {
		return err
	}
	if err := readAt(file, want, end); err != nil {
		return err
	}
	if binary.BigEndian.Uint32(want) != sum.Sum32() {
		return fmt.Errorf("%w: the checksum does not match", engine.ErrCorrupt)
	}
	return nil
}

func readAt(file vfs.File, b []byte, at int64) error {
	n, err := file.ReadAt(b, at)
	switch {
	case n == len(b):
		return nil
	case err == nil, errors.Is(err, io.EOF):
		return fmt.Errorf("%w: the file is truncated", engine.ErrCorrupt)
	}
	return err
}
