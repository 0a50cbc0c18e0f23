package raftgroup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/dialkv/dialkv/internal/engine"
	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/sys/wake"
	"github.com/dialkv/dialkv/store"
	"github.com/dialkv/dialkv/store/cp/internal/raftnet"
)

// Entry is a committed entry of the log.
type Entry struct {
	Index, Term uint64
	Proposed    bool   // false for a change of members, which only advances the index
	Data        []byte // as it was proposed; it must not be changed
	// Unawaited means that this member has no Proposal for the entry, so its result is dropped.
	Unawaited bool
}

// StateMachine is the state that a group replicates. One goroutine at a time calls Apply and Restore.
// An error of either ends the member, and neither is called again. Any goroutine may call the other
// methods.
type StateMachine interface {
	// Apply applies entries in order, and returns a result for each. After a start it must skip those
	// that the state includes already, which come without their data. Indexes have gaps, because Raft
	// keeps its no-ops to itself.
	// The changes need not be synced, if they are in the group's engine.
	Apply(entries []Entry) (results []any, err error)
	// DiskCall identifies the call in which Apply may be waiting for the disk. It returns 0 if there is none.
	DiskCall() uint64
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
	// Applied returns the last entry that the snapshot includes.
	Applied() (index, term uint64)
	// Write writes the state as that after the given entry. The entry may be a later one than the
	// state machine has seen, such as a leader's no-op, which changes nothing. Calls with the same
	// entry write the same number of bytes.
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

	broken   error          // the first error
	applying wake.Broadcast // entries are being applied
	// proposals has the []*tracing.Origin of each proposal in flight, by the address of its data.
	proposals sync.Map
}

var _ raft.BatchingFSM = (*fsm)(nil)

// errStopped is the answer to entries after the machine has failed.
var errStopped = errors.New("cp: the state machine has stopped")

// ApplyBatch applies committed entries, and returns a result for each. Raft calls it
// on every replica, in the order of the log.
func (f *fsm) ApplyBatch(logs []*raft.Log) (results []any) {
	f.awaitOwnDisk(logs)
	if f.broken == nil {
		var err error
		stop := f.dog.watchCalls("a read or write of the state", f.machine)
		results, err = f.machine.Apply(f.entriesOf(logs))
		stop()
		f.fail(err)
	}
	if f.broken != nil {
		return slices.Repeat([]any{errStopped}, len(logs))
	}
	f.noteApplied(logs)
	return results
}

// awaitOwnDisk waits until committed entries are on this member's disk, and then announces that they are being applied.
// It stops the machine if the disk fails.
func (f *fsm) awaitOwnDisk(logs []*raft.Log) {
	defer f.dog.watch("a write to the raft log")()
	f.note(logs, "committed")
	if waited, err := f.log.awaitPersisted(logs[len(logs)-1].Index); waited {
		f.fail(err)
		f.note(logs, "on the disk of the leader")
	}
	f.applying.All()
}

func (f *fsm) noteApplied(logs []*raft.Log) {
	f.inst.progress.Note()
	f.log.noteApplied(logs[len(logs)-1].Index)
}

func (f *fsm) entriesOf(logs []*raft.Log) []Entry {
	entries := make([]Entry, len(logs))
	for i, log := range logs {
		_, awaited := f.proposals.Load(addressOf(log.Data))
		entries[i] = Entry{Index: log.Index, Term: log.Term, Proposed: log.Type == raft.LogCommand, Data: log.Data, Unawaited: !awaited}
	}
	return entries
}

// Apply applies one entry. Raft uses ApplyBatch.
func (f *fsm) Apply(log *raft.Log) any { return f.ApplyBatch([]*raft.Log{log})[0] }

// note adds an event to the spans of the commands that are being applied.
func (f *fsm) note(logs []*raft.Log, event string) {
	for _, log := range logs {
		if traced, ok := f.proposals.Load(addressOf(log.Data)); ok {
			for _, from := range traced.([]*tracing.Origin) {
				from.Note(event)
			}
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
	}
	return f.broken
}

// Snapshot returns a marker for the state.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	if f.broken != nil {
		return nil, f.broken
	}
	applied, _ := f.machine.Applied()
	return marker{applied, f.engine}, nil
}

// EnqueueTimeout limits how long Raft may take to accept an entry.
const EnqueueTimeout = 2 * time.Second

// Proposal is an entry that was passed to Raft.
type Proposal struct {
	// Applying is closed when the state machine next begins to apply entries. From then on the disks
	// are free for another proposal.
	Applying <-chan struct{}

	future raft.ApplyFuture // nil if a transfer has kept the entry from Raft
	key    *byte            // in fsm.proposals
}

// Propose passes an entry to Raft, and does not wait for its result. The caller must
// pass each proposal to Result, in order. The spans in traced get an event at each stage.
func (g *Group) Propose(data []byte, traced []*tracing.Origin) Proposal {
	p := Proposal{Applying: g.fsm.applying.Next()}
	if g.log.transfers.Load() > 0 {
		return p // the leader is handing over to another, so Result returns NotLeader
	}
	p.key = addressOf(data)
	g.fsm.proposals.Store(p.key, traced)
	p.future = g.inst.raft.Load().ApplyLog(raft.Log{Data: data}, EnqueueTimeout)
	return p
}

// addressOf identifies the data of an entry. Raft passes the proposed slice itself to the leader's state machine.
func addressOf(data []byte) *byte {
	if len(data) == 0 {
		return nil
	}
	return &data[0]
}

// MajorityDistance returns the round trip to the nearest majority if appends to it are pipelined, and otherwise 0.
// Raft must have started.
func (g *Group) MajorityDistance() time.Duration { return g.timers.net.MajorityDistance() }

// Result waits until a majority has the entry on disk and this member has applied it, and returns the
// result of the state machine. After NotLeader and Overloaded the entry is not in the log. After
// Unknown it may be committed.
func (g *Group) Result(p Proposal) (any, error) {
	if p.future == nil {
		return nil, raftError(g.inst.raft.Load(), raft.ErrLeadershipTransferInProgress)
	}
	err := p.future.Error()
	g.fsm.proposals.Delete(p.key)
	g.noteProposal(err)
	if err == nil {
		err, _ = p.future.Response().(error)
	}
	if err != nil {
		return nil, raftError(g.inst.raft.Load(), err)
	}
	return p.future.Response(), nil
}

// EntryID returns the ID under which the transport reports an entry to the tap.
func EntryID(data []byte) tap.WriteID { return raftnet.EntryID(data) }

// Grown returns a channel that is closed when entries are next stored in this member's log.
func (g *Group) Grown() <-chan struct{} { return g.log.grown.Next() }

// noteProposal must be called with the result of each proposal. If a leader refuses proposals
// because of a transfer for longer than any transfer takes, its transfer flag is stuck, and it
// would refuse them forever (hashicorp/raft#696). completeTransfer avoids the known cause. Only a restart of
// Raft helps, so noteProposal ends the replica with ErrStuck.
func (g *Group) noteProposal(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		g.refusedSince.Store(0)
		return
	}
	now := int64(g.dog.ran()) + 1
	if g.refusedSince.CompareAndSwap(0, now) {
		wake.Notify(g.refused) // otherwise it might be long until the next proposal
		return
	}
	// A transfer waits for one election time-out until the member has caught up, then for a dial and a request,
	// and then for another election time-out until the member is elected. Slowness may have extended that one.
	limit := 2*g.timers.retryTimeout() + maxExtension + 4*raftnet.RequestTimeout
	if took := time.Duration(now - g.refusedSince.Load()); took > limit {
		g.inst.fail(fmt.Errorf("%w: the leader has been handing its seat over for %v", ErrStuck, took))
	}
}

// raftError converts an error of Raft. It is Unknown unless Raft has refused the entry before it
// was in the log.
func raftError(ra *raft.Raft, err error) *store.Error {
	switch {
	case errors.Is(err, raft.ErrNotLeader):
		return &store.Error{Code: store.NotLeader, Leader: leaderOf(ra)}
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return &store.Error{Code: store.Overloaded, Msg: "the leader could accept no write for " + EnqueueTimeout.String(), RetryAfter: EnqueueTimeout, Cause: err}
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return &store.Error{Code: store.NotLeader, Msg: "leadership is being handed over", Cause: err}
	}
	return &store.Error{Code: store.Unknown, Msg: "the leader accepted it, and then lost its leadership or its disk", Cause: err}
}
