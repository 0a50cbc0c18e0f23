package cp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// These are the kinds of engine.Space that a cp group uses.
const (
	spaceLog    = 'l'
	spaceStable = 'v'
	spaceState  = 's'
)

// EngineLog opens the Raft log of a group in the node's engine. All groups of a node then share
// fsyncs, and a test can cause disk faults in one place, the engine's file system.
func EngineLog(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	if err := claimLog(e, group, engineKind); err != nil {
		return nil, nil, err
	}
	l := &engineLog{log: e.Space(group, spaceLog), stable: e.Space(group, spaceStable)}
	view := l.log.View()
	defer view.Close()
	last, _, ok, err := view.Last(nil)
	if err != nil {
		return nil, nil, err
	}
	if ok {
		l.last.Store(binary.BigEndian.Uint64(last))
	}
	var failed error
	for key := range view.Scan(nil, nil, &failed) {
		l.first.Store(binary.BigEndian.Uint64(key))
		break
	}
	l.awaitLock = make(chan struct{}, 1)
	return l, io.NopCloser(nil), failed
}

// These are the kinds of log, as --raft-log names them.
const (
	engineKind = "engine"
	boltKind   = "boltdb"
)

// claimLog records which kind of log the group has on this node, before the log is first used. It
// returns an error if another kind is recorded: an empty log of the wrong kind would lack the term,
// the vote and the entries that this replica has acknowledged.
func claimLog(e *engine.Engine, group store.GroupID, kind string) error {
	space := e.Space(group, spaceState)
	b, ok, err := space.Get([]byte(keyLogKind))
	switch {
	case err != nil:
		return fmt.Errorf("cp: open %v: %w", group, err)
	case ok && string(b) != kind:
		return &store.Error{
			Code: store.Invalid, Group: group,
			Msg: fmt.Sprintf("the Raft log of group %v on this node is of kind %q, not %q", group, b, kind),
			Try: fmt.Sprintf("the same --raft-log as before; for this group it is %s", b),
		}
	case ok:
		return nil
	}
	claim := space.Batch()
	claim.Set([]byte(keyLogKind), []byte(kind))
	return claim.Commit(true)
}

// keyLogKind is in the state's space, but in no generation, so no snapshot contains it.
const keyLogKind = "l"

func boltPath(e *engine.Engine, group store.GroupID) string {
	return e.Path("raft-" + fileName(group) + ".db")
}

// Remove deletes the snapshots and the bbolt log of a group whose replica has stopped. It does not
// delete the replica's rows in the engine: see engine.Engine.Drop.
func Remove(e *engine.Engine, group store.GroupID) error {
	err := e.FS().RemoveAll(e.Path("snapshots", fileName(group)))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cp: remove %v: %w", group, err)
	}
	if vfs.Root(e.FS()) != vfs.Default {
		return nil // the engine is not on the real disk, so there is no bbolt log
	}
	if err := os.Remove(boltPath(e, group)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("cp: remove %v: %w", group, err)
	}
	return nil
}

// engineLog is a Raft log in the engine. Raft's main goroutine writes it, another one removes
// entries after a snapshot, and the replicators read it.
type engineLog struct {
	log, stable *engine.Space
	recent      recentEntries
	ahead       readAhead
	bounds      sync.Mutex    // guards unpersisted, and changes of first and last
	first, last atomic.Uint64 // 0 and 0 when the log is empty
	unpersisted []asyncCommit // the oldest first
	awaitLock   chan struct{} // held while waiting for the disk; a mutex would block virtual time
}

// asyncCommit is one call of StoreLogsAsync whose entries may not be on disk yet.
type asyncCommit struct {
	first uint64
	await func() error // returns when they are on disk
}

var _ asyncLog = (*engineLog)(nil)

func (l *engineLog) FirstIndex() (uint64, error) { return l.first.Load(), nil }
func (l *engineLog) LastIndex() (uint64, error)  { return l.last.Load(), nil }

func (l *engineLog) GetLog(index uint64, log *raft.Log) error {
	if l.recent.get(index, log) || l.ahead.get(index, log) {
		return nil
	}
	return l.ahead.fill(l.log, index, log)
}

func (l *engineLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

func (l *engineLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	if err := l.AwaitPersisted(math.MaxUint64); err != nil { // all that there is
		return err
	}
	if err := l.batchOf(logs).Commit(!mutant.M25); err != nil {
		return err
	}
	l.appended(logs)
	return nil
}

func (l *engineLog) StoreLogsAsync(logs []*raft.Log) error {
	if mutant.M25 {
		return l.StoreLogs(logs)
	}
	await, err := l.batchOf(logs).CommitAsync()
	if err != nil {
		return err
	}
	l.bounds.Lock()
	l.unpersisted = append(l.unpersisted, asyncCommit{logs[0].Index, await})
	l.bounds.Unlock()
	l.appended(logs)
	return nil
}

func (l *engineLog) AwaitPersisted(index uint64) error {
	if l.Persisted() >= index {
		return nil
	}
	l.awaitLock <- struct{}{}
	defer func() { <-l.awaitLock }()
	for l.Persisted() < index {
		l.bounds.Lock()
		oldest := l.unpersisted[0]
		l.bounds.Unlock()
		if err := oldest.await(); err != nil {
			return err
		}
		l.bounds.Lock()
		l.unpersisted = l.unpersisted[1:]
		l.bounds.Unlock()
	}
	return nil
}

func (l *engineLog) Persisted() uint64 {
	l.bounds.Lock()
	defer l.bounds.Unlock()
	if len(l.unpersisted) == 0 {
		return math.MaxUint64 // nothing is on its way to the disk
	}
	return l.unpersisted[0].first - 1
}

func (l *engineLog) batchOf(logs []*raft.Log) *engine.Batch {
	b := l.log.Batch()
	for _, log := range logs {
		b.Set(binary.BigEndian.AppendUint64(nil, log.Index), encodeLog(log))
	}
	l.log.Appended(nil, b.Len())
	return b
}

func (l *engineLog) appended(logs []*raft.Log) {
	l.recent.keep(logs)
	l.bounds.Lock()
	defer l.bounds.Unlock()
	if l.first.Load() == 0 {
		l.first.Store(logs[0].Index)
	}
	l.last.Store(logs[len(logs)-1].Index)
}

// DeleteRange removes the entries from lo to hi, both included. Raft removes entries at the
// beginning after a snapshot, while it appends others at the end, and removes a tail that another
// leader's log replaces. The bounds change first: if a reader misses an entry and then checks the
// bounds, the entry must be outside them.
func (l *engineLog) DeleteRange(lo, hi uint64) error {
	if err := l.AwaitPersisted(hi); err != nil {
		return err
	}
	if lo <= l.first.Load() {
		lo = 0 // see engine.Space.Appended
	}
	l.shrink(lo, hi)
	l.recent.drop(lo, hi)
	b := l.log.Batch()
	b.DeleteRange(binary.BigEndian.AppendUint64(nil, lo), binary.BigEndian.AppendUint64(nil, hi+1))
	defer l.ahead.cut()
	return b.Commit(!mutant.M25)
}

func (l *engineLog) shrink(lo, hi uint64) {
	l.bounds.Lock()
	defer l.bounds.Unlock()
	switch first, last := l.first.Load(), l.last.Load(); {
	case lo <= first && hi >= last:
		l.first.Store(0)
		l.last.Store(0)
	case lo <= first:
		l.first.Store(max(first, hi+1))
	default:
		l.last.Store(min(last, lo-1))
	}
}

// errNotFound must have exactly this text, because Raft compares it.
var errNotFound = errors.New("not found")

// Set returns when the value and all entries are on disk. The entries are included because a
// replica that has stored a new term or a vote may acknowledge them to another leader.
func (l *engineLog) Set(key, val []byte) error {
	if err := l.AwaitPersisted(math.MaxUint64); err != nil { // all that there is
		return err
	}
	b := l.stable.Batch()
	b.Set(key, val)
	return b.Commit(!mutant.M25)
}

func (l *engineLog) Get(key []byte) ([]byte, error) {
	b, ok, err := l.stable.Get(key)
	if err == nil && !ok {
		err = errNotFound
	}
	return b, err
}

func (l *engineLog) SetUint64(key []byte, val uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, val))
}

func (l *engineLog) GetUint64(key []byte) (uint64, error) {
	b, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("%w: %s has %d bytes, not 8", engine.ErrCorrupt, key, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// logVersion is the first byte of every stored entry, so that the format can change.
const logVersion = 2

// logHead is the length of an entry's head: the version, and the CRC-32C of the index and of
// everything behind the head.
const logHead = 1 + 4

// encodeLog writes the head, then type, term, append time in Unix nanoseconds, the length of the
// extensions, the extensions and the data. The checksum protects the entry independently of the
// store below. It includes the index, so it also detects an entry that is stored under the key of
// another one.
func encodeLog(log *raft.Log) []byte {
	b := make([]byte, logHead, logHead+32+len(log.Data)+len(log.Extensions))
	b = append(b, byte(log.Type))
	b = binary.AppendUvarint(b, log.Term)
	b = binary.AppendVarint(b, log.AppendedAt.UnixNano())
	b = binary.AppendUvarint(b, uint64(len(log.Extensions)))
	b = append(b, log.Extensions...)
	b = append(b, log.Data...)
	b[0] = logVersion
	binary.BigEndian.PutUint32(b[1:], sumOf(binary.BigEndian.AppendUint64(nil, log.Index), b[logHead:]))
	return b
}

// sumOf returns the CRC-32C of a key and its value.
func sumOf(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

func decodeLog(index uint64, b []byte, log *raft.Log) error {
	bad := func(what string) error {
		return fmt.Errorf("%w: log entry %d: %s", engine.ErrCorrupt, index, what)
	}
	if len(b) <= logHead || b[0] != logVersion {
		return bad("not a version this release knows")
	}
	if binary.BigEndian.Uint32(b[1:]) != sumOf(binary.BigEndian.AppendUint64(nil, index), b[logHead:]) {
		return bad("the checksum does not match")
	}
	kind, b := b[logHead], b[logHead+1:]
	term, n := binary.Uvarint(b)
	if n <= 0 {
		return bad("no term")
	}
	b = b[n:]
	at, n := binary.Varint(b)
	if n <= 0 {
		return bad("no time")
	}
	b = b[n:]
	ext, n := binary.Uvarint(b)
	if n <= 0 || ext > uint64(len(b)-n) {
		return bad("extensions too long")
	}
	b = b[n:]
	*log = raft.Log{Index: index, Term: term, Type: raft.LogType(kind), AppendedAt: time.Unix(0, at), Data: b[ext:]}
	if ext > 0 {
		log.Extensions = b[:ext]
	}
	return nil
}
