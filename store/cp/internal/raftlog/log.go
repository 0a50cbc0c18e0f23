// Package raftlog stores what hashicorp/raft keeps on disk for one group: the log with term and vote,
// and snapshots. The log is in the node's engine ([OpenEngine]) or in a bbolt file ([OpenBolt]).
//
// Entries and snapshot files have checksums of their own, and damage is reported as an error that
// wraps engine.ErrCorrupt. The package does not interpret their content.
package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
)

// Log is where Raft keeps its entries, its term and its vote. Everything in it is
// on disk before a call returns.
type Log interface {
	raft.LogStore
	raft.StableStore
}

// Factory opens the log of one group; the closer is called after Raft stopped.
type Factory func(e *engine.Engine, group store.GroupID) (Log, io.Closer, error)

// Async is a Log that can also store entries before it has persisted them.
type Async interface {
	Log
	// StoreLogsAsync stores entries so that they can be read, and returns before they are on disk.
	StoreLogsAsync(logs []*raft.Log) error
	// AwaitPersisted returns when the entries up to an index are on disk.
	AwaitPersisted(index uint64) error
	// Persisted returns the index up to which all entries are on disk.
	Persisted() uint64
}

// These are the kinds of engine.Space that a cp group uses.
const (
	spaceLog    = 'l'
	spaceStable = 'v'
	spaceState  = 's' // belongs to the state machine, apart from keyLogKind
)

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

// snapshotsFolder has a folder for each group that was opened.
const snapshotsFolder = "snapshots"

// HasFiles reports whether a data directory has the catalog's folder of snapshots, or a bbolt log that is not empty.
func HasFiles(disk vfs.FS, dir string) bool {
	if _, err := disk.Stat(disk.PathJoin(dir, snapshotsFolder, fileName(contract.CatalogGroup))); err == nil {
		return true
	}
	names, _ := disk.List(dir) // opening the engine reports the error
	return slices.ContainsFunc(names, func(name string) bool {
		if strings.HasPrefix(name, "raft-") && strings.HasSuffix(name, ".db") {
			info, err := disk.Stat(disk.PathJoin(dir, name))
			return err == nil && info.Size() > 0
		}
		return false
	})
}

// Remove durably deletes the snapshots and the bbolt log of a group whose replica has stopped. It does not
// delete the replica's rows in the engine: see engine.Engine.Drop.
func Remove(e *engine.Engine, group store.GroupID) error {
	err := removeDurably(e.FS(), e.Path(snapshotsFolder, fileName(group)))
	if err == nil && vfs.Root(e.FS()) == vfs.Default { // only the real disk has bbolt logs
		err = removeDurably(e.FS(), boltPath(e, group))
	}
	if err != nil {
		return fmt.Errorf("cp: remove %v: %w", group, err)
	}
	return nil
}

// removeDurably removes a file or a folder, if it exists, and syncs the folder above.
func removeDurably(disk vfs.FS, path string) error {
	if _, err := disk.Stat(path); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err := disk.RemoveAll(path); err != nil {
		return err
	}
	dir, err := disk.OpenDir(disk.PathDir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// Existing returns the factory for the kind of log that the group has on this node, or nil if it has
// never had one.
func Existing(e *engine.Engine, group store.GroupID) (Factory, error) {
	switch kind, _, err := e.Space(group, spaceState).Get([]byte(keyLogKind)); string(kind) {
	case "":
		return nil, err
	case boltKind:
		return OpenBolt, err
	default:
		return OpenEngine, err
	}
}

// TermKey is the key under which Raft stores its term.
var TermKey = []byte("CurrentTerm")

// Term returns the term on disk, or 0 if there is none yet.
func Term(log Log) (uint64, error) {
	term, err := log.GetUint64(TermKey)
	if err != nil && err.Error() == errNotFound.Error() {
		return 0, nil
	}
	return term, err
}

// getUint64 reads a number that SetUint64 has stored.
func getUint64(from raft.StableStore, key []byte) (uint64, error) {
	b, err := from.Get(key)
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
func encodeLog(log *raft.Log) []byte { return encodeLogIn(nil, log) }

// encodeLogIn is like encodeLog, but uses the memory of buffer if that is large enough.
func encodeLogIn(buffer []byte, log *raft.Log) []byte {
	b := slices.Grow(buffer[:0], logHead+32+len(log.Data)+len(log.Extensions))[:logHead]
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
