package cp

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store/cp/internal/raftlog"
)

// raftLog is the log as Raft sees it. It ends the replica at the first write that fails or hangs.
// Raft would only step down and try the same file again, but after a failed fsync the content of
// the file is unknown. raftLog also informs the replica of new entries and configurations.
//
// A leader persists an entry while its followers do (Ongaro, "Consensus: Bridging Theory and
// Practice", 10.2.1): StoreLogs returns before the entry is on disk, and Raft then sends it. But
// Raft also counts the leader's copy from then on. Therefore an entry that Raft has committed
// counts as committed only once the leader's own disk has it:
//
//   - awaitPersisted keeps the state machine from applying it before, so no write is answered, and
//     no read shows it;
//   - persisted keeps the leader from telling followers of the commit, so they do not apply it
//     either.
//
// So nobody has seen the entries that a crash of the leader removes from its log. After a crash or
// a change of leader, the old leader acknowledges its copies to the new one only after it has
// stored the new term, which follows them in the same log on disk.
type raftLog struct {
	Log
	async raftlog.Async // the same log, or nil if it persists entries before it returns
	r     *Replica
}

func newRaftLog(log Log, r *Replica) raftLog {
	async, _ := log.(raftlog.Async)
	return raftLog{log, async, r}
}

// StoreLogs stores entries. They are on disk when it returns, unless this replica leads.
func (l raftLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) > 0 && logs[0] == l.r.placeholder.Load() {
		return nil
	}
	defer l.r.watchdog.watch("a write to the raft log")()
	store := l.Log.StoreLogs
	if l.async != nil && l.mayPersistLater(logs) {
		store = l.async.StoreLogsAsync
	}
	err := l.checked(store(logs))
	if err == nil {
		l.r.confs.stored(logs)
	}
	if n := len(logs); n > 0 {
		l.r.growth.last.Store(logs[n-1].Index)
		l.r.growth.wake()
	}
	return err
}

// mayPersistLater reports whether this replica leads and the entries are commands. A follower
// acknowledges entries as soon as they are stored. And Raft allows the next change of members once
// the last one is committed, so it must not count a copy of it that a crash removes.
//
// Only Raft's main goroutine stores entries, and only this goroutine changes who leads.
func (l raftLog) mayPersistLater(logs []*raft.Log) bool {
	ra := l.r.raft.Load()
	if ra == nil || ra.State() != raft.Leader {
		return false
	}
	for _, log := range logs {
		if log.Type != raft.LogCommand {
			return false
		}
	}
	return true
}

// awaitPersisted waits until the entries up to index are on this replica's disk. It returns false
// if there is never anything to wait for.
func (l raftLog) awaitPersisted(index uint64) (bool, error) {
	if l.async == nil || mutant.M44 {
		return false, nil
	}
	return true, l.async.AwaitPersisted(index)
}

// persisted returns that part of a commit index which is on this replica's disk.
func (l raftLog) persisted(commit uint64) uint64 {
	if l.async == nil || mutant.M44 {
		return commit
	}
	return min(commit, l.async.Persisted())
}

var _ raft.MonotonicLogStore = raftLog{}

// IsMonotonic makes Raft empty the log when it installs a snapshot. Otherwise older entries would
// remain before a gap. They may never have been committed, and this replica could send them to a
// late member once it leads.
func (raftLog) IsMonotonic() bool { return true }

// GetLog reads an entry. If that fails, it ends the replica and the calling goroutine of Raft,
// which would end the process, and with it the node's other groups.
func (l raftLog) GetLog(index uint64, log *raft.Log) error {
	err := l.Log.GetLog(index, log)
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	err = l.checked(err)
	if l.r.starting.Load() {
		runtime.Goexit()
	}
	return err
}

// checked ends the replica if there is an error.
func (l raftLog) checked(err error) error {
	if err != nil {
		l.r.fail(fmt.Errorf("cp: raft log: %w", err))
	}
	return err
}

func (l raftLog) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// DeleteRange removes entries. It ends the replica instead if the state has applied one of them and
// no snapshot contains it.
func (l raftLog) DeleteRange(lo, hi uint64) error {
	if err := l.r.checkRemoval(lo, hi); err != nil {
		l.r.fail(err)
		return err
	}
	defer l.r.watchdog.watch("a cut of the raft log")()
	last, err := l.LastIndex()
	if err != nil || last == 0 { // Raft also cuts a log that a snapshot has emptied
		return l.checked(err)
	}
	if err = l.Log.DeleteRange(lo, hi); err == nil && hi >= last { // a snapshot has what is cut at the head
		l.r.confs.cut(lo)
	}
	return l.checked(err)
}

func (l raftLog) Set(key, val []byte) error {
	defer l.r.watchdog.watch("a write of the vote")()
	return l.checked(l.Log.Set(key, val))
}

// SetUint64 writes the term, or the term of the vote. Raft panics if it cannot write a new term, so
// its goroutine ends here then, as in GetLog. If a vote cannot be written, it is not given, and
// Raft goes on.
func (l raftLog) SetUint64(key []byte, v uint64) error {
	defer l.r.watchdog.watch("a write of the term")()
	err := l.checked(l.Log.SetUint64(key, v))
	if err != nil && l.r.starting.Load() && bytes.Equal(key, raftlog.TermKey) {
		runtime.Goexit()
	}
	return err
}
