package cp

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/dialkv/dialkv/internal/observe/tap"
	"github.com/dialkv/dialkv/internal/observe/tracing"
	"github.com/dialkv/dialkv/internal/protocol/logpb"
	"github.com/dialkv/dialkv/store/cp/internal/logcodec"
)

// machine is the replicated state machine. Raft calls it from one goroutine, with the committed
// entries in order. It must be deterministic: it uses no clock, no random numbers and no order of
// maps.
type machine struct {
	state    *state
	leases   *leaseExpiry
	log      raftLog
	size     *logSize
	watchdog *watchdog            // watches writes, which are not synced, but block if the disk does not answer
	views    atomic.Pointer[view] // the latest state, for readers
	tap      tap.Port
	// failed is called once, after the first error. Then the state may be wrong, and nothing more
	// is applied.
	failed        func(error)
	broken        error
	applying      broadcast                         // wakes the proposer when entries are being applied
	proposedSpans atomic.Pointer[[]*tracing.Origin] // spans of the next entry of this leader; nil: none
	down          <-chan struct{}                   // closed when the replica is ending

	discarded *uint64       // the lineage whose data this replica has deleted; nil: none
	stranger  chan struct{} // has room for one; filled when a member of another lineage sends something
}

var _ raft.BatchingFSM = (*machine)(nil)

// errStopped is the answer to entries after the machine has failed.
var errStopped = errors.New("cp: the state machine has stopped")

// ApplyBatch applies entries in one engine batch and publishes the new state. It answers each
// command entry with a []*logpb.Answer. At a start Raft replays the log, and entries that are in
// the state already are skipped.
func (m *machine) ApplyBatch(logs []*raft.Log) []any {
	defer m.watchdog.watch("a write of the state")()
	m.size.add(logs)
	m.note("committed")
	if waited, err := m.log.awaitPersisted(logs[len(logs)-1].Index); waited {
		m.fail(err)
		m.note("on the disk of the leader")
	}
	m.applying.all()
	answers := make([]any, len(logs))
	tx, since := m.state.begin(), m.state.meta.Revision
	term := m.state.meta.AppliedTerm
	var changes []change
	for i, log := range logs {
		if m.broken != nil {
			break
		}
		if log.Index <= m.state.meta.AppliedIndex {
			continue
		}
		batch := m.decode(log)
		if c := batch.GetCommands(); len(c) == 1 && c[0].Restore != nil {
			// A piece of a restore has an entry of its own. It may replace the whole state, so the
			// earlier entries are committed first.
			changes = append(changes, tx.changes...)
			m.commit(tx)
			epoch := m.state.meta.Epoch
			answers[i] = m.applyPiece(log, c[0].Restore)
			if m.state.meta.Epoch != epoch {
				since, changes = m.state.meta.Revision, nil
			}
			tx = m.state.begin()
			continue
		}
		m.state.advance(log)
		m.state.advanceLeaseClock(batch, log)
		answers[i] = tx.apply(batch)
		m.fail(tx.err)
	}
	changes = append(changes, tx.changes...)
	m.commit(tx)
	if m.broken != nil {
		for i := range answers {
			answers[i] = errStopped
		}
		return answers
	}
	if m.state.meta.AppliedTerm != term {
		m.leases.shorten(m.state)
	}
	v := m.state.view()
	v.since, v.changes = since, changes
	m.publish(v)
	return answers
}

// note adds an event to the spans of the commands that are being applied.
func (m *machine) note(event string) {
	if traced := m.proposedSpans.Load(); traced != nil {
		for _, from := range *traced {
			from.Note(event)
		}
	}
}

func (m *machine) commit(tx *tx) {
	if m.broken == nil {
		m.fail(tx.commit())
		if len(tx.leases) > 0 {
			m.leases.update(m.state, tx.leases)
		}
	}
}

// Apply applies one entry. Raft uses ApplyBatch.
func (m *machine) Apply(log *raft.Log) any { return m.ApplyBatch([]*raft.Log{log})[0] }

// decode returns the commands of an entry, or nil if there are none. Their values refer to the entry,
// so they must be copied before they are kept or leave the replica.
func (m *machine) decode(log *raft.Log) *logpb.Batch {
	if log.Type != raft.LogCommand {
		return nil
	}
	batch := new(logpb.Batch)
	if err := logcodec.ParseBatch(log.Data, batch); err != nil {
		m.fail(fmt.Errorf("cp: log entry %d cannot be decoded: %w", log.Index, err))
		return nil
	}
	if batch.Version != formatVersion {
		m.fail(fmt.Errorf("cp: log entry %d has format %d, this release knows %d", log.Index, batch.Version, formatVersion))
		return nil
	}
	return batch
}

// fail stops the machine if err is the first error.
func (m *machine) fail(err error) {
	if err != nil && m.broken == nil {
		m.broken = err
		m.failed(err)
	}
}

// publish makes a view of the state visible to readers.
func (m *machine) publish(v *view) {
	if old := m.views.Swap(v); old != nil {
		close(old.next)
		old.Close()
		if old.leases == 0 && v.leases > 0 {
			notify(m.leases.granted)
		}
	}
	m.tap.Applied()
}

// leaderTime returns the leader-proposed time of the state.
func (m *machine) leaderTime() int64 {
	if v := m.views.Load(); v != nil {
		return v.leaderMS
	}
	return 0
}

// epoch returns the epoch of the state.
func (m *machine) epoch() uint64 {
	if v := m.views.Load(); v != nil {
		return v.epoch
	}
	return 0
}

// close removes the last view.
func (m *machine) close() {
	if old := m.views.Swap(nil); old != nil {
		close(old.next)
		old.Close()
	}
}

// Snapshot captures the state. Persist writes it while further entries are applied.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	switch {
	case m.broken != nil:
		return nil, m.broken
	case m.state.meta.Restoring != 0:
		return nil, errRestoring
	}
	m.size.capture()
	return &capture{
		view: m.state.view(), engine: m.state.space.Engine(),
		meta: proto.CloneOf(m.state.meta), group: m.state.group, down: m.down,
	}, nil
}

// Restore replaces the state by a snapshot, atomically.
func (m *machine) Restore(source io.ReadCloser) error {
	if m.broken != nil {
		return m.broken
	}
	if err := m.state.restore(source); err != nil {
		m.fail(err) // the state in memory may not match the rows
		return err
	}
	m.size.capture()
	m.size.cover()
	m.leases.reset(m.state)
	m.publish(m.state.view())
	return nil
}
