//go:build !js

package raftlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// boltLock is how long opening a file waits for another process that has locked it.
const boltLock = time.Second

// OpenBolt opens the Raft log of a group in a bbolt file of its own, outside the engine's database.
// The file is always on the real disk, even if the engine uses another file system, because bbolt
// maps it into memory.
func OpenBolt(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	if err := claimLog(e, group, boltKind); err != nil {
		return nil, nil, err
	}
	path := boltPath(e, group)
	recorded, err := recordedTransaction(e, group)
	if err == nil {
		err = checkBolt(path, recorded)
	}
	if err != nil {
		return nil, nil, err
	}
	s, err := openBolt(path)
	if err != nil {
		return nil, nil, boltError(path, err)
	}
	l := boltLog{s, path, e, &boltCommits{space: e.Space(group, spaceStable), lock: make(chan struct{}, 1)}, e.WatchOpen(path)}
	l.commits.last, err = lastTransaction(path)
	// The file's name must survive a power cut, too, and not only its content.
	if err = errors.Join(err, e.SyncFolder()); err != nil {
		return nil, nil, errors.Join(err, l.Close())
	}
	return l, l, nil
}

func openBolt(path string) (s *raftboltdb.BoltStore, err error) {
	defer recovered(&err)
	return raftboltdb.New(raftboltdb.Options{
		Path: path,
		BoltOptions: &bbolt.Options{
			Timeout:        boltLock,
			NoFreelistSync: true, // the freelist is rebuilt at open instead of rewritten at each commit
			FreelistType:   bbolt.FreelistMapType,
			NoSync:         mutant.M25,
		},
	})
}

// recovered turns a panic into an error. bbolt panics when it reads damaged pages.
func recovered(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%w: %v", engine.ErrCorrupt, p)
	}
}

// boltLog adds checksums to what bbolt stores, because bbolt's pages have none. An entry is stored
// in the format of encodeLog, as the data of another raft.Log. The term and the vote are each
// followed by a checksum of key and value.
type boltLog struct {
	*raftboltdb.BoltStore
	path    string
	engine  *engine.Engine // whose injected disk faults also apply to this log
	commits *boltCommits
	release func() // of engine.WatchOpen
}

// Path returns the path of the file.
func (l boltLog) Path() string { return l.path }

func (l boltLog) Close() error {
	l.release()
	return l.BoltStore.Close()
}

func (l boltLog) DeleteRange(lo, hi uint64) error {
	return l.commits.commit(false, func() error { return l.BoltStore.DeleteRange(lo, hi) })
}

func (l boltLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l boltLog) StoreLogs(logs []*raft.Log) error {
	if err := l.engine.InjectWriteFaults(); err != nil {
		return err
	}
	sealed := make([]*raft.Log, len(logs))
	for i, log := range logs {
		sealed[i] = &raft.Log{Index: log.Index, Term: log.Term, Type: log.Type, Data: encodeLog(log)}
	}
	return l.commits.commit(false, func() error { return l.BoltStore.StoreLogs(sealed) })
}

func (l boltLog) GetLog(index uint64, log *raft.Log) error {
	var sealed raft.Log
	err := l.BoltStore.GetLog(index, &sealed)
	if err == nil {
		err = decodeLog(index, sealed.Data, log)
	}
	if err == nil || errors.Is(err, raft.ErrLogNotFound) { // Raft compares this error with ==
		return err
	}
	return fmt.Errorf("raft log %s: %w", l.path, err)
}

func (l boltLog) Set(key, val []byte) error {
	if err := l.engine.InjectWriteFaults(); err != nil {
		return err
	}
	sealed := binary.BigEndian.AppendUint32(bytes.Clone(val), sumOf(key, val))
	return l.commits.commit(true, func() error { return l.BoltStore.Set(key, sealed) })
}

func (l boltLog) Get(key []byte) ([]byte, error) {
	b, err := l.BoltStore.Get(key)
	if err != nil {
		return nil, err
	}
	n := len(b) - 4
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != sumOf(key, b[:n]) {
		return nil, fmt.Errorf("%w: raft log %s: the checksum of %s does not match", engine.ErrCorrupt, l.path, key)
	}
	return b[:n], nil
}

func (l boltLog) SetUint64(key []byte, val uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

func (l boltLog) GetUint64(key []byte) (uint64, error) { return getUint64(l, key) }

// checkBolt returns an error if the file is damaged, or lacks the recorded transaction. If none is recorded, a
// missing or empty file is valid: the process may have ended before it wrote anything.
func checkBolt(path string, recorded uint64) error {
	var last uint64
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cp: raft log %s: %w", path, err)
	}
	if err == nil && info.Size() > 0 {
		if err = walkBolt(path, info.Size()); err == nil {
			last, err = lastTransaction(path)
		}
		if err != nil {
			return boltError(path, err)
		}
	}
	switch {
	case last >= recorded:
		return nil
	case last == 0:
		return boltError(path, fmt.Errorf("%w: it is missing or empty", engine.ErrCorrupt))
	}
	return boltError(path, fmt.Errorf("%w: it is an earlier version, with %d of %d transactions", engine.ErrCorrupt, last, recorded))
}

// lastTransaction returns the number of the last transaction of an intact file.
func lastTransaction(path string) (_ uint64, err error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	info, err := file.Stat()
	if err != nil {
		return 0, err
	}
	t, _, err := newestTree(file, info.Size())
	if err != nil {
		return 0, err
	}
	return t.transaction, nil
}

func walkBolt(path string, size int64) (err error) {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := checkMetas(file); err != nil {
		return err
	}
	// bbolt reads only the meta pages when it opens a file read-only. Its lock keeps other
	// processes from writing during the check.
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: boltLock})
	if err != nil {
		return err
	}
	return errors.Join(checkPages(file, size), db.Close())
}

// These are offsets from the beginning of a meta page (bbolt's internal/common/meta.go). The
// checksum at boltMetaSum covers the bytes from boltMeta on.
const (
	boltMeta     = 16 // behind the page's header
	boltPageSize = boltMeta + 8
	boltMetaSum  = boltMeta + 56
	boltMetaEnd  = boltMetaSum + 8
)

// checkMetas returns an error unless both meta pages are intact. If only one is, bbolt continues
// with that one. This may be the state before the last commit, which may have stored a vote. A
// crash damages neither page, because a commit writes one of them within a single sector, which
// disks write as a whole or not at all.
func checkMetas(file io.ReaderAt) error {
	page := make([]byte, boltMetaEnd)
	if _, err := file.ReadAt(page, 0); err != nil {
		return fmt.Errorf("%w: no meta page: %w", engine.ErrCorrupt, err)
	}
	size := int64(binary.NativeEndian.Uint32(page[boltPageSize:]))
	if size < 512 || size > 64<<10 {
		return fmt.Errorf("%w: a page size of %d", engine.ErrCorrupt, size)
	}
	for _, at := range []int64{0, size} {
		if _, err := file.ReadAt(page, at); err != nil {
			return fmt.Errorf("%w: no meta page: %w", engine.ErrCorrupt, err)
		}
		sum := fnv.New64a()
		_, _ = sum.Write(page[boltMeta:boltMetaSum])
		if sum.Sum64() != binary.NativeEndian.Uint64(page[boltMetaSum:]) {
			return fmt.Errorf("%w: the checksum of a meta page does not match", engine.ErrCorrupt)
		}
	}
	return nil
}

func boltError(path string, err error) error {
	if errors.Is(err, bbolterrors.ErrTimeout) {
		return &store.Error{
			Code: store.Invalid, Cause: err,
			Msg: "the raft log " + path + " is in use by another process",
			Try: "stop that process, or use another --data directory",
		}
	}
	if errors.As(err, new(syscall.Errno)) { // the next attempt may succeed
		return fmt.Errorf("cp: raft log %s: %w", path, err)
	}
	return &store.Error{
		Code: store.Corrupt, Cause: err,
		Msg: "the raft log " + path + " does not read as it was written",
		Try: engine.DamageAdvice,
	}
}
