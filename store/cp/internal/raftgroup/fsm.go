package raftgroup

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/store/cp/internal/wake"
)

// Entry is a committed entry of the log.
type Entry struct {
	Index, Term uint64
	Proposed    bool   // false for a change of members, which only advances the index
	Data        []byte // as it was proposed; it must not be changed
}

// StateMachine is the state that a group replicates. One goroutine at a time calls Apply, Snapshot
// and Restore. An error of Apply or Restore ends the member, and none of the three is called again.
type StateMachine interface {
	// Apply applies entries in order, and returns a result for each. After a start it must skip those
	// that the state includes already. Indexes have gaps, because Raft keeps its no-ops to itself.
	// The changes need not be synced, if they are in the group's engine.
	Apply(entries []Entry) (results []any, err error)
	// Snapshot captures the state. After an error Raft tries again later.
	Snapshot() (Snapshot, error)
	// Restore replaces the state by a snapshot, atomically and durably.
	Restore(source io.Reader) error
	// Applied returns the last entry that the state includes.
	Applied() (index, term uint64)
	// AwaitApplied waits until reached is true for that entry, and returns its index.
	AwaitApplied(ctx context.Context, reached func(index, term uint64) bool) (uint64, error)
}

// Snapshot is the state at one moment. It is written while further entries are applied.
type Snapshot interface {
	// Write writes the state as that after the given entry. The entry may be a later one than the
	// state machine has seen, such as a leader's no-op, which changes nothing.
	Write(out io.Writer, index, term uint64) error
	// Release frees the snapshot.
	Release()
}

// fsm is the state machine as Raft sees it. It holds entries back until they are on this member's
// disk, and stops at the first error, after which the state may be wrong.
type fsm struct {
	machine StateMachine
	inst    *instance
	dog     *watchdog // writes of the state are not synced, but block if the disk does not answer
	log     *storage
	engine  *engine.Engine

	size     logSize
	broken   error                             // the first error
	applying wake.Broadcast                    // entries are being applied
	spans    atomic.Pointer[[]*tracing.Origin] // of the last entry that this leader has proposed; nil: none
}

var _ raft.BatchingFSM = (*fsm)(nil)

// errStopped is the answer to entries after the machine has failed.
var errStopped = errors.New("cp: the state machine has stopped")

// ApplyBatch applies committed entries.
func (f *fsm) ApplyBatch(logs []*raft.Log) (results []any) {
	defer f.dog.watch("a write of the state")()
	f.size.add(logs)
	f.note("committed")
	if waited, err := f.log.awaitPersisted(logs[len(logs)-1].Index); waited {
		f.fail(err)
		f.note("on the disk of the leader")
	}
	f.applying.All()
	if f.broken == nil {
		entries := make([]Entry, len(logs))
		for i, log := range logs {
			entries[i] = Entry{Index: log.Index, Term: log.Term, Proposed: log.Type == raft.LogCommand, Data: log.Data}
		}
		var err error
		results, err = f.machine.Apply(entries)
		f.fail(err)
	}
	if f.broken != nil {
		return slices.Repeat([]any{errStopped}, len(logs))
	}
	return results
}

// Apply applies one entry. Raft uses ApplyBatch.
func (f *fsm) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

// note adds an event to the spans of the commands that are being applied.
func (f *fsm) note(event string) {
	if traced := f.spans.Load(); traced != nil {
		for _, from := range *traced {
			from.Note(event)
		}
	}
}

// fail stops the machine if err is the first error.
func (f *fsm) fail(err error) {
	if err != nil && f.broken == nil {
		f.broken = err
		f.inst.fail(err)
	}
}

// Restore replaces the state by a snapshot of the leader.
func (f *fsm) Restore(source io.ReadCloser) error {
	if f.broken == nil {
		f.fail(f.machine.Restore(source))
		f.size.capture()
		f.size.cover()
	}
	return f.broken
}

// Snapshot captures the state.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken != nil {
		return nil, f.broken
	}
	state, err := f.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	f.size.capture()
	applied, _ := f.machine.Applied()
	return &capture{Snapshot: state, applied: applied, engine: f.engine, down: f.inst.down}, nil
}
