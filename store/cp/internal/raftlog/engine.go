package raftlog

import (
	"encoding/binary"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/testing/mutant"
	"github.com/dialkv/dialkv/store"
)

// OpenEngine opens the Raft log of a group in the node's engine. All groups of a node then share
// fsyncs, and a test can cause disk faults in one place, the engine's file system.
func OpenEngine(e *engine.Engine, group store.GroupID) (Log, io.Closer, error) {
	return OpenShared(e, group, nil)
}

// OpenShared is OpenEngine for a log whose commands are protobuf messages with values in the given
// fields. It stores each large value in a row of its own, to which the state can link. The state has to
// sweep these rows: see engine.Values.
func OpenShared(e *engine.Engine, group store.GroupID, values engine.Fields) (Log, io.Closer, error) {
	if err := claimLog(e, group, engineKind); err != nil {
		return nil, nil, err
	}
	l := &engineLog{log: e.Space(group, spaceLog), stable: e.Space(group, spaceStable), values: values}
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

// engineLog is a Raft log in the engine. Raft's main goroutine writes it, another one removes
// entries after a snapshot, and the replicators read it.
type engineLog struct {
	log, stable *engine.Space
	values      engine.Fields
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

var _ Async = (*engineLog)(nil)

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

var rowBuffers = sync.Pool{New: func() any { return new([]byte) }}

func (l *engineLog) batchOf(logs []*raft.Log) *engine.Batch {
	b := l.log.Batch()
	buffer := rowBuffers.Get().(*[]byte)
	defer rowBuffers.Put(buffer)
	shared := 0
	for _, log := range logs {
		row := encodeLogIn(*buffer, log)
		*buffer = row
		var links []engine.Link
		if log.Type == raft.LogCommand {
			links = l.values.Links(log.Data, log.Index)
		}
		for i := range links {
			links[i].At += len(row) - len(log.Data) // the row ends with the data
			shared += links[i].Size
		}
		b.SetValues(row, links)
		b.SetLinked(binary.BigEndian.AppendUint64(nil, log.Index), row, links)
	}
	l.log.Appended(nil, b.Len()-shared)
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

func (l *engineLog) GetUint64(key []byte) (uint64, error) { return getUint64(l, key) }
