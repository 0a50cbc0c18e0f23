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
	"slices"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// Snapshots is a raft.SnapshotStore on the engine's file system, so that disk faults in tests
// affect snapshots, too. A file consists of a head, the content, and the CRC-32C of everything
// before it. The head consists of a magic, the length of a JSON raft.SnapshotMeta, the JSON itself,
// and the CRC-32C of these. A file is written under a temporary name, and renamed when it is
// complete and on disk. List reads only the heads. Open verifies the whole file before Raft gets
// its content.
type Snapshots struct {
	fs  vfs.FS
	dir string

	newest atomic.Uint64

	completed func(*raft.SnapshotMeta)
	damaged   func(error)
}

var _ raft.SnapshotStore = (*Snapshots)(nil)

const (
	snapshotMagic  = "dialkvS2"
	snapshotSuffix = ".snap"
	keptSnapshots  = 2
	maxMeta        = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// OpenSnapshots opens the snapshots of a group and removes unfinished files. The store calls
// completed with each snapshot that is completed, and damaged when it finds a damaged one.
func OpenSnapshots(e *engine.Engine, group store.GroupID, completed func(*raft.SnapshotMeta), damaged func(error)) (*Snapshots, error) {
	dir, err := e.Folder("snapshots", fileName(group))
	if err != nil {
		return nil, err
	}
	s := &Snapshots{fs: e.FS(), dir: dir, completed: completed, damaged: damaged}
	names, err := s.fs.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("cp: snapshots: %w", err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, snapshotSuffix) {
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
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasSuffix(n, snapshotSuffix) })
	slices.Sort(names)
	slices.Reverse(names)
	return names, nil
}

// Create begins a snapshot. Raft closes or cancels the sink.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%020d-%020d", index, term),
		Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex,
	}
	b, err := json.Marshal(meta)
	if err != nil {
		return nil, fmt.Errorf("cp: snapshot: %w", err)
	}
	file, err := s.fs.Create(s.Path(meta.ID+".part"), vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("cp: snapshot: %w", err)
	}
	k := &Sink{store: s, meta: meta, file: file, sum: crc32.New(castagnoli)}
	head := append(binary.BigEndian.AppendUint32([]byte(snapshotMagic), uint32(len(b))), b...)
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli))
	if _, err := k.Write(head); err != nil {
		return nil, errors.Join(err, k.Cancel())
	}
	return k, nil
}

// Sink writes one snapshot.
type Sink struct {
	store *Snapshots
	meta  raft.SnapshotMeta
	file  vfs.File
	sum   hash.Hash32
	done  bool
}

// Meta describes the snapshot.
func (k *Sink) Meta() *raft.SnapshotMeta { return &k.meta }

// ID returns the name under which the snapshot can be opened.
func (k *Sink) ID() string { return k.meta.ID }

// Write appends b to the content.
func (k *Sink) Write(b []byte) (int, error) {
	// The checksum includes b even if the write fails, because the snapshot is then dropped.
	_, _ = k.sum.Write(b)
	// A vfs.File may change the bytes that it writes, and these may belong to the engine.
	n, err := k.file.Write(bytes.Clone(b))
	if err != nil {
		return n, fmt.Errorf("cp: snapshot: %w", err)
	}
	return n, nil
}

// Sync makes the data written so far durable. It need not do so for the file's metadata, such as
// its length: Close does.
func (k *Sink) Sync() error {
	if err := k.file.SyncData(); err != nil {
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
	_, err := k.file.Write(binary.BigEndian.AppendUint32(nil, k.sum.Sum32()))
	if err == nil {
		err = k.file.Sync()
	}
	if err = errors.Join(err, k.file.Close()); err != nil {
		return fmt.Errorf("cp: snapshot: %w", err)
	}
	part := k.store.Path(k.meta.ID + ".part")
	if err := k.store.fs.Rename(part, k.store.Path(k.meta.ID+snapshotSuffix)); err != nil {
		return fmt.Errorf("cp: snapshot: %w", err)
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
	return errors.Join(k.file.Close(), k.store.fs.Remove(k.store.Path(k.meta.ID+".part")))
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
		err = errors.Join(err, s.fs.Remove(s.Path(name)))
	}
	return err
}

// List returns the metadata of all snapshots, newest first.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.names()
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, name := range names {
		meta, err := s.stat(name)
		if err != nil {
			return nil, err
		}
		metas = append(metas, meta)
	}
	return metas, nil
}

func (s *Snapshots) stat(name string) (meta *raft.SnapshotMeta, err error) {
	file, err := s.fs.Open(s.Path(name))
	if err != nil {
		return nil, fmt.Errorf("cp: snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	h, err := readHead(file)
	if err != nil {
		return nil, s.bad(name, err)
	}
	return h.meta, nil
}

// Open verifies a whole snapshot and returns its content.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	name := id + snapshotSuffix
	file, err := s.fs.Open(s.Path(name))
	if err != nil {
		return nil, nil, fmt.Errorf("cp: snapshot: %w", err)
	}
	h, err := readHead(file)
	if err == nil {
		err = h.verify(file)
	}
	if err != nil {
		return nil, nil, errors.Join(s.bad(name, err), file.Close())
	}
	return h.meta, section{io.NewSectionReader(file, h.begin, h.meta.Size), file}, nil
}

// bad returns err with the name of the snapshot. If the snapshot is damaged, it also reports
// that: the log before the snapshot was removed, so the replica could not bring a late member up
// to date.
func (s *Snapshots) bad(name string, err error) error {
	err = fmt.Errorf("cp: snapshot %s: %w", name, err)
	if errors.Is(err, engine.ErrCorrupt) {
		s.damaged(err)
	}
	return err
}

// section is the content of a snapshot file.
type section struct {
	io.Reader
	io.Closer
}

// snapshotHead is the decoded head of a snapshot file. The content begins at the offset begin and
// is meta.Size bytes long.
type snapshotHead struct {
	meta  *raft.SnapshotMeta
	begin int64
}

func readHead(file vfs.File) (snapshotHead, error) {
	none := snapshotHead{}
	info, err := file.Stat()
	if err != nil {
		return none, err
	}
	fixed := make([]byte, len(snapshotMagic)+4)
	if err := readAt(file, fixed, 0); err != nil {
		return none, err
	}
	size := binary.BigEndian.Uint32(fixed[len(snapshotMagic):])
	if string(fixed[:len(snapshotMagic)]) != snapshotMagic || size > maxMeta {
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
	h := snapshotHead{meta: new(raft.SnapshotMeta), begin: int64(len(head))}
	if err := json.Unmarshal(text[len(fixed):], h.meta); err != nil {
		return none, fmt.Errorf("%w: %w", engine.ErrCorrupt, err)
	}
	if h.meta.Size = info.Size() - 4 - h.begin; h.meta.Size < 0 {
		return none, fmt.Errorf("%w: the file is cut short", engine.ErrCorrupt)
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
		return fmt.Errorf("%w: the file is cut short", engine.ErrCorrupt)
	}
	return err
}
