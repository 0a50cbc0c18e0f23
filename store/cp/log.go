package cp

import (
	"io"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// Log is where Raft keeps its entries, its term and its vote: a LogStore and StableStore of
// hashicorp/raft. Everything in it is on disk before a call returns.
type Log = raftlog.Log

// LogFactory opens the log of one group; the closer is called after Raft stopped.
type LogFactory func(e *engine.Engine, group store.GroupID) (Log, io.Closer, error)

// EngineLog opens the Raft log of a group in the node's engine, where all groups share fsyncs.
func EngineLog(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	return raftlog.OpenEngine(e, group)
}

// BoltLog opens the Raft log of a group in a bbolt file of its own. The file is always on the real
// disk, even if the engine uses another file system. In a browser BoltLog returns Unsupported.
func BoltLog(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	return raftlog.OpenBolt(e, group)
}

// SyncFirst is EngineLog, but a leader sends entries only when they are on its own disk, as with a
// bolt log.
func SyncFirst(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	log, closer, err := EngineLog(e, group)
	return struct{ Log }{log}, closer, err
}

// Holds reports whether a node keeps, or has kept, a member of the cp group.
func Holds(e *engine.Engine, group store.GroupID) (bool, error) {
	open, err := raftlog.Existing(e, group)
	return open != nil, err
}

// Remove deletes the snapshots and the bbolt log of a group whose replica has stopped. It does not
// delete the replica's rows in the engine: see engine.Engine.Drop.
func Remove(e *engine.Engine, group store.GroupID) error { return raftlog.Remove(e, group) }
